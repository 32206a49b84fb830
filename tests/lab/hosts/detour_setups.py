"""A Service on two to five nodes, in the networks of the manual, with or without the detour.

The test plays the election.

Each node has one pod, which all nodes can reach. Node a is master at first.
"""

import contextlib
import time
from typing import NamedTuple

from carp_common.documents.detour_view import Endpoint, Frontend, Host, Spread, View, packed
from lab.hosts.detour import SOURCES, Detour, leads_to
from lab.hosts.detour_nodes import Nodes
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4

POLICIES = "Local", "Cluster", "spread"
NETWORKS = (
    "plain",
    "second NIC",
    "strict second NIC",
    "source filter",
    "filter for clients",
    "firewall",
    "outgoing firewall",
)
KEEPING = "plain", "second NIC", "firewall"
"""The networks in which a handover keeps connections."""
TWO_NICS = "second NIC", "strict second NIC", "filter for clients"

_PROXY = """add table ip kube-proxy
flush table ip kube-proxy
table ip kube-proxy {{
    chain services {{ type nat hook prerouting priority dstnat;
        ip daddr {address} meta l4proto {{ tcp, udp }} th dport 80 dnat to {pods}; }}
    chain leaving {{ type nat hook postrouting priority srcnat; {masquerade} }}
    chain forwarded {{ type filter hook forward priority 0; ct state invalid drop; }}
}}"""
_FIREWALL = """table inet firewall {{
    chain usual {{
        ct state established,related accept; ct state invalid drop
        ct status dnat accept; icmp type echo-request accept
    }}
    chain input {{ type filter hook input priority 0; policy drop; jump usual; }}
    chain forward {{ type filter hook forward priority 0; policy drop; jump usual; ip daddr 10.244.0.0/16 accept; }}
    chain output {{ type filter hook output priority 0; policy {outgoing}; jump usual; }}
}}"""


class Setup(NamedTuple):
    nodes: int = 3
    policy: str = "Local"
    """One of ``POLICIES``, "spread Cluster" or "spread TCP"."""
    network: str = "plain"


@contextlib.contextmanager
def running(setup, *, detour=True, flags=(), sources=SOURCES):
    with Lab.simple(setup.nodes) as lab, Service(lab, setup, detour, flags, sources) as service:
        service.give_address("a")
        service.wait_ready()
        yield service


class Service(Nodes):
    """``pods``: the nodes whose pods Kubernetes lists. ``members``: those that may have slots."""

    def __init__(self, lab, setup, has_detour, flags, sources):
        self.setup, self.has_detour, self.flags, self.sources, self.master = setup, has_detour, flags, sources, None
        self.pods = self.members = names = "abcde"[: setup.nodes]
        self._pod_numbers = dict.fromkeys(names, 2)
        self.nic = "eth1" if setup.network in TWO_NICS else "eth0"
        if self.nic == "eth1":
            inner = lab.segment("inner")
            for name in names:
                lab.plug_in(lab[name], inner, "eth1", f"10.78.0.{lab[name].number}/24")
        if "filter" in setup.network:  # The pods stand for the tunnel of a CNI plugin.
            allowed = {lab[name].port().device: f"{lab[name].address()}, {VIP4}, 10.244.0.0/16" for name in names}
            rules = "".join(
                f'iifname "{device}" ip saddr != {{ {sources} }} drop;' for device, sources in allowed.items()
            )
            lab.switch.run(
                "nft", f"table bridge guard {{ chain ports {{ type filter hook prerouting priority 0; {rules} }}; }}"
            )
        super().__init__(lab, names)

    def internal_ip(self, name):
        return self.lab[name].address(4, self.nic)

    def pod_address(self, name):
        return f"10.244.{self.lab[name].number}.{self._pod_numbers[name]}"

    def _add_pod(self, host):
        node, pod, gateway = host.namespace, self.lab.host(f"pod-{host.name}").namespace, f"10.244.{host.number}.1"
        node.ip(
            f"link add pod type veth peer name eth0 netns {pod.pid}",
            "link set pod up",
            f"addr add {gateway}/24 dev pod",
        )
        pod.ip(
            "link set eth0 up",
            f"addr add {self.pod_address(host.name)}/24 dev eth0",
            f"route add default via {gateway}",
        )
        node.ip(
            *(
                f"route add {self.pod_address(name)} via {self.internal_ip(name)}"
                for name in self.names
                if name != host.name
            )
        )
        for setting, value in (("ip_forward", 1), ("conf.all.arp_ignore", 1), ("conf.all.arp_announce", 2)):
            node.sysctl(f"net.ipv4.{setting}", value)
        node.sysctl("net.ipv4.conf.all.rp_filter", 1 if "strict" in self.setup.network else 2)
        self.write_proxy_rules(host.name)
        if "firewall" in self.setup.network:
            node.run(
                "nft",
                "-f",
                "-",
                stdin=_FIREWALL.format(outgoing="drop" if "outgoing" in self.setup.network else "accept"),
            )
        self._listen(pod, host.name)

    def write_proxy_rules(self, name):
        """Let the kube-proxy of a node follow ``pods``."""
        pods, masquerade = self.pod_address(name), ""
        if "Cluster" in self.setup.policy:
            choices = ", ".join(f"{place} : {self.pod_address(other)}" for place, other in enumerate(self.pods))
            pods = f"numgen inc mod {len(self.pods)} map {{ {choices} }}"
            masquerade = "ct status dnat masquerade fully-random;"
        self.lab[name].namespace.run(
            "nft", "-f", "-", stdin=_PROXY.format(address=VIP4, pods=pods, masquerade=masquerade)
        )

    def renumber_pod(self, name):
        """Give the pod of a node the address of a successor. It keeps the former one too."""
        self._pod_numbers[name] += 1
        self.lab[f"pod-{name}"].namespace.ip(f"addr add {self.pod_address(name)}/24 dev eth0")
        for other in self.names.replace(name, ""):
            self.lab[other].namespace.ip(f"route add {self.pod_address(name)} via {self.internal_ip(name)}")

    def start(self, name):
        if self.has_detour:
            self.detours[name] = Detour(self.lab, self.lab[name], flags=self.flags, sources=self.sources)
            self.show(name)

    def show(self, name):
        hosts = tuple(Host(other, (self.internal_ip(other),)) for other in self.names)
        pods = tuple(Endpoint(packed(self.pod_address(other)), 80, other) for other in self.pods)
        is_local = "Cluster" not in self.setup.policy
        frontends = tuple(
            Frontend("default/web", packed(VIP4), protocol, 80, pods, policy_local=is_local) for protocol in (6, 17)
        )
        spread = (Spread((VIP4,), tuple(self.members)),) if "spread" in self.setup.policy else ()
        if "TCP" in self.setup.policy:
            spread = (spread[0]._replace(tcp_only=(VIP4,)),)
        self.detours[name].show(View(name, hosts, frontends, (VIP4,), spread=spread, **self.view))

    def show_all(self):
        for name in self.names:
            self.show(name)

    def give_address(self, name, *, take_back=True):
        """As a sidecar does. A master that is cut off keeps the address, unless it is told to ``take_back``."""
        former, self.master = self.master, name
        self.lab[name].namespace.ip(f"addr replace {VIP4}/32 dev eth0")
        for host in (self.lab.client, *(self.lab[other] for other in self.names)):
            host.namespace.ip(f"neigh replace {VIP4} lladdr {self.lab[name].port().mac} dev eth0")
        if former and take_back:
            self.lab[former].namespace.ip(f"addr del {VIP4}/32 dev eth0")

    def wait_ready(self):
        """Until each node has tried the way to the master, and the master those to the owners of slots."""
        if not self.has_detour:
            return
        for name in self.names:
            self.detours[name].wait(
                lambda status: status.get("neighbors") and not status.get("avoidedHosts"), "the others answer"
            )
        claimants = self.names if "spread" in self.setup.policy else self.master
        pairs = [(name, claimant) for name in self.names for claimant in claimants if claimant != name]
        if self.setup.network not in KEEPING:
            for name, claimant in pairs:
                self.detours[name].wait(
                    lambda status: "are reset" in str(status.get("handoverWarnings")), f"{name} warns of {claimant}"
                )
            return
        by_address = {self.internal_ip(name): name for name in self.names}

        def rules_of(address):
            return self.rules(by_address[address]) if address in by_address else ""

        for name, claimant in pairs:
            ends = self.internal_ip(name), self.internal_ip(claimant)
            wait_until(lambda ends=ends: leads_to(*ends, rules_of), 40, f"{name} leads to {claimant}", 0.1)
        if "spread" in self.setup.policy:
            self.detours[self.master].wait(
                lambda status: self._serving(status) == set(self.names), "all nodes have slots"
            )

    @staticmethod
    def _serving(status):
        return {node["name"] for share in status.get("spread", ()) for node in share["nodes"] if node["slots"]}

    def stall(self, name, seconds):
        """The packets for a node are only late, as when a virtual machine pauses."""
        queues = [("dev", port.device, "root", "tbf") for port in self.lab[name].ports]
        for queue in queues:
            self.lab.switch.run("tc", "qdisc", "add", *queue, "rate", "8bit", "burst", "1600", "limit", "10mb")
        time.sleep(seconds)
        for queue in queues:
            self.lab.switch.run("tc", "qdisc", "change", *queue, "rate", "1gbit", "burst", "1mb", "limit", "10mb")
