"""Reads and atomically replaces the files that the agent shares with other containers.

The main one is the configuration of the sidecar. It contains keys, so only the owner and the group
of a file can read it.
"""

import contextlib
import os
from pathlib import Path

from carp_common.runtime import atomic_files

_MAX_BYTES = 8 * 1024 * 1024
"""The most that we read of a file. The sidecar has the same limit for its configuration."""


def read(path: str) -> bytes | None:
    """Return the content of the file, or None if it cannot be read."""
    try:
        with open(path, "rb") as file:
            return file.read(_MAX_BYTES)
    except OSError:
        return None


def written_at(path: str) -> float:
    """Return the modification time of the file as Unix time, or 0 if the file is missing."""
    try:
        return os.stat(path).st_mtime
    except OSError:
        return 0.0


def replace(path: str, data: bytes) -> None:
    """Replace the file atomically, and flush its content to disk. Raises OSError."""
    # The sidecar reads the file as a member of the agent's group.
    atomic_files.replace_file(Path(path), data, for_group=True)


def remove(path: str) -> None:
    """Remove the file if it exists. Raises OSError."""
    Path(path).unlink(missing_ok=True)


def sync_folder(path: str) -> None:
    """Flush the directory of ``path`` to disk, so that a replacement survives a power failure.

    Until then, a power failure may bring back the old file, which is complete too.
    """
    with contextlib.suppress(OSError):  # Not every file system can do this.
        atomic_files.sync_folder(Path(path).parent)
