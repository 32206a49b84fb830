"""What the systemd unit keeps from the sidecar and from the programs that it starts. No IO."""

__all__ = ["HOMES", "SHIPPED", "SYSTEM", "TEMPORARY", "Sandbox", "folder_around", "paths_in", "read_sandbox"]

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

HOMES = ("/home", "/root", "/run/user")
"""ProtectHome=yes closes these."""
TEMPORARY = ("/tmp", "/var/tmp")  # noqa: S108 - nothing is written there
"""PrivateTmp=yes replaces these by empty folders."""
SYSTEM = ("/usr", "/boot", "/efi", "/etc")
"""ProtectSystem=full makes these read-only."""
_READ_ONLY = {"yes": ("/usr", "/boot", "/efi"), "full": SYSTEM, "strict": ("/",)}
"""By the value of ProtectSystem."""
_WRITABLE = ("/etc/kubecarp", "/run/kubecarp", "/var/lib/kubecarp", "/dev/shm")  # noqa: S108 - nothing is written there
"""ProtectSystem spares the unit's ConfigurationDirectory, RuntimeDirectory and StateDirectory, and the shared memory."""
_SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PATH = re.compile(r"(?<![\w./:-])/[\w./-]+")
"""A path from the root, also within a line for a shell. That of a URL is none."""
_HOME = re.compile(r"(?<![\w./:-])(?:~|~root|\$HOME|\$\{HOME\})(?=/)")
"""How a line for a shell may name the home folder of root."""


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
    writable: tuple[str, ...] = _WRITABLE
    """The exceptions from ``read_only``. One counts only if it lies deeper than the read-only folder."""


SHIPPED = Sandbox((*HOMES, *TEMPORARY), SYSTEM, obeys_permissions=True)
"""That of examples/systemd/carp-sidecar.service."""


def read_sandbox(properties: Mapping[str, str]) -> Sandbox:
    """The limits in the output of ``systemctl show``. A folder into which the user has mounted something does not count as hidden."""
    hidden: list[str] = []
    if properties.get("ProtectHome") in ("yes", "tmpfs"):
        hidden += HOMES
    if properties.get("PrivateTmp") == "yes":
        hidden += TEMPORARY
    read_only = [*_READ_ONLY.get(properties.get("ProtectSystem", ""), ()), *_targets(properties, "ReadOnlyPaths", "BindReadOnlyPaths")]
    if properties.get("ProtectHome") == "read-only":
        read_only += HOMES
    mounts = _targets(properties, "BindPaths", "BindReadOnlyPaths")
    is_root = properties.get("User", "") in ("", "root")
    may_read_everything = "cap_dac_" in properties.get("CapabilityBoundingSet", "")
    has_other_groups = properties.get("Group", "") not in ("", "root") or bool(properties.get("SupplementaryGroups"))
    working_folder = properties.get("WorkingDirectory", "").removeprefix("!")  # The mark says that it may be missing.
    variables = {name: value for name, _, value in (word.partition("=") for word in properties.get("Environment", "").split())}
    return Sandbox(
        tuple(folder for folder in hidden if not any(folder_around(mount, [folder]) for mount in mounts)),
        tuple(read_only),
        obeys_permissions=is_root and not may_read_everything and not has_other_groups,
        working_folder=working_folder if working_folder.startswith("/") else "/",
        search_path=variables.get("PATH", _SYSTEMD_PATH),
        writable=(*_WRITABLE, *_targets(properties, "BindPaths", "ReadWritePaths")),
    )


def _targets(properties: Mapping[str, str], *settings: str) -> list[str]:
    """The settings have entries such as ``-/etc/nginx`` or ``SOURCE:TARGET:OPTIONS``, where the service sees the target."""
    entries = [entry for setting in settings for entry in properties.get(setting, "").split()]
    return [entry.split(":")[:2][-1].lstrip("-+") for entry in entries]


def folder_around(path: str, folders: Iterable[str]) -> str:
    """The innermost of ``folders`` that has the path in it; empty if none has."""
    return max((folder for folder in folders if PurePosixPath(path).is_relative_to(folder)), key=len, default="")


def paths_in(words: Iterable[str]) -> list[str]:
    """The paths from the root that the words of a command name, without ``..`` and doubled slashes."""
    expanded = [_HOME.sub("/root", word) for word in words]
    return [posixpath.normpath("/" + path.lstrip("/")) for word in expanded for path in _PATH.findall(word)]
