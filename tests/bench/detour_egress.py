"""Measures the detour of one node while 100 Services with 1000 pods on 100 nodes have egress.

The other nodes are addresses of one host, which is also the master and has the real rules.
"""

import contextlib
import sys
import time

from bench.contenders import WIDE
from bench.detour import node_address, processor_s
from bench.hosts import missed, show
from carp_common.documents.detour_view import Endpoint, Frontend, Host, View, packed
from carp_common.documents.egress import Block, Egress
from carp_common.family import Family
from carp_common.kernel.ip_rules import Copier
from carp_common.kernel.netfilter import Netfilter
from carp_detour.egress import rules
from carp_detour.egress.plan import plan_egress
from carp_operator.egress.blocks import LAYOUT
from lab.hosts.detour import Detour
from lab.hosts.namespace import become_root
from lab.hosts.network import Lab

NODES = SERVICES = 100
PODS = 10
SECONDS = 20
ADDRESSES = tuple(f"10.88.128.{number}" for number in range(SERVICES))


def view(*, has_all=False, generation=0):
    """The view of node 0. It has 10 pods, or with ``has_all`` one of every Service."""
    entries, frontends = [], []
    for number, address in enumerate(ADDRESSES):
        nodes = [f"node-{(number * PODS + pod) % NODES}" for pod in range(PODS)]
        if has_all:
            nodes[0] = "node-0"
        first = generation if number == 0 else 0
        pods = {node: f"10.128.{number}.{first + index}" for index, node in enumerate(nodes)}
        blocks = tuple(Block(node, *ports) for node, ports in zip(nodes, LAYOUT, strict=False))
        own = (pods["node-0"],) if "node-0" in pods else ()
        entries.append(Egress(f"default/web-{number}", address, blocks, own, tuple(nodes), ("0.0.0.0/0",), (80,)))
        endpoints = tuple(Endpoint(packed(pod), 80, node) for node, pod in pods.items())
        frontends.append(Frontend(f"default/web-{number}", packed(address), 6, 80, endpoints))
    hosts = tuple(Host(f"node-{number}", (node_address(number),)) for number in range(NODES))
    inside = tuple(text for number in range(NODES) for text in (node_address(number), f"10.128.{number}.0/24"))
    return View("node-0", hosts, tuple(frontends), ADDRESSES, egress=tuple(entries), inside=inside)


def load_rules_of_master(shown):
    plan = plan_egress(shown._replace(node="node-1"), Family.IPV4)
    with contextlib.closing(Netfilter()) as netfilter:
        netfilter.commit(rules.build(Family.IPV4, plan, rules.Local([], Copier.DUP, False)))


def measure(detour, what, views=()):
    began, before_s = time.monotonic(), processor_s(detour.process.pid)
    for second in range(SECONDS):
        if views:
            detour.show(views[second % len(views)])
        time.sleep(1)
    share = (processor_s(detour.process.pid) - before_s) / (time.monotonic() - began)
    # The goal is for a steady cluster. Each change rewrites the whole table, and this shows its price.
    show(f"{what}: share of a core", 100 * share, "%", None if views else 5)


def main():
    become_root()
    with Lab.simple(1) as lab:
        wide = lab.segment("wide")
        lab.plug_in(lab["a"], wide, WIDE, f"{node_address(0)}/16")
        others = [*map(node_address, range(1, NODES)), *ADDRESSES]
        lab.plug_in(lab.client, wide, WIDE, *(f"{address}/16" for address in others))
        lab["a"].namespace.run("nft", "add table ip kube-proxy")
        detour = Detour(lab, lab["a"])
        detour.show(view()._replace(egress=()))
        detour.wait_active()
        measure(detour, "without egress")
        for has_all, count in ((False, PODS), (True, SERVICES)):
            shown = view(has_all=has_all)
            lab.client.namespace.call(load_rules_of_master, shown)
            detour.show(shown)
            detour.wait(lambda status, count=count: str(status).count("'Translated'") == count, "all are translated")
            measure(detour, f"egress, {count} pods on the node")
            if not has_all:
                measure(detour, "and one of them is replaced each second", [view(generation=20), shown])
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
