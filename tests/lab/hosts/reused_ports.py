"""Checks of the rules for closed connections, which run on this kernel and on old ones."""

import contextlib
import socket
import time

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.forward.closed_rules import CLOSING, MAX_CLOSING
from carp_detour.forward.ring_rules import TABLES
from lab.hosts.detour_nodes import ADDRESSES, ask
from lab.hosts.fixed_master import scale
from lab.hosts.namespace import wait_until
from lab.traffic.awkward_clients import abort, connect_through_nat, failures, send_stray_segments

CLOSING_S = 2.2
"""After this time, a node no longer takes a packet for part of a closed connection."""
_DEAF = "table inet deaf { chain input { type filter hook input priority 0; tcp flags syn drop; }; }"
_LOSSY = "table inet lossy { chain early { type filter hook prerouting priority -400; tcp dport 80 LOST drop; }; }"


def connect(nodes, block, count=40, *, is_answered=True):
    """Return connections of both families. The same ``block`` gives the same ports."""
    client = nodes.lab.client.namespace
    client.sysctl("net.ipv4.tcp_max_tw_buckets", 0)
    options = {} if is_answered else {"timeout_s": 0}
    connections = [
        nodes.enter_context(
            connect_through_nat(client, ADDRESSES[number % 2], 20_000 + 100 * block + number, **options)
        )
        for number in range(count)
    ]
    assert not is_answered or all(map(ask, connections))
    return connections


def close(connections):
    for connection in connections:
        connection.close()


def fill_set(lasts_s):
    """Fill the empty set of closing connections of each family, in the current namespace."""
    with contextlib.closing(Netfilter()) as netfilter:
        for size, table in TABLES.items():
            keys = ((number.to_bytes(size) + bytes(4)) * 2 for number in range(MAX_CLOSING))
            elements = [nft.element(key, lasts_ms=1000 * lasts_s) for key in keys]
            netfilter.commit(list(table.elements(CLOSING, elements)))


def check_all_endings(nodes):
    """End connections in every way, reuse their ports while b has no slots, and give the slots back."""
    downloads, uploads = connect(nodes, 6), connect(nodes, 7)
    senders, receivers = nodes.pod_ends(downloads), nodes.pod_ends(uploads)
    for connection in downloads + receivers:
        connection.shutdown(socket.SHUT_WR)

    endings = "client closes", "pod closes", "unanswered", "closes after the move", "client resets", "pod resets"
    close(connect(nodes, 0))
    first = connect(nodes, 1)
    nodes.download(first, 0.1)
    for connection in first:
        nodes.end_download(connection)
    late, aborted, refused = (connect(nodes, block) for block in (3, 4, 5))
    nodes.lab["pod-b"].namespace.run("nft", _DEAF)
    unanswered = connect(nodes, 2, is_answered=False)
    time.sleep(0.3)
    close(unanswered)
    nodes.lab["pod-b"].namespace.run("nft", "delete table inet deaf")
    scale(nodes, "ac")
    for connection in aborted + nodes.pod_ends(refused):
        abort(connection)
    close(late + refused)
    time.sleep(CLOSING_S)

    reused = {ending: connect(nodes, block) for block, ending in enumerate(endings)}
    scale(nodes, "abc")
    time.sleep(0.5)  # A node that deletes the entries of reused ports does so in this time.
    failed = {ending: failures(connections) for ending, connections in reused.items()}
    failed["client has half-closed"] = failures(senders, downloads)
    failed["pod has half-closed"] = failures(uploads, receivers)
    assert not any(failed.values()), failed


def check_lost_endings(nodes):
    """The last data of a client reaches a pod that has half-closed, also if it is lost for seconds."""
    scale(nodes, "b")
    # Before the node, only the data is lost. Behind it, the pod acknowledges the first part after the FIN has passed.
    for block, (name, lost) in enumerate([("b", "meta length > 1000"), ("pod-b", "meta length != { 62, 82 }")], 5):
        clients = []
        for has_sack in (0, 1):
            nodes.lab.client.namespace.sysctl("net.ipv4.tcp_sack", has_sack)
            clients += connect(nodes, 2 * block + has_sack, 2)
        servers = nodes.pod_ends(clients)
        for client, server in zip(clients, servers, strict=True):
            server.shutdown(socket.SHUT_WR)
            assert client.recv(1) == b""
        nodes.lab[name].namespace.run("nft", _LOSSY.replace("LOST", lost))
        for client, server in zip(clients, servers, strict=True):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            client.sendall(bytes(10))
            client.sendall(bytes(1000))
            client.shutdown(socket.SHUT_WR)
        time.sleep(0.5)
        nodes.lab[name].namespace.run("nft", "add rule inet lossy early tcp dport 80 drop")
        time.sleep(CLOSING_S)
        nodes.lab[name].namespace.run("nft", "delete table inet lossy")
        for server in servers:
            server.settimeout(30)
            with server.makefile("rb") as stream:
                assert len(stream.read()) == 1010, name
    scale(nodes, "abc")


def check_stray_segments(nodes):
    """Segments outside the window reset no connection: on the master, on another node, or after its slot has moved."""
    connections = connect(nodes, 8)
    scale(nodes, "ac")
    send_stray_segments(nodes.lab.client.namespace, connections)
    failed = failures(connections)
    assert not failed, failed


def check_full_set(nodes):
    """A full set keeps no connection from ending, and has room again soon afterwards."""
    scale(nodes, "b")
    downloads = connect(nodes, 9)
    senders = nodes.pod_ends(downloads)
    nodes.lab["b"].namespace.call(fill_set, 3)
    for connection in downloads:
        connection.shutdown(socket.SHUT_WR)
    assert not failures(senders, downloads)
    close(senders)
    pod = nodes.lab["pod-b"].namespace
    wait_until(lambda: not pod.run("ss", "-Ht", "state", "last-ack"), 2, "the last ACKs arrive", 0.2)
    scale(nodes, "abc")
    time.sleep(2 * CLOSING_S)
    check_all_endings(nodes)
