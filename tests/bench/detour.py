"""Measures the detour on one node of a large cluster, with a real API server: ``make bench-detour``.

The other nodes are addresses of one host, and die when it drops their packets.
"""

import argparse
import compileall
import contextlib
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address
from itertools import pairwise
from pathlib import Path
from statistics import median

from bench.contenders import WIDE
from bench.hosts import missed, recorded, show
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid.translation_rules import TABLE
from carp_detour.forward import ring_rules
from carp_detour.forward.ring import Ring
from carp_detour.kernel.uplink import Uplink
from carp_operator.api.crds import CRDS
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, publish, service
from lab.hosts.namespace import become_root, wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import ENVIRONMENT, KEY, MALLOC, SOURCES
from lab.kube.cluster import Cluster
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import CARP_NODE
from lab.kube.sealing import seal_keys

INTERVAL_MS = 100
DEATHS = 3
DETOUR = """
import os, time
from carp_common.runtime.inbox import Inbox
from carp_detour.__main__ import main

def put(*news, put=Inbox.put):
    os.write(1, b"decision %f\\n" % time.monotonic())
    put(*news)

Inbox.put = put
main()
"""
"""The program, which also prints when its prober hands a decision to its loop."""
GRAVE = (
    "table ip grave { set dead { type ipv4_addr; }; "
    "chain drops { type filter hook input priority 0; ip daddr @dead drop; }; }"
)


def node_address(number):
    return str(ip_address("10.88.1.0") + number)


def join_ring():
    """Give node 0 the rules of a detour, so that our node finds a neighbor as in a real cluster."""
    own, address = (ip_address(text).packed for text in (node_address(0), "10.88.128.0"))
    with contextlib.closing(Netfilter()) as netfilter:
        netfilter.commit(ring_rules.build(Ring(own, frozenset([address])), Uplink()))


def processor_s(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def own_mb(pid):
    """Without Python's program files, which the sidecar has in memory anyway."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0]) / 1024


class Bench:
    def __init__(self, plane, lab, options):
        self.plane, self.api, self.lab, self.options = plane, plane.api, lab, options
        wide = lab.segment("wide")
        lab.plug_in(lab["a"], wide, WIDE, "10.88.0.1/16")
        lab.plug_in(lab.client, wide, WIDE, *(f"{node_address(number)}/16" for number in range(options.nodes)))
        lab.client.namespace.run("nft", GRAVE)
        lab.client.namespace.call(join_ring)
        lab["a"].namespace.run("nft", "add table ip kube-proxy")
        self.member = Cluster(plane, lab, ("a",), operator=False)["a"]
        self.folder, self.log = self.member.sidecar.agent_folder, lab.directory / "detour.log"
        self.start_group()
        self.fill()
        self.plain_agent_mb = own_mb(self.member.agent_pid)
        self.member.kill_agent()
        self.member.start_agent(
            "--detour-folder", "/var/lib/kubecarp/agent", *["--detour-cluster-ips"] * options.cluster_ips
        )
        self.detour = lab["a"].namespace.start(
            [sys.executable, "-c", DETOUR, "run", "--folder", str(self.folder)], self.log, ENVIRONMENT
        )
        self.api.wait(CARP_NODE, "a", lambda node: node["status"]["detour"]["active"], "has a detour", timeout_s=60)
        self.api.wait(CARP_NODE, "a", lambda node: node["status"]["detour"]["neighbors"], "has a neighbor")
        time.sleep(2)

    def start_group(self):
        body = {
            "apiVersion": "kubecarp.io/v1alpha1",
            "kind": "CarpNode",
            "metadata": {"name": "a"},
            "spec": {"groups": []},
        }
        self.api.apply(body)
        status = self.api.wait(CARP_NODE, "a", lambda node: node["status"]["agent"]["publicKey"], "has a key pair")[
            "status"
        ]
        entry = {
            "name": "web",
            "version": "v1",
            "vhid": 1,
            "addresses": ["10.88.0.100"],
            "advertisementInterval": f"{INTERVAL_MS}ms",
        }
        entry["authentication"] = {"mode": "Strict", "owner": "web", "sign": "key-1"}
        self.api.apply(
            body
            | {
                "spec": {
                    "groups": [entry],
                    "keys": seal_keys("a", {("web", "key-1"): KEY}, status["agent"]["publicKey"]),
                }
            }
        )

    def pods_of(self, number):
        """Node 0 has a pod of every Service, and the others share the rest."""
        first, others = number * self.options.pods, self.options.nodes - 1
        for pod in range(first, first + self.options.pods):
            yield endpoint(str(ip_address("10.128.0.1") + pod), f"node-{0 if pod == first else 1 + pod % others}")

    def fill(self):
        def create(numbers):
            with contextlib.closing(self.plane._client(self.plane._admin_files)) as api:
                for number in numbers:
                    publish(api, service(f"web-{number}", str(ip_address("10.88.128.0") + number)))
                    api.create(endpoint_slice(f"web-{number}", *self.pods_of(number)))

        for number in range(self.options.nodes):
            self.plane.add_node(f"node-{number}", node_address(number))
        with ThreadPoolExecutor() as threads:
            list(threads.map(create, (range(start, self.options.services, 4) for start in range(4))))

    def idle(self):
        before_s = processor_s(self.detour.pid)
        time.sleep(5)
        show(
            "all hosts live: the detour's share of a core", (processor_s(self.detour.pid) - before_s) / 5 * 100, "%", 2
        )

    def pods_start(self):
        versions = {self.api.get(CARP_NODE, "a")["metadata"]["resourceVersion"]}
        pids = self.detour.pid, self.member.agent_pid
        before_s = sum(map(processor_s, pids))
        for number in range(4):
            self.api.create(endpoint_slice("web-0", endpoint(f"10.127.0.{number}", "node-2"), port=9000 + number))
            time.sleep(0.7)
            versions.add(self.api.get(CARP_NODE, "a")["metadata"]["resourceVersion"])
        assert "10.127.0.0" in (self.folder / "view.json").read_text()
        show(
            "a pod starts: processor time of agent and detour",
            (sum(map(processor_s, pids)) - before_s) / 4 * 1000,
            "ms",
        )
        show("a pod starts: changes of the CarpNode", len(versions) - 1, limit=0)

    def death_ms(self, number):
        """From the decision until the kernel shows the table."""
        element = "element ip grave dead { " + node_address(number) + " }"
        earlier = len(self.log.read_text())
        self.lab.client.namespace.run("nft", f"add {element}")
        loaded = self.lab["a"].namespace.call(wait_for_table, True)
        decision = float(self.log.read_text()[earlier:].partition("decision ")[2].split()[0])
        self.lab.client.namespace.run("nft", f"delete {element}")
        self.lab["a"].namespace.call(wait_for_table, False)
        return (loaded - decision) * 1000

    def deaths(self):
        with recorded(self.lab.client) as frames:
            for what, number in (("a node dies", 1), ("a node with a pod of every Service dies", 0)):
                show(
                    f"{what}: decision to rules, median",
                    median(self.death_ms(number) for _ in range(DEATHS)),
                    "ms",
                    100,
                )
        adverts = [when for when, frame in frames if frame[12:14] == b"\x08\x00" and frame[23] == 112]
        longest_s = max(later - earlier for earlier, later in pairwise(adverts))
        show("meanwhile: delay of the latest advert", longest_s * 1000 - INTERVAL_MS, "ms", INTERVAL_MS / 4)

    def memory(self, when):
        detour_mb, agent_mb = own_mb(self.detour.pid), own_mb(self.member.agent_pid) - self.plain_agent_mb
        total_mb = detour_mb + agent_mb + (self.folder / "view.json").stat().st_size / 2**20
        show(f"{when}: detour {detour_mb:.1f} + growth of the agent {agent_mb:.1f} + view", total_mb, "MB", 15)


def wait_for_table(wanted):
    def exists():
        try:
            return bool(netfilter.ask(nft.message(1, nft.ACK, TABLE.family, nft.text(1, TABLE.name))))
        except FileNotFoundError:
            return False

    with contextlib.closing(Netfilter()) as netfilter:
        wait_until(lambda: exists() == wanted, 70, "the rules follow the decision", every_s=0.002)
    return time.monotonic()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--pods", type=int, default=10, help="of each Service")
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--cluster-ips", action="store_true")
    options = parser.parse_args()
    become_root()
    # As in the image. A process that has compiled its modules keeps some of that memory.
    compileall.compile_dir(SOURCES, quiet=1)
    os.environ |= MALLOC  # for the agent, as in the image
    with contextlib.closing(ControlPlane(CRDS)) as plane, Lab.simple(1) as lab, plane.plugged_into(lab):
        bench = Bench(plane, lab, options)
        bench.idle()
        bench.pods_start()
        bench.memory("memory")
        bench.deaths()
        bench.memory("memory afterwards")
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
