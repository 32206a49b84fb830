"""Translates a command that only asks Patroni for its role to an ``http_get`` check.

The check has to pass exactly when the command exits with 0. So a command stays as it is if it has
an option that is not known here, and so does ``curl`` without ``--fail``, which succeeds after any
reply.
"""

import posixpath
import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from carp_protocol.settings.config import HttpGet, Role

PORT = 8008
ROLES = dict.fromkeys(("primary", "master", "leader", "read-write"), Role.PRIMARY) | {
    "replica": Role.REPLICA
}
"""The paths of Patroni's API that answer with 200 only in one role."""
URL = re.compile(rf":{PORT}/(?P<role>{'|'.join(ROLES)})(?:\?[\w=]+)?(?![\w/?&-])", re.ASCII)
FAILS_ON_STATUS = re.compile(r"\bwget |\bcurl (?:[^|;&\n]* )?(?:-[sSkI]*f[sSkI]*|--fail)(?!\S)")
"""Matches a command whose exit code says whether the HTTP status was an error."""

_WHOLE_URL = re.compile(rf"(?:http://)?(?P<host>\w[\w.-]*){URL.pattern}", re.ASCII)
_OPTIONS = {
    "curl": re.compile(
        r"""(?<!\S) (?: -[sSfI]+ | --(?:silent|show-error|fail|head) | -X\ ?(?:GET|OPTIONS)
        | (?:-o|--output)\ /dev/null | (?:-m\ ?|--max-time\ )(?P<limit>[1-9][0-9]{0,3}) ) (?!\S)""",
        re.VERBOSE,
    ),
    "wget": re.compile(r"(?<!\S)(?:-q|--quiet|--spider|-q?O ?(?:-|/dev/null))(?!\S)"),
}


class Request(NamedTuple):
    """A command as the field ``http_get`` of a health check."""

    http_get: dict[str, Any]
    timeout_s: int | None
    """When the command gives up, if it has a limit of its own."""


def request(words: Sequence[str]) -> Request | None:
    """Return the translation of a command, or None if a check would have another meaning."""
    program = posixpath.basename(words[0])
    arguments = " ".join(words[1:])
    if program not in _OPTIONS or not FAILS_ON_STATUS.match(f"{program} {arguments}"):
        return None
    url = _WHOLE_URL.fullmatch(_OPTIONS[program].sub("", arguments).strip())
    if not url:
        return None
    http_get = {"port": PORT, "path": url[0].partition(f":{PORT}")[2]}
    if url["host"] != HttpGet.host:
        http_get["host"] = url["host"]
    limits = (option.groupdict().get("limit") for option in _OPTIONS[program].finditer(arguments))
    return Request(http_get, next((int(limit) for limit in limits if limit), None))
