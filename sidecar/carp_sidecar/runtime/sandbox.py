"""A model of the file system restrictions that the systemd unit puts on the daemon.

The user's hook programs and health checks inherit these restrictions. ``carp-sidecar check`` and
the import of keepalived.conf use the model to warn about files that the service could not read or
write. This module does no IO.
"""

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from pathlib import PurePosixPath

HOMES = ("/home", "/root", "/run/user")
"""The folders that ProtectHome=yes makes inaccessible."""
TEMPORARY = ("/tmp", "/var/tmp")  # noqa: S108 - nothing is written there
"""The folders that PrivateTmp=yes replaces with empty ones."""
SYSTEM = ("/usr", "/boot", "/efi", "/etc")
"""The folders that ProtectSystem=full makes read-only."""
_READ_ONLY = {"yes": ("/usr", "/boot", "/efi"), "full": SYSTEM, "strict": ("/",)}
"""The read-only folders for each value of ProtectSystem."""
_SHARED_MEMORY = "/dev/shm"  # noqa: S108 - nothing is written there
_DIRECTORY_ROOTS = {
    "ConfigurationDirectory": "/etc",
    "RuntimeDirectory": "/run",
    "StateDirectory": "/var/lib",
    "CacheDirectory": "/var/cache",
    "LogsDirectory": "/var/log",
}
"""Where systemd creates the folders that these settings name."""
_DEFAULT_DIRECTORIES = frozenset({"/etc/kubecarp", "/run/kubecarp", "/var/lib/kubecarp"})
_SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_ABSOLUTE_PATH = re.compile(r"(?<![\w./:-])/[\w./-]+")
"""Matches an absolute path, also within a shell command, but not the path of a URL."""
_SHELL_OPTION = re.compile(r"-[a-z]*c")
"""Matches an option such as ``-c`` or ``-ec``, after which a shell command follows."""
_HOME = re.compile(r"(?<![\w./:-])(?:\$HOME|\$\{HOME\})(?=/)")
_QUOTED_OR_TILDE = re.compile(r"""(?P<quoted>"[^"]*"|'[^']*')|(?<![\w./:-])~(?:root)?(?=/)""")


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The file system restrictions of one systemd unit."""

    hidden: tuple[str, ...]
    read_only: tuple[str, ...]
    obeys_permissions: bool
    """Whether the service runs as root, but without the capability to override file permissions."""
    working_folder: str = "/"
    """The working directory of the service."""
    search_path: str = _SYSTEMD_PATH
    """The PATH of the service."""
    writable: tuple[str, ...] = (_SHARED_MEMORY,)
    """The exceptions to ``read_only``.

    An exception applies only if its path exists and is below the read-only folder.
    """
    made: frozenset[str] = _DEFAULT_DIRECTORIES
    """The folders that systemd creates or mounts at startup. They are writable too."""
    required: tuple[str, ...] = ()
    """The paths that must exist, or systemd does not start the service."""
    may_switch_user: bool = False
    """Whether the service can run a health check as another user."""
    may_mount: bool = False
    """Whether the service can mount a disk so that the host sees it."""


SHIPPED = Sandbox((*HOMES, *TEMPORARY), SYSTEM, obeys_permissions=True)
"""The restrictions of examples/systemd/carp-sidecar.service."""
_DROP_IN = "/usr/share/kubecarp/unrestricted.conf"
LIFT_SANDBOX = (
    f"  install -Dm644 -t /etc/systemd/system/carp-sidecar.service.d {_DROP_IN}",
    "  systemctl daemon-reload && systemctl try-restart carp-sidecar",
)
"""The commands that give scripts all rights of root, indented for a message."""
USER_DROP_IN = "/usr/share/kubecarp/check-user.conf"
SWITCHING_CAPABILITIES = {"cap_kill": 5, "cap_setgid": 6, "cap_setuid": 7}
"""The capabilities that start and kill a program of another user, with their numbers."""


def cannot_switch_to(user: str) -> str:
    """Return the message for a service that lacks the rights to run a check as ``user``."""
    return (
        f"the service may not run programs as {user}; install {USER_DROP_IN} as its first lines say"
    )


def read_sandbox(properties: Mapping[str, str]) -> Sandbox:
    """Derive the restrictions from the properties that ``systemctl show`` prints.

    A folder into which the user has bind-mounted something does not count as hidden.
    """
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
    if properties.get("ProtectSystem") == "strict":  # Only ProtectHome protects the homes.
        writable += HOMES
    made = [
        f"{parent}/{name.partition(':')[0]}"
        for setting, parent in _DIRECTORY_ROOTS.items()
        for name in _entries(properties, setting)
    ]
    made += _targets(properties, "BindPaths")
    required = [
        entry.lstrip("+")
        for entry in _entries(properties, "ReadWritePaths", "ReadOnlyPaths")
        if not entry.startswith("-")
    ]
    mounts = _targets(properties, "BindPaths", "BindReadOnlyPaths")
    # Each of these settings gives the service a mount namespace, from which no mount gets out.
    has_own_mounts = bool(
        hidden or read_only or _entries(properties, "ReadWritePaths", "BindPaths")
    )
    is_root = properties.get("User", "") in ("", "root")
    may_read_everything = "cap_dac_" in properties.get("CapabilityBoundingSet", "")
    # A user other than root gets only the ambient capabilities.
    capabilities = _entries(
        properties, "CapabilityBoundingSet" if is_root else "AmbientCapabilities"
    )
    has_other_group = properties.get("Group", "") not in ("", "root")
    has_other_groups = has_other_group or bool(properties.get("SupplementaryGroups"))
    # A leading "!" means that the directory may be missing.
    working_folder = properties.get("WorkingDirectory", "").removeprefix("!")
    assignments = (entry.partition("=") for entry in _entries(properties, "Environment"))
    variables = {name: value for name, _, value in assignments}
    hidden = [
        folder for folder in hidden if not any(folder_around(mount, [folder]) for mount in mounts)
    ]
    return Sandbox(
        tuple(hidden),
        tuple(read_only),
        obeys_permissions=is_root and not may_read_everything and not has_other_groups,
        working_folder=working_folder if working_folder.startswith("/") else "/",
        search_path=variables.get("PATH", _SYSTEMD_PATH),
        writable=tuple(writable),
        made=_DEFAULT_DIRECTORIES.union(made),
        required=tuple(required),
        may_switch_user=SWITCHING_CAPABILITIES.keys() <= set(capabilities),
        may_mount="cap_sys_admin" in capabilities and not has_own_mounts,
    )


def _entries(properties: Mapping[str, str], *settings: str) -> list[str]:
    return [entry for setting in settings for entry in properties.get(setting, "").split()]


def _targets(properties: Mapping[str, str], *settings: str) -> list[str]:
    """Return the paths that the service sees, from entries like ``-PATH`` or ``SOURCE:TARGET``."""
    return [entry.split(":")[:2][-1].lstrip("-+") for entry in _entries(properties, *settings)]


def folder_around(path: str, folders: Iterable[str]) -> str:
    """Return the innermost of ``folders`` that contains ``path``, or "" if none does."""
    return max(
        (folder for folder in folders if PurePosixPath(path).is_relative_to(folder)),
        key=len,
        default="",
    )


def _expand_home(line: str) -> str:
    """Expand ``~`` and ``$HOME`` for root. A quoted tilde stays, as in ``awk '$1 ~/eth0/'``."""
    return _QUOTED_OR_TILDE.sub(lambda match: match["quoted"] or "/root", _HOME.sub("/root", line))


def paths_in(words: Iterable[str]) -> list[str]:
    """Return the absolute paths that occur in the arguments of a command, normalized."""
    expanded = [
        _expand_home(word) if _SHELL_OPTION.fullmatch(previous_word) else word
        for previous_word, word in pairwise(["", *words])
    ]
    return [
        posixpath.normpath("/" + path.lstrip("/"))
        for word in expanded
        for path in _ABSOLUTE_PATH.findall(word)
    ]
