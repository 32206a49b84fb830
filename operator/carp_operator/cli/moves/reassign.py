"""``kubectl carp reassign``: gives Services a new address from a CarpPool.

When a pool changes, the operator leaves a Service its address, because the clients would have to
follow. This command sets the reason ``Reassign`` in the Service's condition, and waits until the
operator has replaced that reason with the result.
"""

from collections.abc import Collection, Mapping, Sequence

import click

from carp_operator.api.errors import OperatorError
from carp_operator.api.names import OWN_CLASSES
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.cli.access.session import DONE, FAILED, Session, cluster_options, wait_options
from carp_operator.cli.access.waiting import Deadline
from carp_operator.cli.lookup import service_named
from carp_operator.cli.model.outside_pools import outside_addresses
from carp_operator.cli.terminal import Screen
from carp_operator.cli.text import unknown
from carp_operator.services.preview import preview_reassignment

_TIMEOUT_S = 15
_FAILURE_REASONS = (
    ServiceReason.ADDRESS_IN_USE,
    ServiceReason.SHARING_CONFLICT,
    ServiceReason.NOT_SHARED,
    ServiceReason.CONTROL_PLANE_ADDRESS,
)
"""If a Service keeps its address and has one of these reasons, the command has failed."""

_HELP = """Moves Services to a new address if theirs is no longer in a CarpPool.

A Service keeps its address when its pool is deleted or loses that range. This command moves it to
the pools as they are now. Its clients have to switch to the new address, so you choose the moment.
If no address is free, the Service keeps its current one; run the command again later.

If you name a Service that has an address of another load balancer, it gets one of kubecarp instead.
A Service also leaves an address that now belongs to a node, or that it can no longer share. It
joins the Services that have the same value in the annotation kubecarp.io/share.

\b
examples:
  kubectl carp reassign default/web
  kubectl carp reassign --all --dry-run
  kubectl carp reassign --all
"""


@click.command("reassign", help=_HELP, short_help="move Services into a changed pool")
@click.argument("services", nargs=-1, metavar="[[NAMESPACE/]SERVICE...]")
@click.option(
    "--all",
    "all_services",
    is_flag=True,
    help="all whose address is in no CarpPool, or belongs to a node",
)
@click.option("--dry-run", is_flag=True, help="only show what would happen to each Service")
@wait_options(_TIMEOUT_S)
@cluster_options(services="services")
@click.pass_obj
def command(
    session: Session,
    services: tuple[str, ...],
    *,
    all_services: bool,
    dry_run: bool,
    timeout: float,
    no_wait: bool,
) -> int:
    """Run ``kubectl carp reassign``, and return the exit code."""
    if bool(services) == all_services:
        raise click.UsageError("name Services as NAMESPACE/SERVICE, or use --all")
    cluster = session.cluster
    screen = Screen()
    found = cluster.services(optional=False)
    classes = {*OWN_CLASSES, *(one.load_balancer_class for one in found if one.condition)}
    if any(one.load_balancer_class not in classes for one in found):
        classes |= cluster.extra_classes()
    by_key = {one.key: one for one in found if one.load_balancer_class in classes}
    if all_services:
        chosen = _choose_all(by_key.values(), cluster.pools(), screen)
    else:
        chosen = [_find_service(argument, by_key) for argument in services]
    if dry_run:
        return _preview(session, screen, chosen)
    # The operator may plan after each request. In its own order, the result is that of a dry run.
    for service in sorted(chosen, key=lambda one: (not one.requests, one.created, one.uid)):
        cluster.reassign(service, session.clock.time())
    if no_wait:
        return DONE
    deadline = Deadline(timeout, session.clock)
    exit_codes = [_wait_for_result(session, screen, service, deadline) for service in chosen]
    return max(exit_codes, default=DONE)  # One Service that has failed makes the command fail.


def _preview(session: Session, screen: Screen, chosen: Sequence[Service]) -> int:
    """Print what the command would print, and return the exit code that it would have."""
    keys = {service.key for service in chosen}
    results = preview_reassignment(session.cluster.world(), keys, session.cluster_time())
    exit_code = DONE
    for before in chosen:
        if after := results.get(before.key):  # Otherwise, it has been deleted.
            code, message = _describe_result(before, after)
            screen.say(f"{before.key}: {message} (dry run)")
            exit_code = max(exit_code, code)
    return exit_code


def _choose_all(
    services: Collection[Service], pools: Sequence[CarpPool], screen: Screen
) -> list[Service]:
    """Return the Services that ``--all`` moves.

    It also prints those that it skips, so that the user does not assume that they were moved.
    """
    chosen = [service for service in services if _has_to_move(service, pools)]
    skipped = [message for message in map(_skip_message, services) if message]
    for message in skipped:
        screen.say(message)
    if not chosen and not skipped:
        screen.say("every Service has an address of a CarpPool")
    return chosen


def _find_service(argument: str, by_key: Mapping[str, Service]) -> Service:
    """Return the Service that an argument names. Raises OperatorError."""
    if service := service_named(argument, by_key.values()):
        return service
    raise OperatorError(unknown("LoadBalancer Service", argument, list(by_key)))


def _has_to_move(service: Service, pools: Sequence[CarpPool]) -> bool:
    is_in_use = service.condition.reason == ServiceReason.ADDRESS_IN_USE
    return is_in_use or bool(outside_addresses(service, pools))


def _skip_message(service: Service) -> str | None:
    """Explain why ``--all`` skips a Service that has no address from kubecarp, or return None.

    A Service without our condition is skipped because another load balancer may still serve it.
    """
    if service.condition and service.addresses:
        return None
    if service.condition:
        reason = service.condition.message or "it waits for one"
        return f"{service.key} has no address: {reason}"
    fallback = "a host name" if service.is_foreign else "no address"
    current = ", ".join(map(str, service.addresses)) or fallback
    return (
        f"{service.key} has {current} and is not served by kubecarp; "
        f"to change that, run `kubectl carp reassign {service.key}`"
    )


def _wait_for_result(session: Session, screen: Screen, before: Service, deadline: Deadline) -> int:
    """Wait for the operator, print the result, and return the exit code."""
    for _ in deadline:
        after = deadline.ask(lambda: session.cluster.service(before))
        if after is None:
            return DONE  # The Service has been deleted.
        if not after.reassigned:
            exit_code, message = _describe_result(before, after)
            screen.say(f"{before.key}: {message}")
            return exit_code
    raise OperatorError(f"{before.key}: the operator has not answered; does it run?")


def _describe_result(before: Service, after: Service) -> tuple[int, str]:
    """Return the exit code and the message for a Service that the operator has answered."""
    reason = after.condition.reason
    is_unsolved = reason in _FAILURE_REASONS and after.addresses == before.addresses
    if is_unsolved or reason == ServiceReason.KEPT or (after.condition and not after.addresses):
        return FAILED, after.condition.message
    new = ", ".join(map(str, after.addresses)) or "no address"
    old = ", ".join(map(str, before.addresses))
    if new != old:
        return DONE, f"{new} (was {old})"
    because = ", because it asks for this address" if before.requests else ""
    return DONE, f"{new}, as before{because}"
