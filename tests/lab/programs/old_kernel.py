"""Runs on Debian's kernel in QEMU: loads all our tables, and checks each feature that needs them.

It prints one line of JSON for each check, with the problem that it has found.
"""

import json
import traceback

from carp_common.kernel.ip_rules import Copier
from lab.hosts import reused_ports, saved_rules
from lab.hosts.detour_nodes import ADDRESSES, WAIT_S, Nodes, ask, is_acknowledged
from lab.hosts.detour_setups import Setup, running
from lab.hosts.egress import SERVERS, UDP, EgressNodes, exchange
from lab.hosts.fixed_master import spread, with_fixed_master
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import CALM, VIP4, start_cluster
from lab.programs.detour_tables import load_all_tables


def tables():
    with Lab() as lab:
        for copier in Copier:
            lab.host(copier.name.lower()).namespace.call(load_all_tables, copier)


def reset():
    with running(Setup(2, "Cluster")) as service:
        # This firewall passes a tickle only if it has the true sequence numbers.
        service.lab.client.namespace.run(
            "nft", "table ip strict { chain input { type filter hook input priority 0; ct state invalid drop; }; }"
        )
        waiting = next(one for one in (service.connect(VIP4) for _ in range(10)) if ask(one) == "b")
        waiting.send(b"think")
        wait_until(lambda: is_acknowledged(waiting), WAIT_S, "the pod has acknowledged the request")
        service.lab.cut(service.lab["b"])
        try:
            outcome = waiting.recv(1)
        except ConnectionResetError:
            outcome = "reset"
        assert outcome == "reset"
        assert {ask(service.connect(VIP4)) for _ in range(4)} == {"a"}
        assert not service.detours["a"].status().get("problems")


def handover_and_fence():
    with Lab.simple(2) as lab, Nodes(lab, "ab") as nodes:
        nodes.sidecars = first, second = start_cluster(
            lab, addresses=list(ADDRESSES), host_ports="Closed", node_ports="Closed", **CALM
        )
        nodes.wait_ring("ab")
        connections = [nodes.connect(address) for address in ADDRESSES]
        nodes.hand_over("b")
        assert [ask(connection) for connection in connections] == ["a", "a"]
        assert [ask(nodes.connect(address)) for address in ADDRESSES] == ["b", "b"]
        for member in (first, second):
            assert member.group()["fence"]["active"] == "Nftables"
            assert not member.group()["warnings"], member.group()["warnings"]
            assert not nodes.detours[member.host.name].status().get("problems")
        wait_until(
            lambda: "kubecarp-clients" in lab["b"].namespace.run("nft", "list tables"), WAIT_S, "b notes its clients", 1
        )

        def answers():
            return ", 0 received" not in lab.client.namespace.run("ping", "-c2", "-i0.2", "-W1", VIP4, check=False)

        first.stop()
        assert answers()
        second.freeze()
        wait_until(lambda: not answers(), WAIT_S, "the frozen master is silent")
        assert VIP4 in lab["b"].namespace.run("ip", "address")


def egress():
    with Lab.simple(2) as lab, EgressNodes(lab, "ab", {"b": ("dup",)}) as nodes:
        nodes.sidecars = start_cluster(lab, addresses=list(ADDRESSES), host_ports="Closed", **CALM)
        nodes.grant()
        nodes.wait_reason()
        flows = nodes.translated_flows()
        exchange(flows, 4000)
        nodes.move_to("b")
        exchange(flows + nodes.translated_flows(), 4000)
        assert nodes.is_echoed("a") == nodes.is_echoed("b") == [True, True]
        for address in SERVERS:
            nodes.pod("a").run("ping", "-c1", "-W10", address)
        # A reply may be fragmented for the smaller MTU of an overlay, if its sender allows that.
        lab["a"].namespace.ip("link set pod mtu 1450")
        lab.client.namespace.sysctl("net.ipv4.ip_no_pmtu_disc", 1)
        flow = nodes.flow(nodes.pod("a"), SERVERS[0], UDP)
        flow.server.send(bytes(1460))
        assert len(flow.pod.recv(1460)) == 1460


def closed_connections():
    with Lab.simple(3) as lab, with_fixed_master(lab) as nodes:
        spread(nodes)
        reused_ports.check_full_set(nodes)
        reused_ports.check_lost_endings(nodes)
        reused_ports.check_stray_segments(nodes)


def labels():
    """Without this setting, an old kernel calls the packets of a reused port invalid, and needs no label for them."""
    with Lab.simple(3) as lab, with_fixed_master(lab) as nodes:
        for name in "abc":
            lab[name].namespace.sysctl("net.netfilter.nf_conntrack_tcp_be_liberal", 1)
        spread(nodes)
        reused_ports.check_all_endings(nodes)


def saved_rule_sets():
    saved_rules.check_all()


def notifications():
    """The sidecar distinguishes its own transactions from those of others, and follows single rules."""
    with Lab.simple(2) as lab:
        a, _ = start_cluster(lab, mac_address="Auto", **CALM)
        a.wait_for(lambda one: one["virtual_mac"] and one["fence"]["active"] == "Nftables", "is ready", WAIT_S)
        assert a.status()["fence"]["rebuilt"] == 0
        a.host.namespace.run("nft", f"flush table inet {a.status()['fence']['table']}")
        wait_until(lambda: a.status()["fence"]["rebuilt"] == 1, WAIT_S, "the rules are back")
        a.host.namespace.run("nft", "table inet wall { chain input { iifname eth0 drop; }; }")
        a.wait_for(lambda one: not one["virtual_mac"], "has the MAC of the interface", WAIT_S)


CHECKS = tables, saved_rule_sets, notifications, closed_connections, labels, reset, handover_and_fence, egress


def main():
    for check in CHECKS:
        problem = ""
        try:
            check()
        except Exception:  # noqa: BLE001  the next check should run too
            problem = traceback.format_exc()
        print(json.dumps({"check": check.__name__, "problem": problem}), flush=True)


if __name__ == "__main__":
    main()
