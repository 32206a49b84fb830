"""Closed connections and stray segments harm no other connection, with real detours and kernels."""

import resource
import socket
import time

import pytest

from carp_detour.forward.closed_rules import CLOSED_S
from lab.hosts import reused_ports
from lab.hosts.detour_nodes import ADDRESSES, ask, behind_a_small_mtu
from lab.hosts.fixed_master import scale, show, spread, wait_slots, with_fixed_master
from lab.hosts.reused_ports import CLOSING_S, close, connect
from lab.hosts.sidecar import VIP4
from lab.released import LAST_RELEASE, unpack
from lab.traffic.awkward_clients import connect_through_nat, failures, send_stray_segments

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.slow]


@pytest.fixture
def nodes(lab):
    with with_fixed_master(lab) as nodes:
        spread(nodes)
        yield nodes


@pytest.mark.needs("conntrack")
def test_closed_entries_stay_and_capture_no_new_connection_and_stray_segments_reset_none(lab, nodes):
    reused_ports.check_all_endings(nodes)
    reused_ports.check_stray_segments(nodes)
    # These entries keep NAT from giving their ports to other clients, while the pod still remembers them.
    assert "TIME_WAIT" in lab["b"].namespace.run("conntrack", "-L")
    # On kernels from before August 2023, the set would fill up with deleted elements.
    assert "delete @closing" not in nodes.rules("b")


@pytest.mark.acceptance
def test_a_pod_learns_of_a_small_mtu_after_both_sides_have_sent_their_fin(lab, nodes):
    far = behind_a_small_mtu(lab)
    scale(nodes, "b")
    answer = bytes(1400)
    clients = [nodes.connect(address, origin=far) for address in ADDRESSES]
    for client, server in zip(clients, nodes.pod_ends(clients), strict=True):
        client.shutdown(socket.SHUT_WR)
        assert server.recv(1) == b""
        # As on a long path, the FIN leaves before the router's error arrives.
        server.sendall(answer, socket.MSG_MORE)
        server.close()
        with client.makefile("rb") as stream:
            assert stream.read() == answer


@pytest.mark.acceptance
def test_lost_data_reaches_a_pod_that_has_half_closed(nodes):
    reused_ports.check_lost_endings(nodes)


def test_stray_segments_reset_no_connection_without_spread(lab):
    with with_fixed_master(lab) as nodes:
        nodes.wait_ring("abc")
        connections = connect(nodes, 0)
        send_stray_segments(lab.client.namespace, connections)
        assert not failures(connections)
        assert "ct label" not in nodes.rules("a")


def test_the_clients_of_a_dead_node_are_reset_although_its_successor_has_closed_entries_with_their_ports(lab):
    """A busy node has more closed entries than it deletes when an address leaves. Here the address never leaves a."""

    def send_clients_to(name):
        mac = lab[name].port().mac
        lab.client.namespace.ip(*(f"neigh replace {address} lladdr {mac} dev eth0" for address in ADDRESSES))

    with with_fixed_master(lab) as nodes:
        nodes.wait_ring("abc")
        earlier = connect(nodes, 0)
        close(nodes.pod_ends(earlier))
        assert not any(connection.recv(1) for connection in earlier)
        close(earlier)
        lab["b"].namespace.ip(*(f"addr add {address} dev eth0 nodad preferred_lft 0" for address in ADDRESSES))
        send_clients_to("b")
        lost = connect(nodes, 0)
        nodes.wait_claimant("b")
        lab.cut(lab["b"])
        send_clients_to("a")
        assert failures(lost) == {"reset": len(lost)}


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "setting, value", [("be_liberal", 1), ("timeout_close_wait", 3600), ("timeout_established", 100)]
)
def test_ports_can_be_reused_with_other_settings_of_conntrack(lab, nodes, setting, value):
    for name in "abc":
        lab[name].namespace.sysctl(f"net.netfilter.nf_conntrack_tcp_{setting}", value)
    reused_ports.check_all_endings(nodes)


@pytest.mark.acceptance
@pytest.mark.parametrize("released", ["a", "b", "ac"])
def test_ports_can_be_reused_beside_nodes_of_the_last_release(lab, tmp_path, released):
    with with_fixed_master(lab, dict.fromkeys(released, unpack(LAST_RELEASE, tmp_path) / "sidecar")) as nodes:
        spread(nodes)
        reused_ports.check_all_endings(nodes)


@pytest.mark.acceptance
def test_ports_can_be_reused_while_a_node_is_cut_off(lab, nodes):
    close(connect(nodes, 0))
    time.sleep(CLOSING_S)
    lab.cut(lab["b"])
    wait_slots(nodes, "ac")
    reused = connect(nodes, 0)
    lab.heal(lab["b"])
    wait_slots(nodes, "abc")
    assert not failures(reused)


@pytest.mark.acceptance
def test_a_connection_that_reuses_a_port_on_the_same_node_counts_as_open(nodes):
    close(connect(nodes, 0))
    time.sleep(CLOSING_S)
    downloads = connect(nodes, 0)
    senders = nodes.pod_ends(downloads)
    for connection in downloads:
        connection.shutdown(socket.SHUT_WR)
    assert [sender.recv(1) for sender in senders] == [b""] * len(senders)
    assert not failures(senders, downloads)


@pytest.mark.acceptance
@pytest.mark.timing  # After a stall, the client catches up at a higher rate, which the nodes do not cover.
@pytest.mark.timeout(300)
def test_ports_can_be_reused_at_100_connections_a_second_for_each_node(lab, nodes):
    client = lab.client.namespace
    client.sysctl("net.ipv4.tcp_max_tw_buckets", 0)
    rate = 300
    ports = range(10_000, 10_000 + rate * round(CLOSED_S + 10))
    batch = 30
    began = time.monotonic()

    def make_requests():
        for first in range(0, len(ports), batch):
            time.sleep(max(0, began + first / rate - time.monotonic()))
            connections = [socket.create_connection((VIP4, 80), 15, ("", port)) for port in ports[first:][:batch]]
            assert not failures(connections)
            close(connections)
            if first % (5 * rate) == 0:
                show(nodes)

    client.call(make_requests)
    assert len(ports) / (time.monotonic() - began) > 0.98 * rate, "the machine is too busy for this rate"
    # A closed connection stays in one set for 2 s, and in three others for 0.7 s. That makes 410 elements.
    assert nodes.rules("b").count("expires") < 500, "kube-proxy reads every element in each sync"
    scale(nodes, "ac")
    time.sleep(CLOSING_S)
    reused = [nodes.enter_context(connect_through_nat(client, VIP4, port)) for port in ports[::100]]
    scale(nodes, "abc")
    assert not failures(reused)


@pytest.mark.acceptance
def test_ports_can_be_reused_after_800_connections_have_ended_at_once_on_each_node(lab, nodes):
    client = lab.client.namespace
    client.sysctl("net.ipv4.tcp_max_tw_buckets", 0)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    ports = range(20_000, 22_400)

    def connect_all():
        connections = []
        for first in range(0, len(ports), 100):
            batch = ports[first:][:100]
            connections += client.call(
                lambda batch=batch: [connect_through_nat(client, VIP4, port, 15) for port in batch]
            )
            assert not failures(connections[first:])
        return [nodes.enter_context(connection) for connection in connections]

    close(connect_all())
    scale(nodes, "ac")
    time.sleep(CLOSING_S)
    reused = connect_all()
    scale(nodes, "abc")
    assert not failures(reused)


@pytest.mark.acceptance
def test_a_full_set_costs_no_connection_and_regains_its_room(nodes):
    reused_ports.check_full_set(nodes)


@pytest.mark.acceptance
def test_the_tag_of_an_invalid_segment_keeps_its_checksum_valid(lab, nodes):
    """Virtual links do not verify checksums, so no other test would notice."""
    connections = [one for one in connect(nodes, 0) if one.family == socket.AF_INET and ask(one) == "b"]
    with lab["c"].namespace.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x800)) as wire:
        send_stray_segments(lab.client.namespace, connections)
        wire.settimeout(5)
        packets = (wire.recv(2000) for _ in range(100))
        tagged = next(one for one in packets if one[9] == socket.IPPROTO_TCP and any(one[38:40]))
    segment = tagged[20:]
    pseudo_header = tagged[12:20] + bytes([0, socket.IPPROTO_TCP, 0, len(segment)])
    assert int.from_bytes(pseudo_header + segment) % 0xFFFF == 0
