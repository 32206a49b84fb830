"""Reads the files that users name, such as configurations and keys, with helpful error messages.

This module handles everything that a path can turn out to be: a pipe, a device, a huge file or a
file without permission. ``carp_protocol.settings.user_text`` decodes the content. Reading may
block, so the time-critical code of the CARP election never imports this module.

Files may be in UTF-8, UTF-16 or UTF-32, with any line endings. Outside of keys, a byte that is not
valid UTF-8 is read as Windows-1252.
"""

import errno
import os
import select
import stat
import sys
from pathlib import Path

from carp_common.output import shell_quote
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.user_text import to_text

MB = 1024 * 1024
_CHUNK_BYTES = 64 * 1024
_WRITER_TIMEOUT_S = 0.25
"""How long we wait for a program to open the other end of a named pipe."""
_SILENCE_S = 300.0
"""How long we wait for data from a pipe that has a writer.

With ``<(sops -d FILE)``, somebody may have to type a passphrase first.
"""

# Only Windows has O_BINARY, and it lacks O_NONBLOCK.
_OPEN_FLAGS = os.O_RDONLY | getattr(os, "O_NONBLOCK", 0) | getattr(os, "O_BINARY", 0)
_UNSUPPORTED_TYPES = {
    stat.S_IFDIR: "a directory",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFSOCK: "a socket",
}


class BadFile(ConfigError):
    """A file cannot be used.

    ``sentence`` is the error message without the path, such as "is larger than 1 MB".
    """

    def __init__(self, path: str, sentence: str) -> None:
        super().__init__([Problem(path, sentence)])
        self.sentence = sentence


class UnreadableFile(BadFile):
    """A file cannot be opened or read, as opposed to having invalid content."""


def read_text(path: str, limit: int, *, stdin: bool = False, damaged: bool = False) -> str:
    """Return the text of a file of at most ``limit`` bytes. Raises BadFile.

    With ``stdin``, the path ``-`` means standard input. With ``damaged``, bytes that cannot be
    decoded are tolerated, as is useful for logs.
    """
    if stdin and path == "-":
        data = sys.stdin.buffer.read(limit + 1)
        _check_size(path, len(data), limit)
    else:
        data, _ = read_bytes(path, limit)
    try:
        return to_text(data, damaged=damaged)
    except ValueError as error:
        raise BadFile(path, str(error)) from error


def read_bytes(
    path: str, limit: int, *, if_missing: str = "give the right path"
) -> tuple[bytes, int]:
    """Return the content and the permission bits of a file or a pipe. Raises BadFile.

    ``if_missing`` is the advice that the error message gives if the path cannot be opened.
    """
    try:
        # We check the file type first, because merely opening a device can have side effects. For
        # example, /dev/watchdog would restart the host.
        status = os.stat(path)
        kind = _UNSUPPORTED_TYPES.get(stat.S_IFMT(status.st_mode))
        if kind and str(Path(path).resolve()) != os.devnull and path != "/dev/stdin":
            raise UnreadableFile(path, f"cannot be read: it is {kind}; give the path of a file")
        _check_size(path, status.st_size, limit)
        descriptor = os.open(path, _OPEN_FLAGS)
        try:
            data = _read_all(descriptor, limit)
            mode = _mode(descriptor)
        finally:
            os.close(descriptor)
    except PermissionError as error:
        raise UnreadableFile(
            path, f"cannot be read: {error.strerror}; {_permission_advice(path)}"
        ) from error
    except OSError as error:
        raise UnreadableFile(path, f"cannot be read: {error.strerror}; {if_missing}") from error
    except ValueError as error:
        raise UnreadableFile(
            path, "cannot be read: a path cannot have such characters here; give the right path"
        ) from error
    _check_size(path, len(data), limit)
    return bytes(data), mode


def _check_size(path: str, size: int, limit: int) -> None:
    if size > limit:
        raise BadFile(
            path,
            f"is larger than {limit / MB:g} MB, the limit for such a file; "
            "check that it is the right one",
        )


def _read_all(descriptor: int, limit: int) -> bytearray:
    """Read until the end of the file, or until there are more than ``limit`` bytes."""
    is_pipe = stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    has_writer = not is_pipe or _readable(descriptor, _WRITER_TIMEOUT_S)
    data = bytearray()
    while len(data) <= limit:
        try:
            chunk = os.read(descriptor, _CHUNK_BYTES)
        except BlockingIOError:
            has_writer = True
            if not _readable(descriptor, _SILENCE_S):
                raise OSError(
                    errno.ETIMEDOUT, f"it is a pipe that was silent for {_SILENCE_S:g} s"
                ) from None
            continue
        if not chunk:
            break
        data += chunk
    if not data and not has_writer:
        raise OSError(errno.ENXIO, "it is a pipe that no program writes to")
    return data


def _readable(descriptor: int, timeout_s: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(timeout_s * 1000))


def _mode(descriptor: int) -> int:
    """Return the permission bits of an open file, as callers should check them.

    On a read-only mount, the bits for group and others are cleared. Docker, Compose and Kubernetes
    mount secrets read-only with mode 0444 or 0440. Nobody in the container could change that mode,
    so callers should not reject the file for it.
    """
    mode = stat.S_IMODE(os.fstat(descriptor).st_mode)
    if mode & 0o077 and os.name == "posix" and os.fstatvfs(descriptor).f_flag & os.ST_RDONLY:
        return mode & 0o700
    return mode


def _permission_advice(path: str) -> str:
    """Return advice for a file that this process may not open.

    The advice also covers root, which in a container often may not read the files of other users.
    """
    if os.name != "posix":
        return "allow this user to read it"
    user = os.geteuid()
    try:
        owner = os.stat(path).st_uid
    except OSError:
        advice = f"let user {user}, as which this process runs, into its folder"
        return f"run this command with sudo, or {advice}" if user else advice
    if owner == user:
        return f"run: chmod u+r {shell_quote(path)}"
    # We do not suggest chown for a file of root. It would help this command, but could keep the
    # kubecarp service from reading the file.
    if owner == 0:
        return "it belongs to root, so run this command with sudo"
    return (
        f"it belongs to user {owner}, and this process runs as user {user}: "
        f"let it belong to user {user}"
    )
