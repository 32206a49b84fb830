"""Measures how long one of 100 nodes takes to update its tables of slots (hash buckets) in a real kernel.

A network has room for 255 Services with the policy Local, and each has its own table. Services with the policy Cluster
share one.
"""

import random
import statistics
import time
from ipaddress import ip_address

from bench.hosts import show
from carp_common.documents.detour_view import Endpoint, Frontend, Host, Spread, View, packed
from carp_common.family import Family
from carp_detour.forward.spreader import Spreader
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, ProbeResults
from lab.hosts.namespace import become_root
from lab.hosts.network import Lab

HOSTS = tuple(Host(f"node-{number}", (f"10.77.0.{number}",)) for number in range(1, 101))
NAMES = tuple(sorted(host.name for host in HOSTS))
ANSWERING = frozenset(host.addresses[0] for host in HOSTS[1:])
ALIVE = HostSnapshot(dict.fromkeys(NAMES, HostStatus(HostState.ALIVE)), probes=ProbeResults(ANSWERING, ANSWERING))


def view_of(services, *, policy_local):
    """Each Service has 10 pods on nodes of its own."""
    chance = random.Random(1)
    addresses = tuple(str(ip_address("10.88.0.1") + number) for number in range(services))
    pods = [tuple(Endpoint(bytes(4), 80, name) for name in chance.sample(NAMES, 10)) for _ in addresses]
    frontends = (
        Frontend("web", packed(at), 6, 80, own, policy_local=policy_local)
        for at, own in zip(addresses, pods, strict=True)
    )
    return View("node-1", HOSTS, tuple(frontends), addresses, spread=(Spread(addresses, NAMES),))


def measure(title, view):
    def update_ms(statuses):
        began = time.monotonic()
        spreader.update(view, statuses)
        return 1000 * (time.monotonic() - began)

    spreader = Spreader()
    show(f"{title}: switch on", update_ms(ALIVE), "ms")
    show(f"{title}: a change of the view that moves no slot", update_ms(ALIVE), "ms")
    silent = [dict.fromkeys(NAMES[1:last], HostStatus(HostState.SILENT)) for last in range(2, 7)]
    deaths = [update_ms(ALIVE._replace(hosts=ALIVE.hosts | hosts)) for hosts in silent]
    show(f"{title}: a node dies, median of five", statistics.median(deaths), "ms")
    netfilter, table = spreader._netfilter, spreader._tables[Family.IPV4]._table
    assert netfilter.finds(table.find()), "the kernel has refused the rules"
    spreader.close(None)


def main():
    become_root()
    with Lab.simple(1) as lab:
        lab["a"].namespace.call(measure, "255 Services with the policy Local", view_of(255, policy_local=True))
        lab["a"].namespace.call(measure, "1000 Services with the policy Cluster", view_of(1000, policy_local=False))


if __name__ == "__main__":
    main()
