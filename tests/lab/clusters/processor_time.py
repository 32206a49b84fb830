"""Finds the processes of the containers on a node of a real cluster, and the processor time that they have used."""

import contextlib
from collections import defaultdict
from pathlib import Path

_CONTAINERS = {"carp-sidecar": "sidecar", "carp-agent": "agent", "carp-detour": "detour", "metallb-speaker": "speaker"}
"""By the name of their program."""


def containers_of(node):
    """Return the processes of the pod that keeps the addresses, by container."""
    found = defaultdict(list)
    for pid in node.host.namespace.processes():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            if names := _CONTAINERS.keys() & {Path(word).name for word in words[:2]}:
                found[_CONTAINERS[names.pop()]].append(pid)
    return dict(found)


def used_s(pids):
    """Return the processor time of all threads of these processes."""
    used_ns = 0
    for path in (path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has just ended.
            used_ns += int(path.read_text().split()[0])
    return used_ns / 1e9


def memory_mb(pids):
    """Return the anonymous memory of these processes. Mapped files do not count, because the nodes share them."""
    rows = (row.split() for pid in pids for row in Path(f"/proc/{pid}/status").read_text().splitlines())
    return sum(int(row[1]) for row in rows if row[0] == "RssAnon:") / 1024
