"""A fake daemon that the commands of ``carp-sidecar`` can reach."""

import asyncio
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from carp_sidecar.console.control import ControlSocket
from unit.fake_daemon import FakeDaemon

DEADLINE_S = 30.0
MASTER = {"source": "172.27.27.2", "id": "9f", "advskew": 0, "demotion": 0, "advert_age_s": 0.0, "local": True}


class Served:
    """A fake daemon behind a real control socket, in a thread with a loop of its own."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.daemon = FakeDaemon()
        self._loop = asyncio.new_event_loop()
        self._server = ControlSocket(path, self.daemon)
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._run(self._server.open())

    def _run(self, coroutine: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(DEADLINE_S)

    def in_loop(self, function: Callable[..., None], *arguments: Any) -> None:
        """Call a function in the daemon's loop."""
        self._loop.call_soon_threadsafe(function, *arguments)

    def watched(self) -> bool:
        return bool(self._server._watchers)

    def close(self) -> None:
        self._run(self._server.close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(DEADLINE_S)
        self._loop.close()
