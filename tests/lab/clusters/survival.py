"""What the clients of a Service lose in a real cluster when a node dies, or seems to."""

import contextlib
import re
import time
from ipaddress import ip_address

from lab.clusters.real_cluster import READY_S
from lab.hosts.detour import leads_to
from lab.hosts.namespace import wait_until
from lab.kube.groups import CARP_NODE
from lab.kube.plugin import plugin
from lab.kube.services import SERVICE
from lab.traffic.web_server import ask, connect, group_of

_NO_ECHO = "table inet no-echo { chain input { type filter hook input priority 0; icmp type echo-request drop; }; }"
_NO_ARP = "table arp no-arp { chain input { type filter hook input priority 0; meta pkttype broadcast drop; }; }"


def kubectl_carp(cluster, *words, check=True):
    argv = ["sh", "-c", '"$@" 2>&1', "sh", *plugin(cluster.plane.admin, *words)]
    return cluster.client.namespace.run(*argv, check=check, timeout_s=READY_S)


def detour(cluster, node):
    return cluster.api.get(CARP_NODE, node)["status"].get("detour", {})


def avoided(cluster, node):
    return [host["name"] for host in detour(cluster, node).get("avoidedHosts", ())]


def wait_all_pods(cluster, address):
    """Until the pod of each node answers, and no connection fails."""
    wait_until(
        lambda: {ask(cluster, address) for _ in range(30)} == set(cluster.nodes),
        READY_S,
        "the pods of all nodes answer",
        0.2,
    )


def wait_node_ports(cluster, service):
    """Wait until every kube-proxy leads only to living pods. After a boot, a Pod names its old address for a while."""
    port = cluster.api.get(SERVICE, service, "default")["spec"]["ports"][0]["nodePort"]

    def all_connect():
        try:
            for node in [*cluster.nodes.values()] * 15:
                connect(cluster, node.address, port).close()
        except OSError:
            return False
        return True

    wait_until(all_connect, READY_S, f"every node serves {service}", 0.3)


def _services_in(rules):
    """The words in the set of the addresses of Services, in a listing of nft."""
    found = re.search(r"set services \{[^}]*elements = \{([^}]*)\}", rules)
    return found[1].replace(",", " ").split() if found else []


def wait_detours(cluster, address):
    """Until every node has found all others alive, and would pass packets for this address to its master."""
    nodes, version = list(cluster.nodes.values()), ip_address(address).version

    by_address = {node.host.address(version): node for node in nodes}

    def rules_of(own):
        words = "nft", "list", "table", "ip6" if version == 6 else "ip", "kubecarp-older"
        return by_address[own].run(*words, check=False).replace("\n", " ") if own in by_address else ""

    def is_ready(node, master):
        own = node.host.address(version)
        rules = rules_of(own)
        status = detour(cluster, node.name)
        is_calm = status.get("active") and not status.get("avoidedHosts") and not status.get("unknownHosts")
        knows_master = node is master or (
            f"{address} : goto way-" in rules and leads_to(own, master.host.address(version), rules_of)
        )
        return is_calm and status.get("neighbors") and address in _services_in(rules) and knows_master

    def are_ready():
        masters = cluster.holders(address)
        return len(masters) == 1 and all(is_ready(node, cluster[masters[0]]) for node in nodes)

    wait_until(are_ready, READY_S, "the detour is ready on every node", 0.3)


def wait_shares(cluster, service):
    """Wait until every node has slots of a spread address. With the policy Cluster, answers do not show that."""

    def sharing():
        return set(re.findall(r"(node-\d+) +[1-9][\d.]*%", kubectl_carp(cluster, "describe", service, check=False)))

    wait_until(lambda: sharing() == set(cluster.nodes), READY_S, f"every node has a share of {service}", 0.5)


def hand_over(cluster, address):
    """To the next node by name. Returns the former master."""

    def settled_group():
        group = group_of(cluster, address)
        return cluster.holders(address) == [group["status"].get("master", {}).get("node")] and group

    group = wait_until(settled_group, READY_S, "the status names the master", 0.2)
    former, names = group["status"]["master"]["node"], list(cluster.nodes)
    following = names[(names.index(former) + 1) % len(names)]
    kubectl_carp(cluster, "handover", group["metadata"]["name"], "--to", following, "--timeout=60s")
    return former


@contextlib.contextmanager
def seeming_dead(cluster, node, observer):
    """The node answers no ping, and does everything else. The block begins when the node ``observer`` avoids it."""
    cluster[node].run("nft", _NO_ECHO)
    try:
        wait_until(lambda: node in avoided(cluster, observer), READY_S, f"{observer} avoids {node}", 0.1)
        yield
    finally:
        cluster[node].run("nft", "delete table inet no-echo")


@contextlib.contextmanager
def ignoring_arp(cluster, node):
    """The node ignores ARP broadcasts, such as the detour's. Its neighbors confirm their entries by unicast."""
    cluster[node].run("nft", _NO_ARP)
    try:
        yield
    finally:
        cluster[node].run("nft", "delete table arp no-arp")


def forget_failed_requests(cluster):
    """Delete the conntrack entries of unanswered SYNs, which lead a request from the same port to a deleted pod."""
    for node in cluster.nodes.values():
        node.run("conntrack", "--delete", "--proto", "tcp", "--state", "SYN_SENT", check=False)


def power_off(cluster, node):
    """Returns the moment from which the node was silent."""
    cluster.lab.cut(cluster[node].host)
    died = time.monotonic()
    cluster[node].power_off()
    return died
