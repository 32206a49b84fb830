"""Replaces files atomically, so that a reader sees either the old or the new content in full."""

import contextlib
import os
from pathlib import Path

_GROUP_READABLE_MODE = 0o640


def replace_file(
    path: Path,
    data: bytes,
    *,
    mode: int = 0o600,
    for_group: bool = False,
    durable: bool = True,
    private_temp_path: Path | None = None,
) -> None:
    """Write ``data`` to a temporary file, and rename that file to ``path``.

    With ``for_group``, the Unix group of this process may read the file, whatever the umask is.
    With ``durable``, the data is synced first, so that even a power cut leaves no partial file.
    ``private_temp_path`` sets the path of the temporary file. It must be in a directory to which no
    other user can write.

    Raises OSError, in which case the old file is unchanged.
    """
    if private_temp_path is None:
        # Another user may have put a symlink at the temporary path, so we write only to a file that
        # we have just created.
        temporary = temp_path_of(path)
        temporary.unlink(missing_ok=True)
        flags = os.O_EXCL
    else:
        temporary = private_temp_path
        flags = os.O_TRUNC
    descriptor = os.open(temporary, os.O_CREAT | os.O_WRONLY | os.O_CLOEXEC | flags, mode)
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            if for_group:
                os.fchown(descriptor, -1, os.getegid())
                os.fchmod(descriptor, _GROUP_READABLE_MODE)
            if durable:
                os.fsync(descriptor)
        temporary.replace(path)
    except OSError:
        # The caller needs the original error, not one from the cleanup.
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise


def temp_path_of(path: Path) -> Path:
    """Return the temporary file of ``replace_file``, which a crash may leave behind."""
    return path.with_name(f".{path.name}.new")


def sync_folder(folder: Path) -> None:
    """Sync a directory, so that the renames in it survive a power cut. Raises OSError.

    Until the directory is synced, a replaced file may have its old content again after a crash.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
