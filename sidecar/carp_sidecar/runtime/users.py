"""Finds the account with which a health check runs, if the check names a ``user``."""

import asyncio
import os
import pwd
import re
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from carp_protocol.errors import CarpError
from carp_sidecar.runtime.sandbox import SWITCHING_CAPABILITIES, cannot_switch_to

_threads = ThreadPoolExecutor(8, "users")
"""A lookup can wait for an LDAP server, so it gets threads that no other work needs."""
_lookups: dict[str, "Future[Account | None]"] = {}
"""The latest lookup of each name."""


class UnusableUser(CarpError):
    """No program can run as this user. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Account:
    """A user with the groups and the environment variables that a login would have."""

    uid: int
    gid: int
    groups: list[int]
    environment: dict[str, str]


def find_account(name: str) -> Account | None:
    """Return the account, or None if the host does not know it. This may block."""
    try:
        entry = pwd.getpwnam(name)
    except KeyError:
        return None
    environment = {"HOME": entry.pw_dir, "USER": name, "LOGNAME": name}
    return Account(entry.pw_uid, entry.pw_gid, os.getgrouplist(name, entry.pw_gid), environment)


def unknown_user(name: str) -> str:
    """Return the message for a user that does not exist."""
    return f"this host has no user {name}; create the user, or correct exec.user"


async def usable_account(name: str) -> Account:
    """Return an account as which this process can start and kill programs. Raises UnusableUser.

    An account that was found is kept until the process ends. Otherwise a slow directory server
    would fail the check on all hosts at once. Concurrent calls for one name share a single lookup.
    """
    lookup = _lookups.get(name)
    if lookup is None or (lookup.done() and (lookup.exception() or not lookup.result())):
        lookup = _lookups[name] = _threads.submit(find_account, name)
    account = await asyncio.shield(asyncio.wrap_future(lookup))
    if account is None:
        raise UnusableUser(unknown_user(name))
    if account.uid != os.geteuid() and not _may_switch_user():
        raise UnusableUser(cannot_switch_to(name))
    return account


def _may_switch_user() -> bool:
    status = Path("/proc/self/status").read_bytes()
    effective = int(re.findall(rb"CapEff:\s*(\w+)", status)[0], 16)
    return all(effective >> bit & 1 for bit in SWITCHING_CAPABILITIES.values())
