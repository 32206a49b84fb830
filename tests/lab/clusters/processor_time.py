"""Finds the processes of the containers on a node of a real cluster, and the processor time that they have used."""

import contextlib
from collections import defaultdict
from pathlib import Path

_CONTAINERS = {"carp-sidecar": "sidecar", "carp-agent": "agent", "carp-detour": "detour", "metallb-speaker": "speaker"}
"""By the name of their program."""
_CONTROLLERS = {"carp-operator": "operator", "metallb-controller": "controller"}


def containers_of(node):
    """Return the processes of the pod that keeps the addresses, by container."""
    return _by_program(node.host.namespace.processes(), _CONTAINERS)


def programs_of(cluster):
    """Return the processes of the load balancer in the whole cluster, by program.

    A pod with a network of its own is not in the namespace of its node, so this searches the descendants too.
    """
    parents = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            parents[int(path.parent.name)] = int(path.read_text().rpartition(")")[2].split()[1])
    pids = {pid for node in cluster.nodes.values() for pid in node.host.namespace.processes()}
    while children := {pid for pid, parent in parents.items() if parent in pids} - pids:
        pids |= children
    return _by_program(pids, _CONTAINERS | _CONTROLLERS)


def _by_program(pids, programs):
    found = defaultdict(list)
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            if names := programs.keys() & {Path(word).name for word in words[:2]}:
                found[programs[names.pop()]].append(pid)
    return dict(found)


def used_s(pids):
    """Return the processor time of all threads of these processes."""
    used_ns = 0
    for path in (path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has just ended.
            used_ns += int(path.read_text().split()[0])
    return used_ns / 1e9


def wake_ups(pids):
    """Return how often the threads of these processes have gone to sleep."""
    count = 0
    for path in (path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/status")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has just ended.
            count += int(path.read_text().partition("\nvoluntary_ctxt_switches:")[2].split()[0])
    return count


def memory_mb(pids):
    """Return the anonymous memory of these processes. Mapped files do not count, because the nodes share them."""
    rows = (row.split() for pid in pids for row in Path(f"/proc/{pid}/status").read_text().splitlines())
    return sum(int(row[1]) for row in rows if row[0] == "RssAnon:") / 1024
