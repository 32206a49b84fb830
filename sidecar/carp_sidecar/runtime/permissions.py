"""Shares folders and the control socket with the Kubernetes agent, which runs as another user.

The agent is the program in the daemon's pod that writes its configuration. Both processes are
members of one Unix group, and the files are given to that group. This needs no capability, because
the owner of a file may give it to any group that the owner is in.
"""

import contextlib
import os
import stat
from pathlib import Path

from carp_common.runtime.output import shell_quote
from carp_protocol.errors import CarpError


class CannotShare(CarpError):
    """A file or folder cannot be given to the group. The message says why, and what to do."""


def give_to_group(path: Path, group: int) -> None:
    """Change the group of ``path``, without following a symbolic link. Raises CannotShare."""
    try:
        os.chown(path, -1, group, follow_symlinks=False)
    except PermissionError as error:
        remedy = (
            "add it to the groups of this process (supplementalGroups of the pod, "
            "or setpriv --groups)"
        )
        raise CannotShare(
            f"{path} cannot be given to group {group}: {error.strerror}; {remedy}"
        ) from error


def share_folder(folder: Path, group: int, mode: int) -> None:
    """Make sure that ``group`` has the access to ``folder`` that ``mode`` gives to a group.

    A missing folder is created. An empty folder that we own gets ``group`` and ``mode``. Any other
    folder is only checked. Raises CannotShare.
    """
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        if not folder.exists():
            folder.mkdir(mode=0o700)
        if folder.stat().st_uid == os.geteuid() and not any(folder.iterdir()):
            give_to_group(folder, group)
            folder.chmod(mode & ~stat.S_ISGID)
            # systemd's RestrictSUIDSGID forbids the setgid bit. We can do without the bit, because
            # the agent sets the group of its files itself.
            with contextlib.suppress(PermissionError):
                folder.chmod(mode)
        status = folder.stat()
    except OSError as error:
        raise CannotShare(
            f"{folder} cannot be made: {error.strerror}; let this user write to {folder.parent}"
        ) from error
    # Compare the rwx bits that apply to the agent: those of the group, or else those of others.
    granted = status.st_mode >> 3 if status.st_gid == group else status.st_mode
    needed = (mode >> 3) & 0o7
    if needed & ~granted:
        remedy = f"run: chgrp {group} {shell_quote(folder)} && chmod {mode:o} {shell_quote(folder)}"
        raise CannotShare(
            f"{folder} exists, but what group {group} may do there is too little; {remedy}"
        )
