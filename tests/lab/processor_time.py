"""Gives the sidecars of a real cluster the processor time that they would have on machines of their own.

All nodes and the control plane share the processors of one machine. While pods start, a sidecar there waits for a
processor for hundreds of milliseconds, but a handover is free of loss only if its members react within 40 ms.
"""

import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_SEARCH_S = 0.5


@contextlib.contextmanager
def sidecars_first(cluster):
    """During the body, all sidecars run before other programs, also those that start in it."""
    ended = threading.Event()

    def keep_promoting():
        while not ended.wait(_SEARCH_S):
            for node in cluster.nodes.values():
                for pid in node.host.namespace.processes():
                    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                        _promote_if_sidecar(Path("/proc", str(pid)))

    with ThreadPoolExecutor(1) as pool:
        promoting = pool.submit(keep_promoting)
        try:
            yield
        finally:
            ended.set()
    promoting.result()


def _promote_if_sidecar(process):
    if b"carp-sidecar\0run" in (process / "cmdline").read_bytes():
        for thread in (process / "task").iterdir():
            os.sched_setscheduler(int(thread.name), os.SCHED_RR, os.sched_param(1))
