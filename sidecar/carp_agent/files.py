"""The configuration file of the sidecar: replaced in one step, readable by its group only. Knows no content."""

__all__ = ["read", "remove", "replace", "sync_folder", "written_at"]

import contextlib
import os
from pathlib import Path

from carp_common import atomic_files

_MAX_BYTES = 8 * 1024 * 1024
"""What the sidecar reads at most."""


def read(path: str) -> bytes | None:
    """What is there now; None if nothing can be read."""
    try:
        with open(path, "rb") as file:
            return file.read(_MAX_BYTES)
    except OSError:
        return None


def written_at(path: str) -> float:
    """When it was replaced last, by the wall clock; 0 if there is none."""
    try:
        return os.stat(path).st_mtime
    except OSError:
        return 0.0


def replace(path: str, data: bytes) -> None:
    """The file is the old one or the new one, whatever happens, and the new one is on the disk. Raises OSError."""
    atomic_files.replace_file(
        Path(path), data, for_group=True
    )  # The sidecar reads it as a member of the agent's group.


def remove(path: str) -> None:
    """Have no such file. Raises OSError."""
    Path(path).unlink(missing_ok=True)


def sync_folder(path: str) -> None:
    """Make the replacement last through a power cut. Until then the old file may come back, which is whole as well."""
    with contextlib.suppress(OSError):  # Not every file system can do this.
        atomic_files.sync_folder(Path(path).parent)
