"""Finds a record of kubecarp in a line of a log, whatever other programs have put around it.

The daemon writes one record per line, as JSON or as text. syslog, journalctl, kubectl and container
runtimes add a prefix, or quote the line in a JSON object of their own.
"""

import json
import re
from typing import Any

_TEXT_START = re.compile(r"(?P<time>\d{4}-\d\d-\d\d [\d:.]{12}) [A-Z]+ +(?:(?P<group>\S+): )?")
_TEXT_FIELD = re.compile(r" (\w+)=(\S+)")
_COLOUR = re.compile(r"(?:\x1b|#033)\[[\d;]*m")  # rsyslog writes the escape character as #033.
_QUOTED = re.compile(r'"(?:MESSAGE|log)" ?: ?(?=")')
"""The field in which journalctl and Docker quote a line."""
_SOURCES = (
    re.compile(r"^\[pod/([^/\]]+)/"),  # kubectl logs --prefix
    re.compile(r"^<\d+>1 \S+ (\S+) "),  # RFC 5424
    re.compile(r" ([A-Za-z][\w.-]*+|\d+(?:\.\d+){3}) [\w./@-]++\[\d+\]: "),  # syslog, journalctl
    re.compile(r'"_HOSTNAME":"([^"]+)"'),  # journalctl -o json
)
_decode = json.JSONDecoder().raw_decode


def record_in(line: str) -> dict[str, Any]:
    """Return the fields of the record in a line, or {} if it has none. Each record has a time."""
    # A web page turns spaces into non-breaking ones, and a power cut leaves zeros.
    line = line.replace("\xa0", " ").replace("\0", "")
    try:
        if quoted := _QUOTED.search(line):
            line, _ = _decode(line, quoted.end())
        prefix, brace, _ = line.partition("{")
        if start := _TEXT_START.search(prefix):
            return _text_fields(start, _COLOUR.sub("", line[start.end() :]))
        fields: dict[str, Any] = _decode(line, len(prefix))[0] if brace else {}
    except (ValueError, RecursionError):
        return {}
    return fields if "time" in fields and ("msg" in fields or "event" in fields) else {}


def _text_fields(start: re.Match[str], rest: str) -> dict[str, Any]:
    message, is_event, pairs = rest.rpartition("  event=")
    fields = {
        name: float(value) if name.endswith("_s") else value
        for name, value in _TEXT_FIELD.findall(f" event={pairs}" if is_event else "")
    }
    known = {name: value for name, value in start.groupdict().items() if value}
    return fields | known | {"msg": message if is_event else rest}


def source_of(line: str) -> str:
    """Return the host or the pod that a line names as its source, or "" if it names none."""
    prefix = line if _QUOTED.search(line) else line.partition("{")[0]
    return next((found[1] for pattern in _SOURCES if (found := pattern.search(prefix))), "")
