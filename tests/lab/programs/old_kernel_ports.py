"""Runs on Debian's kernel in QEMU: one of three nodes opens 150 connections a second to one server for five minutes.

It prints how many have failed or had the wrong source, and what the node reported each minute and at each change.
"""

import socket
import time
from pathlib import Path

from lab.hosts.detour_nodes import ADDRESSES
from lab.hosts.egress import SERVERS, EgressNodes
from lab.hosts.network import Lab
from lab.hosts.sidecar import CALM, VIP4, start_cluster

PER_S = 150
SECONDS = 300
CONNTRACK_MAX = Path("/proc/sys/net/netfilter/nf_conntrack_max")
KERNEL_OPTIONS = "nf_conntrack.hashsize=16384"
"""The kernel allows eight connections for each bucket, which gives the limit of 131 072 that kube-proxy sets.

The default of so small a machine is less than the connections need.
"""


def count_failures(listener, report):
    failures = 0
    last_outcome = VIP4
    began = time.monotonic()
    for number in range(PER_S * SECONDS):
        time.sleep(max(0, began + number / PER_S - time.monotonic()))
        try:
            with socket.create_connection(listener.getsockname(), 5) as client:
                accepted, peer = listener.accept()
                with accepted:
                    client.close()
                    accepted.recv(1)
            outcome = peer[0]
        except TimeoutError:
            outcome = "timeout"
        failures += outcome != VIP4
        if outcome != last_outcome or (number + 1) % (60 * PER_S) == 0:
            print(f"{time.monotonic() - began:.1f} s: {outcome}, {report()}", flush=True)
        last_outcome = outcome
    return failures


def main():
    with Lab.simple() as lab, EgressNodes(lab) as nodes:
        nodes.sidecars = start_cluster(lab, 1, addresses=list(ADDRESSES), host_ports="Closed", **CALM)
        nodes.grant()
        nodes.wait_reason()
        print("conntrack limit:", CONNTRACK_MAX.read_text(), end="", flush=True)
        listener = nodes.open_socket(lab.client.namespace, SERVERS[0])
        listener.bind((SERVERS[0], 0))
        listener.listen()
        with nodes.resizing("b"):
            failures = nodes.pod("b").call(count_failures, listener, lambda: nodes.reports("b"))
            print("failures:", failures, flush=True)


if __name__ == "__main__":
    main()
