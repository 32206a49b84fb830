"""The process of the detour finds dead hosts on a real network, and says where it cannot work.

No sidecar runs on any host.
"""

from ipaddress import ip_address

import pytest

from carp_common.documents.departure import DEPARTURE_FILE, REMOVED
from carp_common.documents.detour_view import VIEW_FILE, Endpoint, Frontend, Host, View
from lab.hosts.detour import Detour
from lab.hosts.detour_nodes import behind_a_small_mtu
from lab.hosts.namespace import wait_until
from lab.programs.seccomp import refused, under

pytestmark = pytest.mark.needs("netns")

NO_PINGS = """table inet firewall { chain input { type filter hook input priority 0;
  icmp type echo-request drop; icmpv6 type echo-request drop; }; }"""


def view_of(lab, node, version=4):
    hosts = tuple(Host(host.name, (host.address(version),)) for host in lab.hosts)
    pods = tuple(Endpoint(bytes([10, 244, number, 2]), 8080, host.name) for number, host in enumerate(hosts))
    return View(
        node, hosts, (Frontend("default/web", ip_address("10.77.0.100").packed, 6, 80, pods),), ("10.77.0.100",)
    )


@pytest.mark.acceptance
@pytest.mark.needs("libseccomp")
def test_only_the_death_of_a_host_that_ignores_its_neighbors_is_certain(lab):
    """Host a asks by IPv4, the client by IPv6, both under the seccomp profile."""
    lab.plug_in(lab.host("witness"), lab["a"].port().segment, "eth0", "10.77.0.9/24", "fd77::9/64")
    detours, calls = [], lab.directory / "refused"
    for name, version in ("a", 4), ("client", 6):
        lab[name].namespace.run("nft", "add table ip kube-proxy")
        detours.append(Detour(lab, lab[name], under(calls), ["--reset-after=6s"]))
        detours[-1].show(view_of(lab, name, version))
    for detour in detours:
        detour.wait_active()
    lab.cut(lab["b"])
    lab["c"].namespace.run("nft", "-f", "-", stdin=NO_PINGS)
    for detour in detours:
        detour.wait_avoided(b="Silent", c="Silent")
    assert "kubecarp-pods" in lab["a"].namespace.run("nft", "list tables")
    for detour in detours:
        detour.wait_avoided(b="Dead")
        assert detour.status()["unknownHosts"] == ["c"]
    lab.heal(lab["b"])
    for detour in detours:
        detour.wait_avoided()
        assert "problems" not in detour.status()
        (detour.folder / DEPARTURE_FILE).write_bytes(REMOVED)
        assert detour.stop() == 0
        assert "c is dead" not in detour.log.read_text()
    assert "kubecarp-pods" not in lab["a"].namespace.run("nft", "list tables")
    assert not {call for call in refused(calls) if not call.startswith("clone3(")}


@pytest.mark.acceptance
def test_a_host_behind_a_router_is_dead_only_if_it_ignores_the_port_of_its_kubelet_too(lab):
    far, detour = behind_a_small_mtu(lab), Detour(lab, lab["a"], flags=["--reset-after=1s"])
    lab["a"].namespace.run("nft", "add table ip kube-proxy")
    detour.show(View("a", (Host("a", (lab["a"].address(),)), Host("far", ("10.88.0.2",)))))
    detour.wait_active()
    far.run("nft", "-f", "-", stdin=NO_PINGS)
    detour.wait(lambda status: status.get("unknownHosts") == ["far"], "the host only ignores pings")
    far.run("nft", "flush ruleset")
    detour.wait_active()
    assert "is dead" not in detour.log.read_text()
    far.run("nft", "table inet off { chain input { type filter hook input priority 0; policy drop; }; }")
    detour.wait_avoided(far="Dead")


@pytest.mark.slow
def test_the_detour_only_reports_without_kube_proxy_and_survives_a_bad_file(lab):
    node, detour = lab["a"].namespace, Detour(lab, lab["a"], flags=["--reset-after=1s"])

    def wait_off(words):
        detour.wait(lambda status: words in status.get("reason", "") and not status["active"], words)
        wait_until(
            lambda: "kubecarp" not in node.run("nft", "list tables"),
            20,
            "the thread of the ring has removed its rules too",
            0.1,
        )

    node.ip("link add cilium_host type veth peer name cilium_net")
    detour.show(view_of(lab, "a"))
    wait_off("Cilium runs without kube-proxy")
    detour.wait(lambda status: status["probing"] and "unknownHosts" not in status, "all hosts have answered")
    lab.cut(lab["c"])
    detour.wait_avoided(c="Dead")
    assert node.run("nft", "list tables") == ""
    assert "avoid" not in detour.log.read_text()
    lab.heal(lab["c"])
    detour.wait_avoided()
    chains = "chain KUBE-SERVICES { counter; }; chain PREROUTING { jump KUBE-SERVICES; }"
    node.run("nft", f"table ip nat {{ {chains}; }}")
    detour.wait_active()
    (detour.folder / VIEW_FILE).write_text("[")
    detour.wait(lambda status: "reading view.json failed" in str(status.get("problems")), "the file is reported")
    lab.cut(lab["b"])
    detour.wait_avoided(b="Dead")
    node.ip("link set cilium_net name kube-ipvs0")
    wait_off("kube-proxy uses IPVS")
    assert detour.avoided() == {"b": "Dead"}
    assert "Traceback" not in detour.log.read_text()
