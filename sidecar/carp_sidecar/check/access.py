"""Follows a path as the kernel would for the service, and finds the first place that stops it.

The end of a path does not decide alone. A link in /home is hidden even if it leads to /etc.
"""

__all__ = ["access_problem", "first_hidden_folder", "first_inaccessible", "permission_problem"]

import os
import stat
from collections.abc import Iterator
from pathlib import Path

from carp_common.output import shell_quote
from carp_sidecar.runtime.sandbox import Sandbox, folder_around

_ROOT = 0
_MOST_LINKS = 40
"""Linux follows no more in one path."""
_LETTERS = {os.R_OK: "r", os.W_OK: "w", os.X_OK: "x"}


def access_problem(file: Path, access: int, sandbox: Sandbox, *, better_place: str) -> str:
    """Why the service cannot read or run a file, and what to do; empty if it can."""
    if hidden := first_hidden_folder(file, sandbox):
        return f"the systemd unit hides {hidden}; move the file to {better_place}"
    closed = first_inaccessible(file, access, sandbox)
    if (
        closed and closed.is_dir() and not closed.is_relative_to(os.path.realpath(better_place))
    ):  # Its owner may need it as it is.
        return f"{closed} is closed to root under the systemd unit; move the file to {better_place}"
    return permission_problem(file, access, sandbox)


def first_hidden_folder(path: Path, sandbox: Sandbox) -> str:
    """The first hidden folder that the path leads through or to; empty if there is none."""
    return next(
        filter(None, (folder_around(str(place), sandbox.hidden) for place in _way_to(path))), ""
    )


def permission_problem(path: Path, access: int, sandbox: Sandbox) -> str:
    """Which permissions stop a root without special rights, and what to do; empty if none do."""
    closed = first_inaccessible(path, access, sandbox)
    if not closed:
        return ""
    found = closed.stat()
    name = shell_quote(str(closed))
    if found.st_uid != _ROOT:
        return f"{closed} belongs to user {found.st_uid} and is closed to root under the systemd unit; run: chown root {name}"
    letters = (
        "rwx"
        if closed.is_dir()
        else "".join(letter for bit, letter in _LETTERS.items() if access & bit)
    )
    return f"{closed} has the mode {stat.S_IMODE(found.st_mode):04o}; run: chmod u+{letters} {name}"


def first_inaccessible(path: Path, access: int, sandbox: Sandbox) -> Path | None:
    """The folder on the way to ``path``, or ``path`` itself, whose permissions stop the service."""
    if not sandbox.obeys_permissions:
        return None
    steps = [
        *((place.parent, os.X_OK) for place in _way_to(path)),
        (Path(os.path.realpath(path)), access),
    ]
    for place, needed in steps:
        try:
            found = place.stat()
        except OSError:
            return None  # It is missing, which is reported elsewhere, or this user may not look.
        if _permissions_of_root(found) & needed != needed:
            return place
    return None


def _way_to(path: Path) -> Iterator[Path]:
    """Each name that the kernel looks up, with the folder that it is really in."""
    names = list(path.absolute().parts)
    folder = Path()
    links = 0
    while names and links <= _MOST_LINKS:
        name = names.pop(0)
        place = folder / name  # The first name of a path from the root replaces the folder.
        yield place
        try:
            names[:0] = place.readlink().parts
            links += 1
        except (OSError, ValueError):  # It is no link.
            folder = folder.parent if name == ".." else place


def _permissions_of_root(found: os.stat_result) -> int:
    """Three bits, as in R_OK, W_OK and X_OK."""
    if found.st_uid == _ROOT:
        return (found.st_mode & stat.S_IRWXU) >> 6
    if found.st_gid == _ROOT:
        return (found.st_mode & stat.S_IRWXG) >> 3
    return found.st_mode & stat.S_IRWXO
