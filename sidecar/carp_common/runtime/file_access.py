"""Predicts which files root can access without the capabilities that override permissions.

Both the systemd unit and the static pod run the sidecar in this way.
"""

import os
import stat
from collections.abc import Iterator
from pathlib import Path

_ROOT = 0
_MAX_SYMLINKS = 40
"""The maximum number of symlinks that Linux follows in one path."""


def closed_to_root(path: Path, access: int) -> Iterator[Path]:
    """Yield each directory on the way to ``path``, and ``path`` itself, if it denies access.

    ``access`` is a mask as for ``os.access``.
    """
    steps = [
        *((step.parent, os.X_OK) for step in resolution_steps(path)),
        (Path(os.path.realpath(path)), access),
    ]
    for step, needed in steps:
        try:
            status = step.stat()
        except OSError:
            return  # It is missing, which is reported elsewhere, or we may not examine it.
        if _permissions_of_root(status) & needed != needed:
            yield step


def resolution_steps(path: Path) -> Iterator[Path]:
    """Yield each path that the kernel looks up while resolving ``path``, following symlinks."""
    names = list(path.absolute().parts)
    folder = Path()
    links = 0
    while names and links <= _MAX_SYMLINKS:
        name = names.pop(0)
        step = folder / name  # An absolute path begins with "/", which replaces the folder.
        yield step
        try:
            names[:0] = step.readlink().parts
            links += 1
        except (OSError, ValueError):  # It is not a symlink.
            folder = folder.parent if name == ".." else step


def _permissions_of_root(status: os.stat_result) -> int:
    """Return the R_OK, W_OK and X_OK bits that apply to root when it has no capabilities."""
    if status.st_uid == _ROOT:
        return (status.st_mode & stat.S_IRWXU) >> 6
    if status.st_gid == _ROOT:
        return (status.st_mode & stat.S_IRWXG) >> 3
    return status.st_mode & stat.S_IRWXO
