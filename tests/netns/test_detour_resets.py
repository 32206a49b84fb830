"""Which clients the detour resets when a node falls silent, and which it leaves alone."""

import math
import socket
import time
from functools import partial
from ipaddress import ip_address

import pytest

from carp_common.documents.detour_view import Endpoint, Frontend, Host, View, packed
from carp_detour.reset.tickles import REFUSED
from lab.hosts.detour import Detour
from lab.hosts.detour_nodes import ADDRESSES, WAIT_S, Nodes, ask, is_acknowledged
from lab.hosts.detour_setups import Setup, running
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, start_cluster
from lab.traffic.silent_clients import wait_rules

pytestmark = pytest.mark.needs("netns", "nft")

STRICT_FIREWALL = "table inet strict { chain input { type filter hook input priority 0; ct state invalid drop; }; }"
OWN_TRANSLATION = """table {family} kube-proxy {{
    chain own {{ type nat hook output priority -100; {family} daddr {address} tcp dport 80 dnat to {pod}; }}
    chain leaving {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
}}"""


def connections_to(service, pod, count):
    opened = (service.connect(VIP4) for _ in range(200))
    to_pod = (connection for connection in opened if ask(connection) == pod)
    return [next(to_pod) for _ in range(count)]


def wait_for_answer(connection):
    """The request is acknowledged, so the client has nothing to repeat."""
    connection.send(b"think")
    wait_until(lambda: is_acknowledged(connection), WAIT_S, "the pod has acknowledged the request")


def assert_reset(connection):
    with pytest.raises(ConnectionResetError):
        connection.recv(1)


@pytest.mark.parametrize(
    "setup",
    [
        pytest.param(Setup(2, "Cluster"), marks=pytest.mark.slow),
        pytest.param(Setup(3, "spread", "firewall"), marks=pytest.mark.acceptance),
    ],
    ids=str,
)
def test_waiting_and_listening_clients_of_a_dead_pod_are_reset_and_no_others(setup):
    with running(setup) as service:
        lab, master = service.lab, service.detours["a"]
        lab.client.namespace.run("nft", STRICT_FIREWALL)
        waiting, listening = connections_to(service, "b", 2)
        (healthy,) = connections_to(service, "a", 1)
        for connection in (waiting, healthy):
            wait_for_answer(connection)
        lab.cut(lab["b"])
        assert_reset(waiting)
        assert_reset(listening)
        assert ask(healthy) == "a"

        lab.heal(lab["b"])
        master.wait_avoided()
        service.wait_ready()
        assert connections_to(service, "b", 1)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["spread", "spread Cluster"])
def test_the_tickles_after_a_stall_and_those_of_other_nodes_keep_no_client_from_being_woken(policy):
    with running(Setup(3, policy)) as service:
        connections = connections_to(service, "c", 8)
        for connection in connections:
            wait_for_answer(connection)
        service.stall("b", 0.4)
        time.sleep(2)
        service.lab.cut(service.lab["c"])
        for connection in connections:
            assert_reset(connection)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "spread"])
def test_a_client_whose_service_has_no_other_pod_waits_until_it_has_one(policy):
    with running(Setup(2, policy), flags=["--reset-after=1s"]) as service:
        active, idle = connections_to(service, "b", 2)
        service.pods = "b"
        service.show("a")
        service.lab.cut(service.lab["b"])
        service.detours["a"].wait_avoided(b="Dead")
        active.send(b"?")
        time.sleep(2)
        service.lab.heal(service.lab["b"])
        assert (active.recv(1), ask(idle)) == (b"b", "b")

        service.detours["a"].wait_avoided()
        service.lab.cut(service.lab["b"])
        service.detours["a"].wait_avoided(b="Dead")
        time.sleep(4)  # The rounds of tickles for the death are over.
        service.pods = "a"
        service.show("a")
        assert_reset(active)
        assert_reset(idle)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "spread"])
@pytest.mark.parametrize("flag, limits", [("1s", ((VIP4, math.inf),)), ("Never", ())], ids=["group", "detour"])
def test_with_never_only_a_client_that_sends_to_a_lost_spread_node_after_3_s_is_reset(policy, flag, limits):
    with running(Setup(2, policy), flags=[f"--reset-after={flag}"]) as service:
        service.view = {"reset_after": limits}
        service.show_all()
        active, idle = connections_to(service, "b", 2)
        began = time.monotonic()
        service.lab.cut(service.lab["b"])
        active.send(b"?")
        if policy == "spread":
            assert_reset(active)
            assert time.monotonic() - began > 2.8
        time.sleep(max(0, began + 5 - time.monotonic()))
        service.lab.heal(service.lab["b"])
        service.detours["a"].wait_avoided()
        assert policy == "spread" or active.recv(1) == b"b"
        assert ask(idle) == "b"


@pytest.mark.acceptance
def test_the_status_reports_tickles_that_the_firewall_refuses_and_its_remedy_works():
    with running(Setup(2, "Cluster", "outgoing firewall"), flags=["--reset-after=1s"]) as service:
        (listening,) = connections_to(service, "b", 1)
        service.lab.cut(service.lab["b"])
        service.detours["a"].wait(lambda status: REFUSED in status.get("problems", ()), "a reports the refusal")
        service.lab["a"].namespace.run("nft", "add rule inet firewall output meta priority ca7b:0 accept")
        assert_reset(listening)


@pytest.mark.acceptance
def test_all_clients_of_a_former_master_are_reset_when_it_dies_two_moves_later(lab):
    with Nodes(lab) as nodes:
        lab.client.namespace.run("nft", STRICT_FIREWALL)
        nodes.elect()
        for sidecar in nodes.sidecars:
            wait_rules(sidecar)
        silent = [nodes.connect(address) for address in ADDRESSES]
        talking = [nodes.connect(address) for address in ADDRESSES]
        nodes.hand_over("b")
        of_b = [nodes.connect(address) for address in ADDRESSES]
        nodes.hand_over("c")
        assert "".join(map(ask, talking)) == "aa"
        lab.cut(lab["a"])
        for connection in silent + talking:
            assert_reset(connection)
        assert "".join(map(ask, of_b)) == "bb"


@pytest.mark.acceptance
def test_keep_alives_do_not_hide_that_a_client_waits_and_it_can_connect_again_from_the_same_port():
    with running(Setup(2, "Cluster")) as service:
        waiting, late = connections_to(service, "b", 2)
        ports = {connection: connection.getsockname()[1] for connection in (waiting, late)}
        waiting.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        waiting.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        wait_for_answer(waiting)
        service.lab.cut(service.lab["b"])
        assert_reset(waiting)
        assert_reset(late)
        for connection, port in ports.items():
            connection.close()
            began = time.monotonic()
            assert ask(service.connect(VIP4, port=port)) == "a"
            assert time.monotonic() - began < 9, "the old entry of conntrack has expired by itself"


@pytest.mark.acceptance
def test_a_bad_packet_does_not_end_a_connection_of_a_spread_address():
    """Without the detour, the rule of kube-proxy that drops invalid packets saves the connection too."""
    with running(Setup(2, "spread")) as service:
        client = service.lab.client.namespace
        (connection,) = connections_to(service, "b", 1)
        shift = (
            "table ip bad { chain sent { type filter hook postrouting priority 0; "
            "tcp flags psh tcp sequence set 0x%x counter; }; }"
        )
        for sequence in (0x10000000, 0x90000000):  # At least one of them is far beyond the window.
            client.run("nft", shift % sequence)
            connection.send(b"?")
            wait_until(
                lambda: "packets 0" not in client.run("nft", "list table ip bad"), WAIT_S, "a bad packet has left"
            )
            client.run("nft", "delete table ip bad")
            assert connection.recv(1) == b"b"


@pytest.mark.acceptance
def test_only_a_host_that_comes_back_without_its_rules_stays_avoided_and_has_its_clients_reset_at_once():
    with running(Setup(3, "Cluster"), flags=["--reset-after=1m"]) as service:
        lab, master = service.lab, service.detours["a"]
        (idle,) = connections_to(service, "b", 1)
        lab.cut(lab["b"])
        master.wait_avoided(b="Silent")
        time.sleep(1.5)
        lab["b"].namespace.kill_all()
        lab["b"].namespace.run("nft", "delete table ip kubecarp-older")
        lab.heal(lab["b"])
        master.wait_avoided(b="Returning")
        time.sleep(1.5)
        assert {ask(service.connect(VIP4)) for _ in range(40)} == {"a", "c"}
        assert_reset(idle)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "spread"])
def test_a_download_from_a_dead_pod_is_reset_and_one_that_has_ended_leaves_nothing_behind(policy):
    with running(Setup(2, policy)) as service:
        service.lab.client.namespace.run("nft", STRICT_FIREWALL)
        download, ended = connections_to(service, "b", 2)
        service.download([download, ended], seconds=2)
        port = ended.getsockname()[1]
        service.end_download(ended)
        waiting = partial(service.lab["a"].namespace.run, "nft", "list set ip kubecarp-waiting unanswered")
        wait_until(lambda: f" {port} " not in waiting(), WAIT_S, "the closed connection is forgotten", 0.2)
        service.download([download], seconds=2)
        service.lab.cut(service.lab["b"])
        assert_reset(download)


@pytest.mark.acceptance
def test_the_last_node_serves_with_its_own_pod_when_two_die_together():
    with running(Setup(3, "Cluster"), flags=["--reset-after=1s"]) as service:
        waiting = connections_to(service, "b", 1) + connections_to(service, "c", 1)
        for connection in waiting:
            wait_for_answer(connection)
        with service.detours["a"].frozen():
            service.lab.cut(service.lab["b"])
            service.lab.cut(service.lab["c"])
        service.wait("a", isolated=True, translatedServices=1)
        assert {ask(service.connect(VIP4)) for _ in range(9)} == {"a"}
        for connection in waiting:
            assert_reset(connection)
        assert not service.detours["a"].avoided(), "the operator must not take this for a vote"


@pytest.mark.parametrize("reboots", [False, pytest.param(True, marks=pytest.mark.acceptance)], ids=["death", "reboot"])
@pytest.mark.parametrize("address", [VIP4, pytest.param(VIP6, marks=pytest.mark.acceptance)])
def test_a_local_client_whose_source_is_the_virtual_ip_is_reset_despite_closed_host_ports(lab, address, reboots):
    master = lab["a"].namespace
    version = ip_address(address).version
    pod = lab["b"].address(version)
    kube_proxy = OWN_TRANSLATION.format(family="ip" if version == 4 else "ip6", address=address, pod=pod)
    for name in "ab":
        lab[name].namespace.run("nft", kube_proxy)
    Sidecar(lab, lab["a"], [group(addresses=[address], host_ports="Closed", **STEADY)]).start().wait_state("MASTER")
    detours = {name: Detour(lab, lab[name], flags=["--reset-after", "1m" if reboots else "1s"]) for name in "ab"}
    hosts = tuple(Host(name, (lab[name].address(version),)) for name in "abc")
    pods = tuple(Endpoint(packed(lab[name].address(version)), 80, name) for name in "bc")
    frontend = Frontend("default/web", packed(address), socket.IPPROTO_TCP, 80, pods)
    for name, detour in detours.items():
        detour.show(View(name, hosts, frontends=(frontend,), addresses=(address,)))
    detours["a"].wait(lambda status: status.get("neighbors") and "unknownHosts" not in status, "b has answered")
    master.run("ping", "-c1", "-w10", address)
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with (
        lab["b"].namespace.call(partial(socket.create_server, ("", 80), family=family)),
        master.call(socket.create_connection, (address, 80), WAIT_S, (address, 0)) as client,
    ):
        lab.cut(lab["b"])
        if reboots:
            detours["a"].wait_avoided(b="Silent")
            time.sleep(1.5)
            lab["b"].namespace.kill_all()
            lab["b"].namespace.run("nft", "flush ruleset")
            lab.heal(lab["b"])
        assert_reset(client)


@pytest.mark.acceptance
def test_the_hold_of_a_new_master_does_not_swallow_the_reset_for_a_dead_pod(lab):
    lab["b"].namespace.run("nft", OWN_TRANSLATION.format(family="ip", address=VIP4, pod=lab["a"].address()))
    _, successor = start_cluster(lab, 2, addresses=[VIP4], reset_after="1m", **STEADY)
    detour = Detour(lab, lab["b"], flags=["--reset-after=5s"])
    hosts = tuple(Host(name, (lab[name].address(),)) for name in "abc")
    pods = tuple(Endpoint(packed(lab[name].address()), 80, name) for name in "ac")
    detour.show(View("b", hosts, (Frontend("default/web", packed(VIP4), socket.IPPROTO_TCP, 80, pods),), (VIP4,)))
    detour.wait_active()
    with (
        lab["a"].namespace.call(socket.create_server, ("", 80)),
        lab["b"].namespace.call(socket.create_connection, (VIP4, 80), WAIT_S) as client,
    ):
        lab.cut(lab["a"])
        successor.wait_state("MASTER")
        assert_reset(client)
