"""A client that reconnects from the same port reaches the new pod, with a real detour and conntrack.

Node a has the address. The old pod is on b and the new one on c.
"""

import contextlib
import socket
import struct
import time
from itertools import pairwise

import pytest

from carp_common.documents.detour_view import Endpoint, Frontend, Rank, View, packed
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import ACK, CREATE, attribute, nested
from carp_common.kernel.nft_encoding import IPV4, message, number
from carp_detour.avoid.retrier import Retrier
from carp_detour.liveness.snapshot import HostSnapshot
from lab.hosts.namespace import wait_until

pytestmark = pytest.mark.needs("netns", "nft")

VIP = {4: "10.77.0.100", 6: "fd77::100"}
PORT, WAIT_S = 2049, 8
"""The wait is shorter than the ten seconds for which conntrack keeps a connection that was reset."""
PROXY = """flush ruleset
table inet proxy {{
    chain received {{ type nat hook prerouting priority -100; tcp dport 2049 dnat {family} to {pod}; }}
    chain leaving {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
}}
"""


class Service:
    def __init__(self, lab, stack, version):
        self.lab, self.keep, self.version, self.node = lab, stack.enter_context, version, lab["a"].namespace
        self.family = socket.AF_INET if version == 4 else socket.AF_INET6
        self.node.ip(f"addr add {VIP[version]} dev eth0 nodad preferred_lft 0")
        self.node.sysctl(f"net.ipv{version}.conf.all.forwarding", 1)
        self.servers = {host: self.keep(lab[host].namespace.socket(self.family, socket.SOCK_STREAM)) for host in "bc"}
        for server in self.servers.values():
            server.bind(("", PORT))
            server.listen()
            server.settimeout(WAIT_S)
        self.retrier = Retrier()
        stack.callback(self.retrier.close, None)
        self.lead_to("b")

    def pod(self, host, rank=Rank.READY):
        return Endpoint(packed(self.lab[host].address(self.version)), PORT, host, rank)

    def lead_to(self, host, *others):
        family = "ip" if self.version == 4 else "ip6"
        self.node.run("nft", "-f", "-", stdin=PROXY.format(family=family, pod=self.lab[host].address(self.version)))
        self.show(self.pod(host), *others)

    def show(self, *pods):
        frontend = Frontend("default/nfs", packed(VIP[self.version]), socket.IPPROTO_TCP, PORT, pods)
        self.node.call(self.retrier.update, View("a", frontends=(frontend,)), HostSnapshot())

    def dial(self, port=700):
        client = self.keep(self.lab.client.namespace.socket(self.family, socket.SOCK_STREAM))
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.bind(("", port))
        client.setblocking(False)
        client.connect_ex((VIP[self.version], PORT))
        client.settimeout(WAIT_S)
        return client

    def accept(self, host):
        return self.keep(self.servers[host].accept()[0])

    def entries(self):
        with contextlib.closing(Netfilter()) as netfilter:
            found = conntrack.connections(netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED)
            return self.node.call(list, found)


@pytest.fixture
def service(lab, request):
    with contextlib.ExitStack() as stack:
        yield Service(lab, stack, getattr(request, "param", 4))


@pytest.mark.parametrize("service, was_reset", [(4, False), (6, True)], indirect=["service"])
def test_the_client_reaches_the_new_pod(service, was_reset):
    if was_reset:
        client = service.dial()
        accepted = service.accept("b")
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        accepted.close()
        with pytest.raises(ConnectionResetError):
            client.recv(1)
        client.close()
    rules = "table inet gone { chain input { type filter hook input priority 0; tcp dport 2049 drop; }; }"
    service.lab["b"].namespace.run("nft", "-f", "-", stdin=rules)
    client = service.dial()
    wait_until(service.entries, WAIT_S, "the attempt has an entry")
    service.lead_to("c")
    service.accept("c").send(b"!")
    assert client.recv(1) == b"!"


def test_a_pod_that_drains_keeps_its_connections(service):
    client = service.dial()
    accepted = service.accept("b")
    service.servers["b"].close()
    rules = "table inet full { chain input { type filter hook input priority 0; tcp flags syn drop; }; }"
    service.lab["b"].namespace.run("nft", "-f", "-", stdin=rules)
    service.dial(701)
    service.lead_to("c", service.pod("b", Rank.TERMINATING))
    service.accept("c")
    accepted.send(b"!")
    assert client.recv(1) == b"!"


@pytest.mark.acceptance
def test_removing_100_pods_costs_a_node_with_100_000_connections_one_scan_each_second(service, monkeypatch):
    pods = [Endpoint(packed(f"10.244.0.{number}"), PORT, "b") for number in range(1, 101)]
    service.node.call(_connect, pods, 100_000)
    assert len(service.entries()) == 100_000
    scans, scan = [], conntrack.dead_connections

    def timed(netfilter, **bits):
        began, began_s = time.monotonic(), time.thread_time()
        found = scan(netfilter, **bits)
        scans.append((began, time.thread_time() - began_s))
        return found

    monkeypatch.setattr(conntrack, "dead_connections", timed)
    for left in range(100, -1, -1):
        service.show(*pods[:left])
        time.sleep(0.2)
    print(f"{len(scans)} scans in 20 s, in ms of processor time:", [round(1000 * took_s) for _, took_s in scans])
    assert min(later - earlier for (earlier, _), (later, _) in pairwise(scans)) > 0.9
    assert len(service.entries()) == 100_000


def _connect(pods, count):
    """Add the entries of this number of established connections through the address to these pods."""
    vip, client = packed(VIP[4]), packed("10.78.0.1")
    common = number(3, 0xE) + number(7, 600) + nested(4, nested(1, attribute(1, bytes([conntrack.ESTABLISHED]))))
    with contextlib.closing(Netfilter()) as netfilter:
        for index in range(count):
            source = client[:3] + bytes([1 + index // 50_000]), 1024 + index % 50_000
            original = conntrack._encode(1, conntrack.Direction(socket.IPPROTO_TCP, *source, vip, PORT))
            reply = conntrack._encode(2, conntrack.Direction(socket.IPPROTO_TCP, vip, PORT, *source))
            translation = nested(13, attribute(1, pods[index % len(pods)].address))  # CTA_NAT_DST
            netfilter.ask(message(0, ACK | CREATE, IPV4, original + reply + common + translation, subsystem=1))
