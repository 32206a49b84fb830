"""Replaces a file in one step, so that a reader finds the old content or the new one, and never a part."""

__all__ = ["replace_file", "sync_folder"]

import contextlib
import os
from pathlib import Path

_FOR_GROUP = 0o640


def replace_file(
    path: Path,
    data: bytes,
    *,
    mode: int = 0o600,
    for_group: bool = False,
    durable: bool = True,
    own_draft: Path | None = None,
) -> None:
    """Write a draft, and rename it to ``path``. Raises OSError, and then the old file stays.

    With ``for_group``, the group of this process may read the file, whatever the umask is. With ``durable``, a power cut leaves no partial
    file either. ``own_draft`` names the draft in a folder to which no other user can write.
    """
    if own_draft is None:
        # Another user may have put a link in the place of the draft, so we write only to a file that we have just created.
        draft = path.with_name(f".{path.name}.new")
        draft.unlink(missing_ok=True)
        flags = os.O_EXCL
    else:
        draft = own_draft
        flags = os.O_TRUNC
    number = os.open(draft, os.O_CREAT | os.O_WRONLY | os.O_CLOEXEC | flags, mode)
    try:
        with open(number, "wb") as file:
            file.write(data)
            file.flush()
            if for_group:
                os.fchown(number, -1, os.getegid())
                os.fchmod(number, _FOR_GROUP)
            if durable:
                os.fsync(number)
        draft.replace(path)
    except OSError:
        with contextlib.suppress(OSError):  # The first error is the one that helps.
            draft.unlink()
        raise


def sync_folder(folder: Path) -> None:
    """Make the replacements in a folder last through a power cut. Until then an old file may come back. Raises OSError."""
    number = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(number)
    finally:
        os.close(number)
