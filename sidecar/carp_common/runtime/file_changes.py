"""Waits for the changes of a file with inotify(7).

Polling often enough would wake an idle process ten times a second. That is only the fallback, for a
host that has no inotify instance left, or a seccomp profile that forbids them.
"""

import contextlib
import ctypes
import os
import select
import time
from collections.abc import Iterator
from pathlib import Path

_POLL_S = 0.1
_EVENTS = 0x8 | 0x80 | 0x200  # IN_CLOSE_WRITE, IN_MOVED_TO, IN_DELETE
_READ_BYTES = 65_536


def changes(path: Path, longest_s: float) -> Iterator[None]:
    """Yield at once, whenever the file may have changed, and at least every ``longest_s``."""
    with contextlib.suppress(OSError), _watch(path.parent) as events:
        name = os.fsencode(path.name) + b"\0"
        poll = select.poll()
        poll.register(events, select.POLLIN)
        while True:
            yield
            ends_at = time.monotonic() + longest_s
            while poll.poll(max(0.0, ends_at - time.monotonic()) * 1000):
                if name in os.read(events, _READ_BYTES) or time.monotonic() >= ends_at:
                    break
    while True:
        yield
        time.sleep(_POLL_S)


@contextlib.contextmanager
def _watch(folder: Path) -> Iterator[int]:
    """Yield a descriptor with the events of a folder, whose files may be replaced by renaming."""
    libc = ctypes.CDLL(None, use_errno=True)
    events = libc.inotify_init1(os.O_CLOEXEC) if hasattr(libc, "inotify_init1") else -1
    if events < 0:
        raise OSError(ctypes.get_errno(), "inotify_init1")
    try:
        if libc.inotify_add_watch(events, os.fsencode(folder), _EVENTS) < 0:
            raise OSError(ctypes.get_errno(), "inotify_add_watch")
        yield events
    finally:
        os.close(events)
