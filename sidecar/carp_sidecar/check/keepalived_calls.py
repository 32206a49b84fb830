"""Finds the lines of a user's scripts that stop or query keepalived. This module does no IO.

Such a line has no effect after a move to kubecarp. Before the move, ``check --try`` must not run
it, because keepalived still serves.
"""

import re
from collections.abc import Iterator, Sequence

from carp_sidecar.check.script_files import WORD, ScriptLine, without_messages

_KEEPALIVED = re.compile(
    r"""
    (?=.*keepalived) [\w@-]+ (\.service)? | keepalive     # a process, unit or container
    | .* (bin|init\.d|rc\.d) /keepalived                  # its program or init script
    | (.*/)? (keepalived|vrrp) \. (pid|data|stats|json)   # the files that it writes
    """,
    re.VERBOSE,
)
_STOPS = re.compile(
    r"\b(?:stop|restart|disable|mask|down|terminate|(?:p?kill|killall|killproc)(?! +-0))\b"
)
_STARTS = re.compile(r"\b(?:start|reload)\b")
_QUERIES = re.compile(r"\b(?:pidof|p?grep|ps|status|is-\w+|show|pid|data|stats|json)\b| -0 ")
_CONTROLS = re.compile(
    r"""
    \b (\w*ctl|p?kill\w*|pidof|p?grep|ps|docker|podman|monit|(init|rc)\.d) \b
    | \b (service|stop|restart|start|reload|status|is-active) \W+ keepalived \b
    | bin/keepalived | \.(pid|data|stats|json) \b
    | = \W* keepalived (\.service)? \W* $
    """,
    re.VERBOSE,
)
"""Tells a line that acts on a process, or stores its name, from the subject of a mail."""
_FOR_CHECK = "write `exit 1` instead"
_FOR_HOOK = "write `carp-sidecar resign '*'` instead, which lasts until `undemote`"
_FOR_QUERY = "ask `systemctl is-active carp-sidecar` or `carp-sidecar status -o json` instead"


def keepalived_notes(
    lines: Sequence[ScriptLine], *, is_check: bool, failure_threshold: int = 1
) -> Iterator[str]:
    """Yield a message for each line that relies on keepalived, with what to write instead."""
    remedy = _FOR_CHECK if is_check else _FOR_HOOK
    if failure_threshold > 1:  # A stop of keepalived moved the address at the first failure.
        remedy += ", and give the check failure_threshold = 1"
    may_stop = bool(stopping_place(lines))
    for place, text in _mentions(lines):
        if not _CONTROLS.search(text):
            continue
        if _STOPS.search(text):
            yield f"{place} stops keepalived, which moves no address of kubecarp; {remedy}"
        elif _STARTS.search(text):
            yield f"{place} starts or reloads keepalived, which must stay off; remove that command"
        elif _QUERIES.search(text):
            yield f"{place} queries keepalived, which will not run; {_FOR_QUERY}"
        elif may_stop:
            yield f"{place} names keepalived; if another line stops it, {remedy}"


def stopping_place(lines: Sequence[ScriptLine]) -> str:
    """Return the place of a line through which the scripts may stop keepalived, or "".

    The name and the verb need not share a line, because a variable may carry the name or the PID.
    """
    if not any(_STOPS.search(without_messages(line.text)) for line in lines):
        return ""
    mentions = sorted(_mentions(lines), key=lambda line: not _STOPS.search(line.text))
    return mentions[0].place if mentions else ""


def _mentions(lines: Sequence[ScriptLine]) -> Iterator[ScriptLine]:
    for place, text in lines:
        code = without_messages(text).replace("[k]", "k")  # as in `ps | grep [k]eepalived`
        if any(map(_KEEPALIVED.fullmatch, WORD.findall(code))):
            yield ScriptLine(place, code)
