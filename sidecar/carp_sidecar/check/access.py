"""Predicts whether the daemon could access a path from within the sandbox of its systemd unit.

The unit hides some directories, and runs the daemon as root without the capabilities that override
file permissions. We resolve the path step by step as the kernel would, and find the first place
that stops the daemon. The final target alone does not decide: a symlink in /home is hidden even if
it leads to /etc.
"""

import os
import stat
from pathlib import Path

from carp_common.runtime.file_access import closed_to_root, resolution_steps
from carp_common.runtime.output import shell_quote
from carp_sidecar.runtime.sandbox import Sandbox, folder_around

_ROOT = 0
_LETTERS = {os.R_OK: "r", os.W_OK: "w", os.X_OK: "x"}


def access_problem(file: Path, access: int, sandbox: Sandbox, *, better_place: str) -> str:
    """Return why the service cannot read or run a file, with advice, or ``""`` if it can.

    ``access`` is a mask as for ``os.access``. ``better_place`` is the directory to which the
    message suggests moving the file.
    """
    if hidden := first_hidden_folder(file, sandbox):
        return f"the systemd unit hides {hidden}; move the file to {better_place}"
    blocker = first_inaccessible(file, access, sandbox)
    # We never suggest changing a directory outside ``better_place``, because its owner may need it
    # as it is.
    if blocker and blocker.is_dir() and not blocker.is_relative_to(os.path.realpath(better_place)):
        return (
            f"{blocker} is closed to root under the systemd unit; move the file to {better_place}"
        )
    return permission_problem(file, access, sandbox)


def first_hidden_folder(path: Path, sandbox: Sandbox) -> str:
    """Return the first hidden directory on the way to ``path``, or ``""`` if there is none."""
    folders = (folder_around(str(step), sandbox.hidden) for step in resolution_steps(path))
    return next(filter(None, folders), "")


def permission_problem(path: Path, access: int, sandbox: Sandbox) -> str:
    """Return which owner or mode stops the service and how to fix it, or ``""`` if none does."""
    blocker = first_inaccessible(path, access, sandbox)
    if not blocker:
        return ""
    status = blocker.stat()
    name = shell_quote(str(blocker))
    if status.st_uid != _ROOT:
        return (
            f"{blocker} belongs to user {status.st_uid} and is closed to root under the systemd "
            f"unit; run: chown root {name}"
        )
    letters = (
        "rwx"
        if blocker.is_dir()
        else "".join(letter for bit, letter in _LETTERS.items() if access & bit)
    )
    return (
        f"{blocker} has the mode {stat.S_IMODE(status.st_mode):04o}; run: chmod u+{letters} {name}"
    )


def first_inaccessible(path: Path, access: int, sandbox: Sandbox) -> Path | None:
    """Return the first directory on the way to ``path``, or ``path`` itself, that denies access."""
    if not sandbox.obeys_permissions:
        return None
    return next(closed_to_root(path, access), None)
