"""The client commands: status, watch, handover and their kin, over the control socket of a running sidecar.

Blocking and single-threaded; knows the control socket's language, not how its answers look (views).
"""

__all__ = ["Client", "CommandFailed", "act", "handover", "reload", "status", "watch"]

import contextlib
import os
import shutil
import sys
import time
from argparse import Namespace
from collections import deque
from typing import Any

from carp_common.control_connection import Connection
from carp_common.output import json_text, printable
from carp_protocol.errors import CarpError
from carp_protocol.reason import Reason
from carp_sidecar.console import views
from carp_sidecar.console.demotion_effects import demotion_effects
from carp_sidecar.console.tables import truncate

_ANSWER_S = 5.0
"""Seconds a daemon may take for an answer; a hung one must not hang the command."""
_RELOAD_S = 35.0
"""Longer than the daemon's own limit for a reload."""
_PREPARED_S = 40.0
"""Seconds ``handover`` and ``demote`` may take, because the successor may run its program ``prepare`` for 30 s."""
_HANDOVER_S = 10.0
"""Seconds ``handover`` waits for the group to leave MASTER: three dead times at the default interval."""
_CORRECTION_S = 0.5
"""A BSD takes over at once, whatever its rank is. A better member corrects that within this time."""
_POLL_S = 0.05
_REDRAW_S = 1.0
"""Seconds between two pictures of ``watch`` when nothing changes: its times count in seconds."""
_MAX_ANSWER_BYTES = 64 * 1024 * 1024
"""More is no status of any sidecar."""
_SHOWN_CHANGES = 6


class CommandFailed(CarpError):
    """The command could not be carried out; the text says why."""


class Client(Connection):
    """One connection to the control socket. Raises CommandFailed."""

    def __init__(self, path: str) -> None:
        super().__init__(path, _ANSWER_S, _MAX_ANSWER_BYTES)

    def _unreachable(self, error: OSError | ValueError) -> Exception:
        return CommandFailed(_why_no_connection(self._path, error))

    def _gone(self, silence: str = "") -> Exception:
        if silence:
            return CommandFailed(
                f"{silence}; if it hangs, kill the process carp-sidecar, and its guardian starts a new one"
            )
        return CommandFailed("the sidecar has gone away")

    def _bad_line(self, _fault: str) -> Exception:
        return CommandFailed(f"what listens on {self._path} is not a sidecar")

    def request(self, **fields: Any) -> Any:
        """The result of a request; a refusal raises CommandFailed."""
        return result_of(self.ask(**fields))


def result_of(answer: dict[str, Any]) -> Any:
    """The result in an answer; a refusal raises CommandFailed with its sentence."""
    if not answer.get("ok"):
        raise CommandFailed(str(answer.get("error", "the sidecar refused")))
    return answer["result"]


def _why_no_connection(path: str, error: OSError | ValueError) -> str:
    if isinstance(error, FileNotFoundError):
        remedy = "`systemctl status carp-sidecar` shows which, and if its socket is elsewhere, use --socket"
        return f"{path} does not exist: no sidecar runs here, or it has just been started; {remedy}"
    if isinstance(error, ConnectionRefusedError):
        return f"the sidecar of {path} is not running; wait 3 s if it was killed, or start it with `carp-sidecar run`"
    if isinstance(error, PermissionError):
        return f"{path} may be used by its owner only; run this command as root"
    return f"{path} cannot be used: {getattr(error, 'strerror', None) or error}"


def _print(*lines: str) -> None:
    _print_formatted(*map(printable, lines))


def _print_formatted(*lines: str) -> None:
    """For tables and JSON, which have escaped their values and have colours or lines of their own."""
    sys.stdout.write("".join(f"{line}\n" for line in lines))
    sys.stdout.flush()


def _print_json(document: Any) -> None:
    _print_formatted(json_text(document, indent=2))


def _colour() -> bool:
    return sys.stdout.isatty() and not os.environ.get("NO_COLOR")


def status(arguments: Namespace) -> int:
    """The table of all groups, or one group in detail."""
    with Client(arguments.socket) as client:
        document = client.request(command="status", group=arguments.group)
    if arguments.output == "json":
        _print_json(document)
    elif arguments.output == "name":
        _print(*(group["name"] for group in document["groups"]))
    elif arguments.group and arguments.output == "table":
        _print(*views.group_detail(document, document["groups"][0]))
    else:
        _print_overview(document, wide=arguments.output == "wide")
    return 0


def _print_overview(document: dict[str, Any], *, wide: bool) -> None:
    """The table of the groups, and below it what concerns the whole host."""
    paint = views.paint_status if _colour() else None
    _print_formatted(*views.status_table(document, wide=wide, paint=paint))
    if others := views.vhids_of_others(document):
        _print("", *others)
    if missing := views.missing_client_lists(document):
        _print("", *missing)
    if problems := document["config"]["problems"]:
        _print(
            "",
            "Not everything in the configuration file runs:",
            *(f"  {problem}" for problem in problems),
        )
    if notices := document["config"].get("notices"):
        _print(
            "",
            "The configuration file works, but you should change this:",
            *(f"  {notice}" for notice in notices),
        )


def act(arguments: Namespace) -> int:
    """demote, undemote and resign: ask, and say that it was done."""
    fields: dict[str, Any] = {"command": arguments.command, "group": arguments.group}
    if arguments.command == "demote":
        fields |= {"amount": arguments.amount, "exclude": arguments.exclude or None}
        if arguments.output != "json":
            return _demote(arguments, fields)
    return _finish(
        arguments, fields, {"undemote": "not demoted by hand any more", "resign": "resigned"}
    )


def _demote(arguments: Namespace, fields: dict[str, Any]) -> int:
    """Demote this host, and print which addresses will move."""
    before = _groups_if_known(arguments.socket)
    code = _finish(arguments, fields, {"demote": "demoted"})
    _print(*demotion_effects(arguments.group, before, _groups_if_known(arguments.socket)))
    return code


def _groups_if_known(path: str) -> dict[str, dict[str, Any]]:
    """The status only explains a demotion, so an error here must not make the command fail."""
    with contextlib.suppress(CommandFailed), Client(path) as client:
        return _groups(client, "*")
    return {}


def reload(arguments: Namespace) -> int:
    """Read the configuration again; its problems are exit code 2, as for ``check``."""
    with Client(arguments.socket) as client:
        answer = client.ask(_RELOAD_S, command="reload")
        running = len(client.request(command="status")["groups"]) if answer.get("ok") else 0
    if arguments.output == "json":
        _print_json(answer)
    problems = answer.get("problems", [])
    if not problems:
        if arguments.output != "json":
            result_of(answer)
            _print(
                f"the configuration was read again: {running or 'no'} group{'' if running == 1 else 's'} on this host"
            )
        return 0 if answer.get("ok") else 1
    if arguments.output != "json":
        _print(*map(str, problems), f"{answer['error']}")
    return 2


def _finish(arguments: Namespace, fields: dict[str, Any], done: dict[str, str]) -> int:
    with Client(arguments.socket) as client:
        answer = client.ask(
            _PREPARED_S if arguments.command in {"handover", "demote"} else _ANSWER_S, **fields
        )
    if arguments.output == "json":
        _print_json(answer)
        return 0 if answer.get("ok") else 1
    result_of(answer)
    _print(
        f"{'all groups' if arguments.group == '*' else arguments.group}: {done[arguments.command]}"
    )
    return 0


def handover(arguments: Namespace) -> int:
    """Begin the handover and wait until this host is not the master any more."""
    fields = {
        "command": "handover",
        "group": arguments.group,
        "to": arguments.to,
        "force": arguments.force or None,
    }
    if arguments.no_wait or arguments.output == "json":
        return _finish(arguments, fields, {"handover": "handover begun"})
    with Client(arguments.socket) as client:
        before = _groups(client, arguments.group)
        masters = [name for name, group in before.items() if group["state"] == "MASTER"]
        result_of(
            client.ask(_PREPARED_S, **fields)
        )  # The answer says only that the handover has begun.
        after = _wait_until_settled(client, arguments.group, before, masters)
        if any(before[name].get("mode") == "Compatible" for name in masters):
            # A BSD takes over at once, whatever its rank is. We report the master that remains after a better member has corrected that.
            time.sleep(_CORRECTION_S)
            after = _groups(client, arguments.group)
    outcomes = {
        name: after[name] for name in masters if name in after
    }  # A reload may have removed a group meanwhile.
    has_kept_one = any(group["state"] in {"MASTER", "HANDOVER"} for group in outcomes.values())
    _print(*(f"{name}: {_successor(group)}" for name, group in outcomes.items()))
    return 1 if has_kept_one else 0


def _wait_until_settled(
    client: Client, group: str, before: dict[str, dict[str, Any]], masters: list[str]
) -> dict[str, dict[str, Any]]:
    """The groups when the handovers of all ``masters`` are over, or when the time is up."""
    deadline = time.monotonic() + _HANDOVER_S
    while True:
        after = _groups(client, group)
        waiting = [
            name for name in masters if name in after and not _settled(before[name], after[name])
        ]
        if not waiting or time.monotonic() > deadline:
            return after
        time.sleep(_POLL_S)


def _groups(client: Client, group: str) -> dict[str, dict[str, Any]]:
    document = client.request(command="status", group=None if group == "*" else group)
    return {entry["name"]: entry for entry in document["groups"]}


def _settled(before: dict[str, Any], after: dict[str, Any]) -> bool:
    """Whether the handover is over: left MASTER and knows the new one, or came back."""
    if after["transitions"] == before["transitions"] or after["state"] == "HANDOVER":
        return False
    return after["state"] == "MASTER" or bool(after["master"])


def _successor(group: dict[str, Any]) -> str:
    if group["state"] == "MASTER" and group["reason"] in (
        Reason.MASTER_DEMOTED.value,
        Reason.PREEMPTED_WORSE.value,
    ):
        return (
            "still master: the host that took over is demoted, so this one took the addresses back"
        )
    if group["state"] in {"MASTER", "HANDOVER"}:
        return "still master: no other host took over"
    master = group["master"]
    if not master:
        return f"{group['state']} here; no new master sends adverts yet"
    sentence = f"{master['source']} is the master now"
    if master["demotion"]:
        sentence += f", but it is demoted by {master['demotion']} and may not serve clients; run `carp-sidecar status` there"
    return sentence


def watch(arguments: Namespace) -> int:
    """Changes as they happen, until interrupted: a live table on a terminal, lines otherwise."""
    with Client(arguments.socket) as client:
        document = client.request(command="watch")
        if arguments.output == "json":
            _print(json_text(document))
        elif sys.stdout.isatty():
            _watch_live(client, document, wide=arguments.output == "wide")
        else:
            _print(*(f"{group['name']}: {group['state']}" for group in document["groups"]))
        while True:
            change = client.read(_REDRAW_S)
            if change is not None:
                _print(
                    json_text(change) if arguments.output == "json" else views.change_line(change)
                )


def _watch_live(client: Client, document: dict[str, Any], *, wide: bool) -> None:
    """Redraw the table in place at every change and every second."""
    changes: deque[str] = deque(maxlen=_SHOWN_CHANGES)
    drawn = 0
    while True:
        drawn = _draw(document, changes, drawn, wide=wide)
        line = client.read(_REDRAW_S)
        client.send(command="status")
        while line is None or "event" in line:
            if line is not None:
                changes.append(views.change_line(line))
            line = client.read(_ANSWER_S)
        document = result_of(line)


def _draw(document: dict[str, Any], changes: deque[str], drawn: int, *, wide: bool) -> int:
    """Replace the last ``drawn`` lines of the terminal by a new picture; its height."""
    columns, rows = shutil.get_terminal_size()
    lines = views.status_table(document, wide=wide, paint=views.paint_status if _colour() else None)
    room = max(1, rows - 2 - _SHOWN_CHANGES)
    if len(lines) > room:
        lines = [*lines[:room], f"... and {len(lines) - room} more"]
    if changes:
        lines += ["", *changes]
    # A line that wraps would spoil the count of lines to go back.
    lines = [truncate(line, columns - 1) for line in lines]
    sys.stdout.write(
        (f"\x1b[{drawn}A\r" if drawn else "") + "\x1b[J" + "".join(f"{line}\n" for line in lines)
    )
    sys.stdout.flush()
    return len(lines)
