"""Records on disk which routes and policy rules the daemon may have added to the kernel.

If the daemon and its guardian (the parent process that cleans up after it) are killed together,
nothing removes those routes, and the next daemon has to. The next daemon cannot recognize them in
the kernel, which does not show who added a route: other kubecarp daemons use the same protocol
number, and so does keepalived 2.0. So we keep a file with the netlink requests that remove our
routes.
"""

import asyncio
import logging
import struct
from concurrent.futures import Executor
from pathlib import Path

from carp_common.kernel.netlink import split
from carp_common.kernel.rtnetlink import RTM_DELROUTE, RTM_DELRULE
from carp_common.runtime.atomic_files import replace_file
from carp_sidecar.kernel import reports

_log = logging.getLogger("carp_sidecar.route_record")

_CONSEQUENCE = "routes of a master that is killed together with its guardian may stay"


class RouteRecord:
    """The file of removal requests. The constructor reads it, and ``thread`` writes it.

    Writes are not synced to disk, because a power cut removes the routes anyway.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, path: Path, thread: Executor) -> None:
        self._loop = loop
        self._path = path
        self._thread = thread
        self._leftovers = self._read()
        self._removals: dict[str, tuple[bytes, ...]] = {}
        self._is_write_scheduled = False

    def take_left(self) -> list[bytes]:
        """Return the removal requests left by the previous run. The caller has to send them."""
        leftovers = self._leftovers
        self._leftovers = []
        if leftovers:
            self._write_soon()
        return leftovers

    def keep(self, group: str, removals: tuple[bytes, ...]) -> None:
        """Replace the removal requests of a group."""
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
                request
                for request in requests
                if reports.kind_of(request) in (RTM_DELROUTE, RTM_DELRULE)
            ]
        except FileNotFoundError:
            return []
        except (OSError, ValueError, struct.error) as error:
            _log.warning("%s cannot be read (%s), so %s", self._path, error, _CONSEQUENCE)
            return []

    def _write_soon(self) -> None:
        """Schedule a write. All changes that happen before it begins share that write."""
        if not self._is_write_scheduled:
            self._is_write_scheduled = True
            _ = self._loop.run_in_executor(self._thread, self._write)

    def _write(self) -> None:
        self._is_write_scheduled = False
        content = b"".join(map(b"".join, self._removals.copy().values()))
        try:
            if content:
                replace_file(
                    self._path,
                    content,
                    mode=0o644,
                    durable=False,
                    private_temp_path=self._path.with_suffix(".new"),
                )
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            _log.warning("%s was not written (%s), so %s", self._path, error.strerror, _CONSEQUENCE)
