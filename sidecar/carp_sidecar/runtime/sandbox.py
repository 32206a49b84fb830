"""What the systemd unit keeps from the sidecar and from the programs that it starts. No IO."""

__all__ = [
    "HOMES",
    "SHIPPED",
    "SYSTEM",
    "TEMPORARY",
    "Sandbox",
    "folder_around",
    "paths_in",
    "read_sandbox",
]

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from pathlib import PurePosixPath

HOMES = ("/home", "/root", "/run/user")
"""ProtectHome=yes closes these."""
TEMPORARY = ("/tmp", "/var/tmp")  # noqa: S108 - nothing is written there
"""PrivateTmp=yes replaces these by empty folders."""
SYSTEM = ("/usr", "/boot", "/efi", "/etc")
"""ProtectSystem=full makes these read-only."""
_READ_ONLY = {"yes": ("/usr", "/boot", "/efi"), "full": SYSTEM, "strict": ("/",)}
"""By the value of ProtectSystem."""
_SHARED_MEMORY = "/dev/shm"  # noqa: S108 - nothing is written there
_PARENTS = {
    "ConfigurationDirectory": "/etc",
    "RuntimeDirectory": "/run",
    "StateDirectory": "/var/lib",
    "CacheDirectory": "/var/cache",
    "LogsDirectory": "/var/log",
}
"""Where systemd makes the folders that these settings name."""
_MADE = frozenset({"/etc/kubecarp", "/run/kubecarp", "/var/lib/kubecarp"})
_SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PATH = re.compile(r"(?<![\w./:-])/[\w./-]+")
"""A path from the root, also within a line for a shell. That of a URL is none."""
_SHELL_OPTION = re.compile(r"-[a-z]*c")
"""The word before a line for a shell."""
_HOME = re.compile(r"(?<![\w./:-])(?:\$HOME|\$\{HOME\})(?=/)")
_QUOTED_OR_TILDE = re.compile(r"""(?P<quoted>"[^"]*"|'[^']*')|(?<![\w./:-])~(?:root)?(?=/)""")


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The limits of one unit."""

    hidden: tuple[str, ...]
    read_only: tuple[str, ...]
    obeys_permissions: bool
    """The service runs as root, but without the right to use the files of other users."""
    working_folder: str = "/"
    """Where relative paths begin."""
    search_path: str = _SYSTEMD_PATH
    """Where the service looks for a program that is named without a folder."""
    writable: tuple[str, ...] = (_SHARED_MEMORY,)
    """The exceptions from ``read_only``. One counts only if it exists, and lies deeper than the read-only folder."""
    made: frozenset[str] = _MADE
    """Folders that systemd makes or mounts at the start. They are exceptions too."""
    required: tuple[str, ...] = ()
    """Paths without which systemd refuses the start."""


SHIPPED = Sandbox((*HOMES, *TEMPORARY), SYSTEM, obeys_permissions=True)
"""That of examples/systemd/carp-sidecar.service."""


def read_sandbox(properties: Mapping[str, str]) -> Sandbox:
    """The limits in the output of ``systemctl show``. A folder into which the user has mounted something does not count as hidden."""
    hidden: list[str] = []
    if properties.get("ProtectHome") in ("yes", "tmpfs"):
        hidden += HOMES
    if properties.get("PrivateTmp") == "yes":
        hidden += TEMPORARY
    read_only = [
        *_READ_ONLY.get(properties.get("ProtectSystem", ""), ()),
        *_targets(properties, "ReadOnlyPaths", "BindReadOnlyPaths"),
    ]
    if properties.get("ProtectHome") == "read-only":
        read_only += HOMES
    writable = [_SHARED_MEMORY, *_targets(properties, "ReadWritePaths")]
    if properties.get("ProtectSystem") == "strict":  # It leaves these to ProtectHome.
        writable += HOMES
    made = [
        f"{parent}/{name.partition(':')[0]}"
        for setting, parent in _PARENTS.items()
        for name in _entries(properties, setting)
    ]
    made += _targets(properties, "BindPaths")
    required = [
        entry.lstrip("+")
        for entry in _entries(properties, "ReadWritePaths", "ReadOnlyPaths")
        if not entry.startswith("-")
    ]
    mounts = _targets(properties, "BindPaths", "BindReadOnlyPaths")
    is_root = properties.get("User", "") in ("", "root")
    may_read_everything = "cap_dac_" in properties.get("CapabilityBoundingSet", "")
    has_other_groups = properties.get("Group", "") not in ("", "root") or bool(
        properties.get("SupplementaryGroups")
    )
    working_folder = properties.get("WorkingDirectory", "").removeprefix(
        "!"
    )  # The mark says that it may be missing.
    variables = {
        name: value
        for name, _, value in (
            word.partition("=") for word in properties.get("Environment", "").split()
        )
    }
    return Sandbox(
        tuple(
            folder
            for folder in hidden
            if not any(folder_around(mount, [folder]) for mount in mounts)
        ),
        tuple(read_only),
        obeys_permissions=is_root and not may_read_everything and not has_other_groups,
        working_folder=working_folder if working_folder.startswith("/") else "/",
        search_path=variables.get("PATH", _SYSTEMD_PATH),
        writable=tuple(writable),
        made=_MADE.union(made),
        required=tuple(required),
    )


def _entries(properties: Mapping[str, str], *settings: str) -> list[str]:
    return [entry for setting in settings for entry in properties.get(setting, "").split()]


def _targets(properties: Mapping[str, str], *settings: str) -> list[str]:
    """The settings have entries such as ``-/etc/nginx`` or ``SOURCE:TARGET:OPTIONS``, where the service sees the target."""
    return [entry.split(":")[:2][-1].lstrip("-+") for entry in _entries(properties, *settings)]


def folder_around(path: str, folders: Iterable[str]) -> str:
    """The innermost of ``folders`` that has the path in it; empty if none has."""
    return max(
        (folder for folder in folders if PurePosixPath(path).is_relative_to(folder)),
        key=len,
        default="",
    )


def _expand_home(line: str) -> str:
    """A tilde in quotes stays, as in ``awk '$1 ~/eth0/'``."""
    return _QUOTED_OR_TILDE.sub(lambda found: found["quoted"] or "/root", _HOME.sub("/root", line))


def paths_in(words: Iterable[str]) -> list[str]:
    """The paths from the root that the words of a command name, without ``..`` and doubled slashes."""
    expanded = [
        _expand_home(word) if _SHELL_OPTION.fullmatch(before) else word
        for before, word in pairwise(["", *words])
    ]
    return [
        posixpath.normpath("/" + path.lstrip("/"))
        for word in expanded
        for path in _PATH.findall(word)
    ]
