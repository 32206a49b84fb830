"""Measures what a full set of closing connections adds to a sync of kube-proxy in the mode nftables.

kube-proxy 1.34 reads every element of every set on the node in each sync. That limits ``MAX_CLOSING``.
`make bench-detour` writes build/bench/proxy-sync.md.
"""

import contextlib
import re
import statistics
from urllib.request import urlopen

from bench import results
from carp_detour.forward.closed_rules import MAX_CLOSING
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.services import SERVICE, service
from tools.programs import find, version

SIZES = sorted({0, 400, 1000, 2000, 4000, 8000, MAX_CLOSING})
SYNCS = 7
_OPTIONS = [
    "--proxy-mode=nftables",
    "--hostname-override=node",
    "--conntrack-max-per-core=0",
    "--conntrack-tcp-timeout-established=0",
    "--conntrack-tcp-timeout-close-wait=0",
]
_KEYS = {
    "ip": ("ipv4_addr", lambda number: f"10.1.{number >> 8}.{number & 255}"),
    "ip6": ("ipv6_addr", lambda number: f"fd00::{number:x}"),
}


def fill(namespace, family, size):
    """Replace a set that has the keys and the timeouts of the detour's."""
    kind, address = _KEYS[family]
    keys = ", ".join(f"{address(number)} . 40000 . {address(1)} . 80" for number in range(size))
    script = f"""
        add table {family} full
        delete table {family} full
        add table {family} full
        add set {family} full closing {{ type {kind} . inet_service . {kind} . inet_service; timeout 1h; }}
        {f"add element {family} full closing {{ {keys} }}" if size else ""}
    """
    namespace.run("nft", "-f", "-", stdin=script)


def sync_totals(namespace):
    """The seconds and the number of kube-proxy's syncs for IPv4 so far."""
    with contextlib.suppress(OSError, TypeError):
        page = namespace.call(lambda: urlopen("http://127.0.0.1:10249/metrics", timeout=5).read().decode())
        pattern = r'kubeproxy_sync_proxy_rules_duration_seconds_{}{{ip_family="IPv4"}} (\S+)'
        return tuple(float(re.search(pattern.format(part), page)[1]) for part in ("sum", "count"))
    return 0.0, 0.0


def one_sync_s(plane, port):
    seconds, count = sync_totals(plane.namespace)
    plane.api.patch(SERVICE, "web", {"spec": {"ports": [{"port": port}]}}, "default")
    wait_until(lambda: sync_totals(plane.namespace)[1] > count, 60, "kube-proxy has synced", 0.2)
    later_seconds, later_count = sync_totals(plane.namespace)
    return (later_seconds - seconds) / (later_count - count)


def table(document):
    rows = [[size, *(f"{1000 * seconds:.0f}" for seconds in row)] for size, row in document["medians_s"].items()]
    head = [
        f"elements (kube-proxy {document['version']})",
        "a sync with one full set, ms",
        "with one in each family, ms",
    ]
    return results.markdown(head, rows)


def main():
    medians = {}
    with contextlib.closing(ControlPlane()) as plane:
        plane.add_node("node", "10.77.0.1")
        plane.api.create(service(type="ClusterIP"))
        argv = [str(find("kube-proxy")), f"--kubeconfig={plane._local_admin}", *_OPTIONS]
        plane.namespace.start(argv, plane.directory / "kube-proxy.log")
        wait_until(lambda: sync_totals(plane.namespace)[1], 120, "kube-proxy runs", 0.5)
        for size in SIZES:
            medians[size] = []
            fill(plane.namespace, "ip6", 0)
            for family in _KEYS:
                fill(plane.namespace, family, size)
                medians[size].append(statistics.median(one_sync_s(plane, 81 + number) for number in range(SYNCS)))
    document = {"version": version("kube-proxy"), "medians_s": medians}
    results.save("proxy-sync", document, table)
    print(table(document))


if __name__ == "__main__":
    main()
