"""``kubectl carp reassign``: Services whose address is in no pool, or is in conflict, get one of a pool that is for them."""

__all__ = ["command"]

from collections.abc import Collection, Mapping, Sequence

import click

from carp_operator.api.errors import OperatorError
from carp_operator.api.names import LOAD_BALANCER_CLASS
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .lookup import service_named
from .session import DONE, FAILED, Session, cluster_options, wait_options
from .terminal import Screen
from .text import unknown
from .waiting import Deadline

_TIMEOUT_S = 15
_UNSOLVED = (
    ServiceReason.ADDRESS_IN_USE,
    ServiceReason.SHARING_CONFLICT,
    ServiceReason.NOT_SHARED,
    ServiceReason.CONTROL_PLANE_ADDRESS,
)
"""A Service that has one of these reasons afterwards has not got what the user wanted."""

_HELP = """Gives Services another address: one of a CarpPool that is for them, if their own is not.

A Service keeps its address when its pool is changed or deleted. This command moves it to the pools as they are now. Its clients have to
follow, so nothing but this command does it. A Service for which no address is free keeps its own; run the command again later.

If you name a Service that has an address of another load balancer, it gets one of kubecarp instead. A Service also leaves an address that a
node has got, or that it cannot share any more, and it joins the Services with its text in kubecarp.io/share.

\b
examples:
  kubectl carp reassign default/web
  kubectl carp reassign --all
"""


@click.command("reassign", help=_HELP, short_help="move Services into a changed pool")
@click.argument("services", nargs=-1, metavar="[[NAMESPACE/]SERVICE...]")
@click.option(
    "--all", "every", is_flag=True, help="all whose address is in no CarpPool, or belongs to a node"
)
@wait_options(_TIMEOUT_S)
@cluster_options()
@click.pass_obj
def command(
    session: Session, services: tuple[str, ...], every: bool, timeout: float, no_wait: bool
) -> int:
    """The command."""
    if bool(services) == every:
        raise click.UsageError("name Services as NAMESPACE/SERVICE, or use --all")
    cluster = session.cluster
    screen = Screen()
    known = {
        one.key: one
        for one in cluster.services(optional=False)
        if one.load_balancer_class in ("", LOAD_BALANCER_CLASS)
    }
    chosen = (
        _choose_all(known.values(), cluster.pools(), screen)
        if every
        else [_find(word, known) for word in services]
    )
    for service in chosen:
        cluster.reassign(service, session.clock.time())
    if no_wait:
        return DONE
    patience = Deadline(timeout, session.clock)
    exit_codes = [_follow(session, screen, service, patience) for service in chosen]
    return max(exit_codes, default=DONE)  # One Service that has failed makes the command fail.


def _choose_all(
    services: Collection[Service], pools: Sequence[CarpPool], screen: Screen
) -> list[Service]:
    """The Services that ``--all`` moves. Prints those that it cannot help, so that the user does not take them for done."""
    chosen = [service for service in services if _has_to_move(service, pools)]
    left_out = [sentence for sentence in map(_why_left_out, services) if sentence]
    for sentence in left_out:
        screen.say(sentence)
    if not chosen and not left_out:
        screen.say("every Service has an address of a CarpPool")
    return chosen


def _find(word: str, known: Mapping[str, Service]) -> Service:
    """Raises OperatorError."""
    if service := service_named(word, known.values()):
        return service
    raise OperatorError(unknown("LoadBalancer Service", word, list(known)))


def _is_in_pools(service: Service, pools: Sequence[CarpPool]) -> bool:
    return all(any(address in pool for pool in pools) for address in service.addresses)


def _has_to_move(service: Service, pools: Sequence[CarpPool]) -> bool:
    is_in_use = service.condition.get("reason") == ServiceReason.ADDRESS_IN_USE
    return bool(service.condition) and (is_in_use or not _is_in_pools(service, pools))


def _why_left_out(service: Service) -> str:
    """For a Service without an address of kubecarp that ``--all`` does not help. Another load balancer may still serve it."""
    if service.condition:
        return (
            ""
            if service.addresses
            else f"{service.key} has no address: {service.condition.get('message') or 'it waits for one'}"
        )
    has = ", ".join(map(str, service.addresses)) or (
        "a host name" if service.is_foreign else "no address"
    )
    return f"{service.key} has {has} and is not served by kubecarp; to change that, run `kubectl carp reassign {service.key}`"


def _follow(session: Session, screen: Screen, before: Service, patience: Deadline) -> int:
    """Wait until the operator has answered, and print its answer."""
    for _ in patience:
        now = patience.ask(lambda: session.cluster.service(before))
        if now is None:
            return DONE  # deleted meanwhile
        if now.condition.get("reason") == ServiceReason.REASSIGN:
            continue
        is_unsolved = now.condition.get("reason") in _UNSOLVED and now.addresses == before.addresses
        if is_unsolved or now.condition.get("reason") == ServiceReason.KEPT:
            screen.say(f"{before.key}: {now.condition['message']}")
            return FAILED
        has = ", ".join(map(str, now.addresses)) or "no address"
        was = ", ".join(map(str, before.addresses))
        same = ", as before" + (", because it asks for this address" if before.requests else "")
        screen.say(f"{before.key}: {has}{f' (was {was})' if has != was else same}")
        return DONE
    raise OperatorError(f"{before.key}: the operator has not answered; does it run?")
