"""The option ``--drain`` of ``handover`` and ``demote``: waits for this host's open connections."""

import contextlib
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping

from carp_common.runtime.output import printable
from carp_common.runtime.times import format_duration
from carp_common.status.notes import describe_draining, why_not_drain
from carp_common.status.sidecar import DrainingState, DrainingStatus, GroupStatus
from carp_sidecar.console.client import Client, CommandFailed, groups_of, report_handover

_POLL_S = 0.5
_MOVE_TIMEOUT_S = 10.0


def move_and_drain(arguments: Namespace, move: Callable[[Namespace], int]) -> int:
    """Run the command ``move``, and wait until this host's open connections have finished.

    Return the exit code. It is 1 if a connection had to be reset, or if an address stays on this
    host although ``--if-possible`` was not given.
    """
    with Client(arguments.socket) as client:
        groups = groups_of(client, arguments.group)
    # A script that has asked for JSON parses all of stdout.
    output = sys.stderr if arguments.output == "json" else sys.stdout

    def say(line: str) -> None:
        print(printable(line), file=output, flush=True)

    if getattr(arguments, "if_possible", False):
        with contextlib.redirect_stdout(output):
            names = list(_move_where_possible(arguments, move, groups, say))
        report_handover(arguments, {})
    else:
        names = list(_groups_to_wait_for(groups))
        if arguments.command == "demote":
            names += _finished_groups(groups)
        if code := _move_or_resume(arguments, move, groups, names):
            return code
    with Client(arguments.socket) as client:
        results = _wait(lambda: groups_of(client, arguments.group), names, say)
    for name, draining in results.items():
        say(f"{name}: {_describe_result(draining)}")
    if not results:
        say("no connection needs this host")
    return int(any(one["state"] != DrainingState.IDLE or one["reset"] for one in results.values()))


def _move_or_resume(
    arguments: Namespace,
    move: Callable[[Namespace], int],
    groups: Mapping[str, GroupStatus],
    names: list[str],
) -> int:
    """Run the command ``move`` and return its exit code, unless the handover has already happened.

    A user may repeat ``handover --drain`` after Ctrl-C to resume the wait. The daemon would refuse
    a second handover, because this host is no longer master.
    """
    has_moved = bool(names) and all(group["state"] != "MASTER" for group in groups.values())
    if not (has_moved and arguments.command == "handover"):
        return move(arguments)
    settled = {name: groups[name] for name in names if groups[name]["state"] != "HANDOVER"}
    report_handover(arguments, settled)
    return 0


def _move_where_possible(
    arguments: Namespace,
    move: Callable[[Namespace], int],
    groups: Mapping[str, GroupStatus],
    say: Callable[[str], None],
) -> Iterator[str]:
    """Hand over each group that can drain, and yield the groups whose connections are draining."""
    for name, group in groups.items():
        if "draining" not in group:
            continue
        if group["state"] != "MASTER":
            if group["draining"]["state"] in (DrainingState.SERVING, DrainingState.DRAINING):
                yield name
        elif why := why_not_drain(group):
            say(f"{name}: stays, because it cannot drain: {why}")
        else:
            try:
                if not move(Namespace(**vars(arguments) | {"group": name, "output": "table"})):
                    yield name
            except CommandFailed as error:
                say(f"{name}: stays: {error}")


def _groups_to_wait_for(groups: Mapping[str, GroupStatus]) -> Iterator[str]:
    """Yield the groups that have open connections on this host.

    Raises CommandFailed if a master cannot drain, because moving it would reset its connections.
    """
    for name, group in groups.items():
        draining = group.get("draining")
        if group["state"] == "MASTER" and (why := why_not_drain(group)):
            raise CommandFailed(
                f"nothing was moved, because group {name} cannot drain: {why}; "
                "without --drain, the move resets its connections"
            )
        if draining and draining["state"] in (DrainingState.SERVING, DrainingState.DRAINING):
            yield name


def _finished_groups(groups: Mapping[str, GroupStatus]) -> Iterator[str]:
    """Yield the groups that an earlier ``demote`` has already drained, to report their result.

    A backup that is not demoted yet is left out. Its first ``demote`` moves nothing, so its last
    result belongs to another move. ``handover`` has no such case: the daemon cannot tell a repeated
    one from one on the wrong host, and refuses both.
    """
    for name, group in groups.items():
        is_demoted = any(reason["name"] == "manual" for reason in group["demotion"]["reasons"])
        is_idle = "draining" in group and group["draining"]["state"] == DrainingState.IDLE
        if is_idle and is_demoted:
            yield name


def _wait(
    read: Callable[[], Mapping[str, GroupStatus]], names: list[str], say: Callable[[str], None]
) -> dict[str, DrainingStatus]:
    """Poll the groups until each has drained or has failed to move, and return their status."""
    moved_by = time.monotonic() + _MOVE_TIMEOUT_S
    shown: dict[str, int] = {}
    # The daemon ends each draining at its limit, and the client notices if the daemon hangs.
    while True:
        current = _draining_of(read(), names)
        states = {draining["state"] for draining in current.values()}
        is_moving = DrainingState.SERVING in states and time.monotonic() < moved_by
        if not (is_moving or DrainingState.DRAINING in states):
            return current
        for name, draining in current.items():
            count = draining["connections"]
            if count and count != shown.get(name):
                shown[name] = count
                remaining = format_duration(draining["remaining_s"])
                say(f"{name}: {describe_draining(draining)}, for at most {remaining}")
        time.sleep(_POLL_S)


def _draining_of(groups: Mapping[str, GroupStatus], names: list[str]) -> dict[str, DrainingStatus]:
    for name in names:
        if name not in groups or "draining" not in groups[name]:
            raise CommandFailed(f"a reload has ended the draining of group {name}")
    return {name: groups[name]["draining"] for name in names}


def _describe_result(draining: DrainingStatus) -> str:
    if draining["state"] == DrainingState.SERVING:
        return (
            "this host is master, so its connections still need it; "
            "no other host took over, or the address has come back"
        )
    if draining["state"] == DrainingState.OFF:
        return f"the draining has ended, because {draining['reason']}"
    return describe_draining(draining) or "all connections have finished"
