"""Finds the processes of the containers on a node of a real cluster, and the processor time that they have used."""

import contextlib
import os
import time
from collections import defaultdict
from pathlib import Path

_CONTAINERS = {"carp-sidecar": "sidecar", "carp-agent": "agent", "carp-detour": "detour", "metallb-speaker": "speaker"}
"""By the name of their program."""
_CONTROLLERS = {"carp-operator": "operator", "metallb-controller": "controller"}
_KERNEL_THREAD = 0x200000
"""PF_KTHREAD."""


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


def kernel_s():
    """Return the processor time of this machine that belongs to no program, from an arbitrary start.

    A process is charged for its system calls and for the packets that they pass on. This is the rest: the kernel's own
    threads, and the timers and interrupts that wake an idle processor.
    """
    ticks = os.sysconf("SC_CLK_TCK")
    in_programs = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            fields = path.read_text().rpartition(")")[2].split()
            if not int(fields[6]) & _KERNEL_THREAD:
                in_programs += sum(map(int, fields[11:15]))  # With its children that have ended.
    idle, iowait = map(int, Path("/proc/stat").read_text().split()[4:6])
    return os.cpu_count() * time.monotonic() - (idle + iowait + in_programs) / ticks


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
