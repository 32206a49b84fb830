"""A file with the requests that remove the routes and rules of all groups. It is left over if sidecar and guardian are killed together.

The kernel does not show who added a route. Other sidecars have the same protocol number, and so has keepalived 2.0.
"""

__all__ = ["RouteRecord"]

import asyncio
import logging
import struct
from concurrent.futures import Executor
from pathlib import Path

from carp_common.atomic_files import replace_file
from carp_common.kernel.netlink import split
from carp_sidecar.kernel import reports

_log = logging.getLogger("carp_sidecar.route_record")

_DELROUTE, _DELRULE = 25, 33  # linux/rtnetlink.h
_CONSEQUENCE = "routes of a master that is killed together with its guardian may stay"


class RouteRecord:
    """Reads the file when made, and writes it in ``thread``. A power cut needs no care, because it ends the routes too."""

    def __init__(self, loop: asyncio.AbstractEventLoop, path: Path, thread: Executor) -> None:
        self._loop, self._path, self._thread = loop, path, thread
        self._left = self._read()
        self._removals: dict[str, tuple[bytes, ...]] = {}
        self._is_due = False

    def take_left(self) -> list[bytes]:
        """The requests of the run before. The caller carries them out."""
        left, self._left = self._left, []
        if left:
            self._write_soon()
        return left

    def keep(self, group: str, removals: tuple[bytes, ...]) -> None:
        """These are the requests of a group from now on."""
        if removals == self._removals.get(group, ()):
            return
        if removals:
            self._removals[group] = removals
        else:
            del self._removals[group]
        self._write_soon()

    def _read(self) -> list[bytes]:
        try:
            requests = split(self._path.read_bytes())
            return [
                request for request in requests if reports.kind_of(request) in (_DELROUTE, _DELRULE)
            ]
        except FileNotFoundError:
            return []
        except (OSError, ValueError, struct.error) as error:
            _log.warning("%s cannot be read (%s), so %s", self._path, error, _CONSEQUENCE)
            return []

    def _write_soon(self) -> None:
        """All changes that come before the thread begins share one write."""
        if not self._is_due:
            self._is_due = True
            _ = self._loop.run_in_executor(self._thread, self._write)

    def _write(self) -> None:
        self._is_due = False
        content = b"".join(map(b"".join, self._removals.copy().values()))
        try:
            if content:
                replace_file(
                    self._path,
                    content,
                    mode=0o644,
                    durable=False,
                    own_draft=self._path.with_suffix(".new"),
                )
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            _log.warning("%s was not written (%s), so %s", self._path, error.strerror, _CONSEQUENCE)
