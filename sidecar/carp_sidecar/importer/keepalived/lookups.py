"""Translates a command that only runs ``dig``, ``host`` or ``nslookup`` to a ``dns`` check.

The check has to pass exactly when the command exits with 0. ``dig`` does that after any reply, and
the other two only after NOERROR. A command stays as it is if it has an option that is not known
here, or takes its server or its search domains from /etc/resolv.conf. So do ``host`` and
``nslookup`` without a type, because they then send several queries.
"""

import posixpath
import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from carp_protocol.settings.config import DNS_PORT, DNS_RESPONSE_CODES, DNS_TYPES, Dns
from carp_protocol.settings.table import DNS_NAME

_DISCARDS_OUTPUT = re.compile(r" +(?:[12]?> ?/dev/null|2>&1)(?= |$)")
_PLAIN_WORDS = re.compile(r"[\w@+=:./ -]+", re.ASCII)
_NUMBER = r"([1-9][0-9]{0,4})"
_TYPE = f"((?i:{'|'.join(DNS_TYPES)}))"
_OPTIONS = {
    "dig": {
        "port": f"-p ?{_NUMBER}",
        "type": f"(?:-t ?)?{_TYPE}",
        "tcp": r"\+(tcp|vc)",
        "wait_s": rf"\+time(?:out)?={_NUMBER}",
        "tries": rf"\+tries={_NUMBER}",
        "retries": r"\+retry=([0-9])",
        "server": r"@([\w.:-]+)",
        "output": r"\+(short|noall|answer|nocmd|nocomments|nostats)",
    },
    "host": {
        "port": f"-p ?{_NUMBER}",
        "type": f"-t ?{_TYPE}",
        "tcp": "-(T)",
        "wait_s": f"-W ?{_NUMBER}",
    },
    "nslookup": {
        "port": f"-port={_NUMBER}",
        "type": f"-(?:type|querytype|q)={_TYPE}",
        "tcp": "-(vc)",
        "wait_s": f"-timeout={_NUMBER}",
    },
}
_DEFAULT_WAIT_S = 5
_DEFAULT_TRIES = {"dig": 3, "host": 2, "nslookup": 3}


class Lookup(NamedTuple):
    """A command as the field ``dns`` of a health check."""

    dns: dict[str, Any]
    timeout_s: int
    """How long the command waits for a reply in all."""


def lookup(words: Sequence[str]) -> Lookup | None:
    """Return the translation of a command, or None if a check would have another meaning."""
    if len(words) == 3 and posixpath.basename(words[0]) in ("sh", "bash") and words[1] == "-c":
        words = _DISCARDS_OUTPUT.sub("", words[2]).split() or [""]
    program = posixpath.basename(words[0])
    arguments = " ".join(words[1:])
    is_plain = _PLAIN_WORDS.fullmatch(arguments) and arguments.split() == list(words[1:])
    if program not in _OPTIONS or not is_plain:
        return None
    # Each known option is taken out, so that anything unknown remains as a further operand.
    options = {}
    for option, pattern in _OPTIONS[program].items():
        whole_word = re.compile(rf"(?<!\S){pattern}(?!\S)")
        if values := whole_word.findall(arguments):
            if len(values) > 1 and option != "output":
                return None
            options[option] = values[0]
            arguments = whole_word.sub("", arguments)
    operands = [*arguments.split(), *([options["server"]] if "server" in options else [])]
    if len(operands) != 2 or ("server" if program == "dig" else "type") not in options:
        return None
    return _translate(program, *operands, options=options)


def _translate(program: str, name: str, server: str, *, options: dict[str, str]) -> Lookup | None:
    """Build the check from the parsed command, or return None if it would ask something else.

    ``host`` and ``nslookup`` ask for the PTR record of an address, and add a search domain to a
    name without a dot.
    """
    port = int(options.get("port", DNS_PORT))
    is_name = re.fullmatch(DNS_NAME, name) and len(name) <= 253 and re.search("[a-zA-Z]", name)
    is_searched = program != "dig" and "." not in name and name != "localhost"
    has_option = name.startswith("-") or server.startswith(("-", "+", "@"))
    if not is_name or is_searched or has_option or port > 65_535:
        return None
    fields = {
        "name": name,
        "type": options.get("type", "A").upper(),
        "protocol": "TCP" if "tcp" in options else "UDP",
        "port": port,
        "host": server,
    }
    dns: dict[str, Any] = {key: one for key, one in fields.items() if one != getattr(Dns, key)}
    if program == "dig":
        dns["response_codes"] = list(DNS_RESPONSE_CODES)
    tries = int(options.get("tries", _DEFAULT_TRIES[program]))
    if "retries" in options:
        tries = int(options["retries"]) + 1
    return Lookup(dns, int(options.get("wait_s", _DEFAULT_WAIT_S)) * tries)
