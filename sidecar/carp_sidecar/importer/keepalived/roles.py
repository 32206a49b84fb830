"""Finds out whether a ``vrrp_script`` tests the role of a server. This module does no IO.

That a script asks a database for its role proves little. It may pass on the primary, on a replica,
or on both if replication works. So we name the role only if the script ends with one comparison of
the answer, from which its exit code follows. Everything else that looks like a role, such as the
name ``is_leader``, becomes a question to the user.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from carp_protocol.settings.config import Role
from carp_sidecar.check.script_files import ScriptLine, without_messages
from carp_sidecar.importer.keepalived import patroni

_QUERIES = {
    re.compile(r"(?<!not )pg_is_in_recovery", re.IGNORECASE): ("f|false", "t|true"),
    re.compile(r"(?:redis|valkey|keydb)-cli\b.*\b(?:role|replication)\b", re.IGNORECASE): (
        "(?:role:)?master",
        "(?:role:)?slave",
    ),
    re.compile(r"(?<!transaction_)read_only\b", re.IGNORECASE): ("0|OFF", "1|ON"),
}
"""The usual queries of a role, with the answers of a primary and of a replica."""
_OTHER_QUERY = re.compile(
    r"in_recovery|_read_only|role:(?:master|slave)|is_?master|isWritablePrimary|patronictl"
    r"|drbdadm role|\d/(?:primary|master|leader|read-write|replica|standby-leader)\b",
    re.IGNORECASE,
)
_HINT = re.compile(
    r"(?:is|chk|check)?(?:leader|master|primary|writ(?:e?able|er)|rw|role|replica|slave|standby)",
    re.IGNORECASE,
)
_NAME_PART = re.compile(r"[A-Z]?[a-z]+|[A-Z]+")
_BRANCHES = re.compile(r"(?<!\S)!\s|\b(?:if|case|while|until|function|trap)\b|\bexit\b(?! [1-9])")
"""Matches code before the comparison with which the script may pass in another way."""
_REDIRECTION = re.compile(r"[12&]?> ?/dev/null|2>&1")
_FAILURE = "exit [1-9][0-9]*"
_PASSES_IF_TRUE = re.compile(
    rf"|exit \$\?|\|\| {_FAILURE}( exit 0)?|&& exit 0( (\|\| )?{_FAILURE})?"
    rf"|then exit 0 (else {_FAILURE} fi|fi {_FAILURE})"
)
_PASSES_IF_FALSE = re.compile(
    rf"&& {_FAILURE} (\|\| )?exit 0|then {_FAILURE} (else exit 0 fi|fi( exit 0)?)"
)


class RoleGuess(NamedTuple):
    """What a script seems to test."""

    role: Role | None = None
    """The role in which alone the script passes, if its code shows that."""
    is_suspected: bool = False
    """Whether the code or a name suggests any role."""


def guess_role(name: str, command: Sequence[str], lines: Sequence[ScriptLine]) -> RoleGuess:
    """Examine the ``vrrp_script`` with this name. ``lines`` are the command and its scripts."""
    code = "\n".join(without_messages(line.text) for line in lines).replace("\\\n", " ")
    if url := patroni.URL.search(code):
        role = patroni.ROLES[url["role"]]
        return RoleGuess(_by_exit_code(code, url, role) or _by_answer(code, {"200": role}), True)
    for query, answers in _QUERIES.items():
        if query.search(code):
            roles = dict(zip(answers, (Role.PRIMARY, Role.REPLICA), strict=True))
            return RoleGuess(_by_answer(code, roles), True)
    names = [name, *(posixpath.basename(word) for word in command if word.startswith("/"))]
    is_hinted = any(map(_HINT.fullmatch, _NAME_PART.findall(" ".join(names))))
    return RoleGuess(None, is_hinted or bool(_OTHER_QUERY.search(code)))


def _by_exit_code(code: str, url: re.Match[str], role: Role) -> Role | None:
    """Return the role of a script that ends with a request which fails in the other role."""
    start = code.rfind("\n", 0, url.start()) + 1
    arguments = re.match(r"(?:2>&1|&>|[^|;&\n])*", code[url.end() :])
    end = url.end() + (arguments.end() if arguments else 0)
    if not patroni.FAILS_ON_STATUS.search(code, start, end) or re.search(r"[`(]", code[start:end]):
        return None
    return _passing_role(code[:end], code[end:], role)


def _by_answer(code: str, roles: Mapping[str, Role]) -> Role | None:
    """Return the role of a script that ends by comparing the answer with a key of ``roles``."""
    found = []
    for answer, role in roles.items():
        value = rf"""["']?\^?(?:{answer})\$?["']?"""
        pattern = rf"\bgrep(?: -[qxwiE]+)* {value}(?![^\s;])| (==?|-eq|!=|-ne) {value} \]\]?"
        found += [(match, role) for match in re.finditer(pattern, code)]
    if len(found) != 1:
        return None
    ((match, role),) = found
    before = code[: match.start()]
    if re.search(r"\$\?|\bwc\b|\bgrep +-\w*[cv]", before):  # It compares something else.
        return None
    is_negated = match[1] in ("!=", "-ne")
    return _passing_role(before, code[match.end() :], role, is_negated=is_negated)


def _passing_role(before: str, after: str, role: Role, *, is_negated: bool = False) -> Role | None:
    """Return ``role`` if a script passes only in it, given the code around its test for that role.

    A script that fails only in one role does not test the other, because it also passes while the
    server is down.
    """
    earlier, _, line = before.rpartition("\n")
    if _BRANCHES.search(earlier + "\n" + line.strip().removeprefix("if ")) or "||" in line:
        return None
    ending = " ".join(_REDIRECTION.sub("", after).replace(";", " ").split())
    if _PASSES_IF_TRUE.fullmatch(ending):
        return None if is_negated else role
    if _PASSES_IF_FALSE.fullmatch(ending):
        return role if is_negated else None
    return None
