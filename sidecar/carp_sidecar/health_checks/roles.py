"""Interprets the failed attempt of a health check that tests a role.

Such a check fails on a healthy standby too. Two decisions need to know more, and each acts only on
clear evidence. The status fails if the server is down, and a new primary displaces a running one
only if its server was in another role before (``election/promotion.py``).
"""

from enum import Enum, auto
from http import HTTPStatus

from carp_protocol.settings.config import (
    OTHER_ROLE_EXIT_CODE,
    SERVER_DOWN_EXIT_CODE,
    Action,
    Exec,
    HttpGet,
)

_ERRORS = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.UNAUTHORIZED,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.NOT_FOUND,
    HTTPStatus.METHOD_NOT_ALLOWED,
    HTTPStatus.INTERNAL_SERVER_ERROR,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.GATEWAY_TIMEOUT,
)
"""These mean a wrong request or a broken server. A standby answers 503, or 429 as Vault does."""
_CANNOT_EXECUTE = (126, 127)
"""The exit codes with which a shell reports a program that it cannot run."""


class RoleFailure(Enum):
    """What a failed attempt says about the server."""

    OTHER_ROLE = auto()
    DECLINED = auto()
    """The server lacks the role. But wrappers such as mysqlchk say that of a dead server too."""
    DOWN = auto()
    """The server is down, or the check itself is broken. Either way, no promotion would count."""
    UNCLEAR = auto()
    """A standby may fail in this way too, as with a port that only the primary opens."""


def classify_failure(
    action: Action, *, http_status: int, exit_code: int | None, timed_out: bool
) -> RoleFailure:
    """Return what a failed attempt with this result says about the server."""
    if timed_out:
        return RoleFailure.DOWN
    if isinstance(action, HttpGet):
        has_answered = http_status and http_status not in _ERRORS
        return RoleFailure.DECLINED if has_answered else RoleFailure.DOWN
    if isinstance(action, Exec):
        if exit_code == OTHER_ROLE_EXIT_CODE:
            return RoleFailure.OTHER_ROLE
        if (
            exit_code is None
            or exit_code < 0
            or exit_code in (SERVER_DOWN_EXIT_CODE, *_CANNOT_EXECUTE)
        ):
            return RoleFailure.DOWN
    return RoleFailure.UNCLEAR
