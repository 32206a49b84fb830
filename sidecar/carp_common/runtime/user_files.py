"""Reads the files that users name, such as configurations and keys, with helpful error messages.

This module handles everything that a path can turn out to be: a pipe, a device, a huge file or a
file without permission. ``carp_protocol.settings.user_text`` decodes the content. Reading may
block, so the time-critical code of the CARP election never imports this module.

Files may be in UTF-8, UTF-16 or UTF-32, with any line endings. Outside of keys, a byte that is not
valid UTF-8 is read as Windows-1252.
"""

import contextlib
import errno
import io
import json
import os
import select
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from carp_common.runtime.output import shell_quote
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.user_text import WINDOWS_1252, to_text

MB = 1024 * 1024
_CHUNK_BYTES = 64 * 1024
_GZIP_MAGIC = b"\x1f\x8b"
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

    ``message`` is the error message without the path, such as "is larger than 1 MB".
    """

    def __init__(self, path: str, message: str) -> None:
        super().__init__([Problem(path, message)])
        self.message = message


class UnreadableFile(BadFile):
    """A file cannot be opened or read, as opposed to having invalid content."""


def read_text(path: str, limit: int, *, stdin: bool = False, errors: str = WINDOWS_1252) -> str:
    """Return the text of a file of at most ``limit`` bytes. Raises BadFile.

    With ``stdin``, the path ``-`` means standard input. ``errors`` is passed to ``to_text``.
    """
    if stdin and path == "-":
        data = sys.stdin.buffer.read(limit + 1)
        _check_size(path, len(data), limit)
    else:
        data, _ = read_bytes(path, limit)
    try:
        return to_text(data, errors)
    except ValueError as error:
        raise BadFile(path, str(error)) from error


def read_bytes(
    path: str, limit: int, *, if_missing: str = "give the right path"
) -> tuple[bytes, int]:
    """Return the content and the permission bits of a file or a pipe. Raises BadFile.

    ``if_missing`` is the advice that the error message gives if the path cannot be opened.
    """
    data = bytearray()
    with _opened(path, if_missing) as descriptor:
        _check_size(path, os.fstat(descriptor).st_size, limit)
        for chunk in _chunks(descriptor):
            data += chunk
            _check_size(path, len(data), limit)
        return bytes(data), _mode(descriptor)


def read_log(path: str) -> Iterator[str]:
    """Yield the lines of a log of any size, which may be compressed with gzip. Raises BadFile.

    The path ``-`` means standard input. Bytes that cannot be decoded are replaced, because a log
    may have zeros and half a character where the power failed. A very long line comes in parts.
    """
    import gzip  # The daemon imports this module, and never reads a log.
    import zlib

    with contextlib.ExitStack() as stack:
        if path == "-":
            chunks = iter(lambda: sys.stdin.buffer.read(_CHUNK_BYTES), b"")
        else:
            chunks = _chunks(stack.enter_context(_opened(path, "give the right path")))
        stream: Any = io.BufferedReader(_Chunks(chunks), _CHUNK_BYTES)
        try:
            if stream.peek().startswith(_GZIP_MAGIC):
                stream = gzip.GzipFile(fileobj=stream)
            start = stream.peek(_CHUNK_BYTES)[:4]
            # After logrotate's copytruncate, a log begins with zeros, which are no sign of UTF-32.
            encoding = json.detect_encoding(start if any(start) else b"")
            text = io.TextIOWrapper(stream, encoding, "replace")
            yield from iter(lambda: text.readline(MB), "")
        except (EOFError, gzip.BadGzipFile, zlib.error) as error:
            advice = "copy it again, or pass what `zcat` can read of it"
            raise BadFile(path, f"is compressed, but cut short or damaged; {advice}") from error


class _Chunks(io.RawIOBase):
    """A binary stream of the chunks that an iterator yields."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        chunk = self._rest or next(self._chunks, b"")
        size = min(len(buffer), len(chunk))
        buffer[:size] = chunk[:size]
        self._rest = chunk[size:]
        return size


@contextlib.contextmanager
def _opened(path: str, if_missing: str) -> Iterator[int]:
    """Open a file or a pipe. Errors in opening it and in the ``with`` block become BadFile."""
    try:
        # We check the file type first, because merely opening a device can have side effects. For
        # example, /dev/watchdog would restart the host.
        kind = _UNSUPPORTED_TYPES.get(stat.S_IFMT(os.stat(path).st_mode))
        if kind and str(Path(path).resolve()) != os.devnull and path != "/dev/stdin":
            raise UnreadableFile(path, f"cannot be read: it is {kind}; give the path of a file")
        descriptor = os.open(path, _OPEN_FLAGS)
        try:
            yield descriptor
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


def _check_size(path: str, size: int, limit: int) -> None:
    if size > limit:
        raise BadFile(
            path,
            f"is larger than {limit / MB:g} MB, the limit for such a file; "
            "check that it is the right one",
        )


def _chunks(descriptor: int) -> Iterator[bytes]:
    """Yield the content of a file or a pipe in chunks."""
    is_pipe = stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    has_writer = not is_pipe or _readable(descriptor, _WRITER_TIMEOUT_S)
    while True:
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
        has_writer = True
        yield chunk
    if not has_writer:
        raise OSError(errno.ENXIO, "it is a pipe that no program writes to")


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
