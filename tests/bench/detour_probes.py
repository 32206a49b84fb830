"""Measures what probing costs a node, and how soon the node reports a dead host.

One namespace answers for all other nodes.

The kernel answers a ping while it sends it, so the processor time includes the answers that a real node gives to the
others.
"""

import argparse
import random
import re
import statistics
import time
from pathlib import Path

from carp_common.documents.detour_view import Host, View
from carp_common.runtime.times import read_time
from lab.hosts.detour import Detour
from lab.hosts.namespace import become_root
from lab.hosts.network import Lab


def processor_s(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def detection_ms(lab, detour, address):
    """The time includes the start of the program that removes the address."""
    time.sleep(random.random())
    died = time.time()
    lab["b"].namespace.ip(f"address del {address}/32 dev eth0")
    detour.wait(lambda _: address in detour.avoided(), "the detection")
    return next(
        1000 * (read_time(host["since"]) - died) for host in detour.status()["avoidedHosts"] if host["name"] == address
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=100, choices=range(3, 181), metavar="3..180")
    parser.add_argument("--seconds", type=float, default=20)
    arguments = parser.parse_args()
    become_root()
    addresses = [f"10.77.0.{10 + number}" for number in range(1, arguments.nodes)]
    with Lab.simple(2) as lab:
        lab["a"].namespace.run("nft", "add table ip kube-proxy")
        lab["b"].namespace.ip(*(f"address add {address}/32 dev eth0" for address in addresses))
        detour = Detour(lab, lab["a"])
        detour.show(View("a", tuple(Host(address, (address,)) for address in addresses), addresses=("10.77.0.250",)))
        detour.wait_active()
        before_s = processor_s(detour.process.pid)
        time.sleep(arguments.seconds)
        print(f"processor: {(processor_s(detour.process.pid) - before_s) / arguments.seconds:.2%} of a core")
        memory = re.findall(r"(VmRSS|RssAnon):\s+(\d+)", Path(f"/proc/{detour.process.pid}/status").read_text())
        print("memory:", ", ".join(f"{name} {int(size) / 1024:.1f} MB" for name, size in memory))
        times = [detection_ms(lab, detour, address) for address in addresses[: min(10, len(addresses) // 2)]]
        print(f"{len(times)} detections: median {statistics.median(times):.0f} ms, longest {max(times):.0f} ms")


if __name__ == "__main__":
    main()
