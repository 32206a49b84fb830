"""A thousand Services at once: when the last address answers, and what is written and computed afterwards."""

import os
import socket
import struct
import time
from collections import defaultdict
from collections.abc import Container
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from lab.clusters.real_cluster import NAMESPACE, RealCluster
from lab.hosts.namespace import LabError
from lab.hosts.network import Host
from lab.kube.groups import GROUP
from lab.kube.services import POOL, SERVICE, carp_pool, service

FIRST = IPv4Address("10.78.0.1")
ROUTE = "10.78.0.0/22"
"""The nodes' own subnet has no thousand addresses, so these are in another one on the same switch."""
LIMIT_S = 300.0
REST_LIMIT_S = 900.0
"""The operator needs some minutes to write an Event for each Service."""
QUIET_S = 40.0
"""Nothing is written for so long: the cluster rests. The best node takes a new group over after 30 s."""
ROUND_S = 0.2
"""Each address that is still silent is asked once in a round."""
PROGRAMS = ("carp-operator", "carp-agent", "carp-detour", "carp-sidecar", "carp-guardian")
KINDS = {
    SERVICE: "",
    GROUP: "",
    POOL: "",
    "kubecarp.io/v1alpha1/CarpNode": "",
    "v1/Secret": NAMESPACE,
    "events.k8s.io/v1/Event": "",
}
_ARP = 0x0806


def measure_services(cluster: RealCluster, count: int, idle_s: float) -> dict[str, Any]:
    """Create them, wait until every address answers ARP, and then watch the cluster do nothing."""
    addresses = [str(FIRST + number) for number in range(count)]
    cluster.client.namespace.ip(f"route add {ROUTE} dev {cluster.client.port().interface}")
    cluster.apply(carp_pool("many", f"{addresses[0]}-{addresses[-1]}", group={"interface": {"name": "eth0"}}))
    before, started = processor_s(), time.monotonic()
    for number in range(count):
        cluster.api.create(service(f"web-{number}"))
    created_s = time.monotonic() - started
    _wait_all_answer(cluster.client, addresses)
    answered_s = time.monotonic() - started
    _wait_rest(cluster)
    busy = processor_s()
    versions = _versions(cluster)
    time.sleep(idle_s)
    changed = sorted(name for name, version in _versions(cluster).items() if versions.get(name) != version)
    idle = processor_s()
    return {
        "services": count,
        "created_s": round(created_s, 1),
        "answered_s": round(answered_s, 1),
        "groups": len(cluster.api.list(GROUP)),
        "idle_s": idle_s,
        "written_while_idle": changed,
        "busy_processor_s": {name: round(busy[name] - before[name], 1) for name in PROGRAMS},
        "idle_processor_percent": {name: round(100 * (idle[name] - busy[name]) / idle_s, 2) for name in PROGRAMS},
        "largest_mb": {name: max(_memory_mb(pid) for pid in pids) for name, pids in _processes().items()},
    }


def _wait_all_answer(client: Host, addresses: list[str]) -> None:
    """Until each was answered by ARP once."""
    port = client.port()
    silent = {socket.inet_aton(address) for address in addresses}
    deadline = time.monotonic() + LIMIT_S
    with client.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ARP)) as packets:
        packets.bind((port.interface, _ARP))
        mac, own = packets.getsockname()[4], socket.inet_aton(client.address())
        while silent:
            if time.monotonic() > deadline:
                raise LabError(f"{len(silent)} of {len(addresses)} addresses do not answer after {LIMIT_S:g} s")
            for address in silent:
                packets.send(
                    b"\xff" * 6
                    + mac
                    + struct.pack("!HHHBBH6s4s6s4s", _ARP, 1, 0x0800, 6, 4, 1, mac, own, bytes(6), address)
                )
            due = time.monotonic() + ROUND_S
            while (left := due - time.monotonic()) > 0:
                packets.settimeout(left)
                try:
                    silent.discard(packets.recv(64)[28:32])
                except TimeoutError:
                    break


def _versions(cluster: RealCluster) -> dict[str, str]:
    """The resourceVersion of every object that kubecarp writes; its Leases are left out."""
    found = {}
    for kind, namespace in KINDS.items():
        for body in cluster.api.list(kind, namespace):
            if kind.endswith("Event") and "kubecarp" not in body.get("reportingController", ""):
                continue
            metadata = body["metadata"]
            found[f"{kind} {metadata.get('namespace', '')}/{metadata['name']}"] = metadata["resourceVersion"]
    return found


def _wait_rest(cluster: RealCluster) -> None:
    """Until nothing was written for ``QUIET_S``."""
    deadline, before = time.monotonic() + REST_LIMIT_S, _versions(cluster)
    while time.monotonic() < deadline:
        time.sleep(QUIET_S)
        if (now := _versions(cluster)) == before:
            return
        before = now
    raise LabError(f"kubecarp still writes after {REST_LIMIT_S:g} s")


def _processes() -> dict[str, list[int]]:
    """The processes of kubecarp on all nodes, by name."""
    found: defaultdict[str, list[int]] = defaultdict(list)
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            name = (folder / "comm").read_text().strip()
        except OSError:  # it has ended
            continue
        if name in PROGRAMS:
            found[name].append(int(folder.name))
    return found


def processor_s(among: Container[int] | None = None) -> dict[str, float]:
    """The processor time so far, summed over the processes of each name. ``among`` limits the processes."""
    tick = os.sysconf("SC_CLK_TCK")

    def used_s(pid: int) -> float:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / tick

    found = _processes()
    return {name: sum(used_s(pid) for pid in found.get(name, ()) if among is None or pid in among) for name in PROGRAMS}


def _memory_mb(pid: int) -> int:
    """Resident, in whole megabytes."""
    line = next(line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("VmRSS"))
    return round(int(line.split()[1]) / 1024)
