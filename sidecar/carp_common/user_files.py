"""The one reader of the files that users give to any of the programs. It knows what a path can be, and ``user_text`` what is inside.

It is in this package because all programs share it. The election does not import it.
"""

__all__ = ["MB", "BadFile", "UnreadableFile", "read_bytes", "read_text"]

import errno
import os
import select
import stat
import sys
from pathlib import Path

from carp_common.output import shell_quote
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.user_text import to_text

MB = 1024 * 1024
_CHUNK = 64 * 1024
_WRITER_S = 0.25
"""A program has this long to open the other end of a named pipe."""
_SILENCE_S = 300.0
"""A pipe that has a writer may be silent this long. In ``<(sops -d FILE)``, somebody may have to type a passphrase first."""
_FLAGS = (
    os.O_RDONLY | getattr(os, "O_NONBLOCK", 0) | getattr(os, "O_BINARY", 0)
)  # Windows has only the last one.
_NO_FILES = {
    stat.S_IFDIR: "a directory",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFSOCK: "a socket",
}


class BadFile(ConfigError):
    """A file that cannot be used. ``sentence`` follows its path, and says why."""

    def __init__(self, path: str, sentence: str) -> None:
        super().__init__([Problem(path, sentence)])
        self.sentence = sentence


class UnreadableFile(BadFile):
    """The path is at fault, not the content."""


def read_text(path: str, limit: int, *, stdin: bool = False, damaged: bool = False) -> str:
    """The text of a file of at most ``limit`` bytes, as ``to_text`` returns it. With ``stdin``, ``-`` is standard input. Raises BadFile."""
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
    """The content and the permissions of a file or a pipe. Raises BadFile."""
    try:
        # We look before we open, because opening a device can have an effect: /dev/watchdog would restart the host.
        found = os.stat(path)
        kind = _NO_FILES.get(stat.S_IFMT(found.st_mode))
        if kind and str(Path(path).resolve()) != os.devnull and path != "/dev/stdin":
            raise UnreadableFile(path, f"cannot be read: it is {kind}; give the path of a file")
        _check_size(path, found.st_size, limit)
        file = os.open(path, _FLAGS)
        try:
            data, mode = _content(file, limit), _mode(file)
        finally:
            os.close(file)
    except PermissionError as error:
        raise UnreadableFile(
            path, f"cannot be read: {error.strerror}; {_how_to_allow(path)}"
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
            f"is larger than {limit / MB:g} MB, the limit for such a file; check that it is the right one",
        )


def _content(file: int, limit: int) -> bytearray:
    """Read to the end, or until there is more than ``limit``."""
    is_pipe = stat.S_ISFIFO(os.fstat(file).st_mode)
    has_writer = not is_pipe or _readable(file, _WRITER_S)
    data = bytearray()
    while len(data) <= limit:
        try:
            chunk = os.read(file, _CHUNK)
        except BlockingIOError:
            has_writer = True
            if not _readable(file, _SILENCE_S):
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


def _readable(file: int, timeout_s: float) -> bool:
    waiting = select.poll()
    waiting.register(file, select.POLLIN)
    return bool(waiting.poll(timeout_s * 1000))


def _mode(file: int) -> int:
    """The permissions of an open file. On a read-only mount those of others do not count.

    Docker, Compose and Kubernetes mount secrets like that, with mode 0444 or 0440, and nobody in the container could change it.
    """
    mode = stat.S_IMODE(os.fstat(file).st_mode)
    if mode & 0o077 and os.name == "posix" and os.fstatvfs(file).f_flag & os.ST_RDONLY:
        return mode & 0o700
    return mode


def _how_to_allow(path: str) -> str:
    """What to do about a file that may not be opened. In a container root often has no right to read the files of others."""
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
    if (
        owner == 0
    ):  # Giving root's key away would help this command, and keep the service from reading it.
        return "it belongs to root, so run this command with sudo"
    return f"it belongs to user {owner}, and this process runs as user {user}: let it belong to user {user}"
