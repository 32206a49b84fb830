"""Measures for how long a busy machine keeps the programs of a round from running."""

import contextlib
import time
from pathlib import Path

from lab.traffic.connections import Repeating


class Stalls(Repeating):
    """Appends the start and the length of each stall to ``stalls``, until the ``with`` block ends.

    The kernel counts how long each process waits for a processor. It does not see a pause of the whole virtual machine,
    but this thread is late then. ``pids`` returns the processes to watch.
    """

    _every_s = 0.1

    def __init__(self, stalls, pids):
        self._stalls = stalls
        self._pids = pids
        self._waited_s = {}
        self._sampled_s = time.monotonic()

    def _step(self):
        now = time.monotonic()
        elapsed_s = now - self._sampled_s
        stall_s = elapsed_s - self._every_s
        for pid in self._pids():
            with contextlib.suppress(OSError):
                waited_s = int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9
                stall_s = max(stall_s, waited_s - self._waited_s.get(pid, waited_s))
                self._waited_s[pid] = waited_s
        if stall_s > 0:
            self._stalls.append((now - stall_s, stall_s))
        self._sampled_s = now

    def _close(self):
        """There is nothing to release."""
