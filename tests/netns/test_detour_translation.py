"""The translation to living pods, in the kernel of node a.

The stand-in for kube-proxy always chooses the pod on b, the dead host.
"""

import contextlib
import select
import socket
import time
from ipaddress import ip_address, ip_network

import pytest

from carp_common.documents.detour_view import API_SERVICE, PROTOCOLS, Endpoint, Frontend, View
from carp_common.documents.schema import write
from carp_common.kernel import conntrack, ip_rules, nft_encoding
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid import translation, translation_rules
from carp_detour.avoid.proxy_pods import pods_in_rules
from carp_detour.avoid.translator import Translator
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, Silence
from carp_detour.reset.resetter import Resetter
from lab.hosts.namespace import wait_until

pytestmark = pytest.mark.needs("netns", "nft")

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
VIP, CLUSTER_IP = {4: "10.77.0.100", 6: "fd77::100"}, {4: "10.96.0.9", 6: "fd96::9"}
PODS = {"a": {4: "10.244.0.2", 6: "fd44::2"}, "b": {4: "10.77.0.2", 6: "fd77::2"}, "c": {4: "10.77.0.3", 6: "fd77::3"}}
PORTS = {"a": 8081, "b": 8080, "c": 8083}
SILENT = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.MISSING)})
OVERDUE = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.OVERDUE)})
DEAD = HostSnapshot({"b": HostStatus(HostState.DEAD, Silence.EXPIRED)})
WAIT_S = 10
PROXY = """table inet proxy {
    chain services {
        ip daddr { 10.77.0.100, 10.96.0.9 } meta l4proto { tcp, udp } meta mark set 0x100 dnat ip to 10.77.0.2:8080
        ip6 daddr { fd77::100, fd96::9 } meta l4proto { tcp, udp } meta mark set 0x100 dnat ip6 to [fd77::2]:8080
    }
    chain received { type nat hook prerouting priority -100; jump services; }
    chain sent { type nat hook output priority -100; jump services; }
    chain leaving { type nat hook postrouting priority 100; meta mark 0x100 masquerade; }
}
"""


def frontends(addresses=VIP, hosts="bc", **fields):
    """Port 80 with TCP and UDP in both families."""
    for version, address in addresses.items():
        endpoints = tuple(Endpoint(ip_address(PODS[host][version]).packed, PORTS[host], host) for host in hosts)
        for protocol in ("TCP", "UDP"):
            yield Frontend("shop/web", ip_address(address).packed, PROTOCOLS[protocol], 80, endpoints, **fields)


class Node:
    def __init__(self, lab, stack):
        self.lab, self.keep, self.namespace = lab, stack.enter_context, lab["a"].namespace
        pod = lab.host("pod").namespace
        self.namespace.sysctl("net.ipv6.conf.default.accept_dad", 0)
        self.namespace.ip(
            f"link add pod type veth peer name eth0 netns {pod.pid}",
            "link set pod up",
            *(f"addr add {address} dev pod" for address in ("10.244.0.1/24", "fd44::1/64 nodad")),
            *(f"addr add {address} dev eth0 nodad preferred_lft 0" for address in VIP.values()),
            *(f"route add {CLUSTER_IP[version]} via {lab.client.address(version)}" for version in VIP),
        )
        pod.ip("link set eth0 up", "addr add 10.244.0.2/24 dev eth0", "addr add fd44::2/64 dev eth0 nodad")
        pod.ip("route add default via 10.244.0.1", "route add ::/0 via fd44::1")
        lab["c"].namespace.ip("route add default via 10.77.0.1", "route add ::/0 via fd77::1")
        lab.client.namespace.ip("route add default via 10.77.0.1", "route add ::/0 via fd77::1")
        for version in VIP:
            self.namespace.sysctl(f"net.ipv{version}.conf.all.forwarding", 1)
        self.namespace.run("nft", "-f", "-", stdin=PROXY)
        self.servers = {}
        for host, namespace in (("a", pod), ("b", lab["b"].namespace), ("c", lab["c"].namespace)):
            for kind in (TCP, UDP):
                server = self.keep(namespace.socket(socket.AF_INET6, kind))
                server.bind(("::", PORTS[host]))
                if kind == TCP:
                    server.listen()
                self.servers[server] = host
        self.translator = Translator()
        stack.callback(self.namespace.call, self.translator.close, None)

    def update(self, listed, snapshot=SILENT):
        self.namespace.call(self.translator.update, View("a", frontends=tuple(listed)), snapshot)

    def dial(self, address, kind=TCP, origin="client", port=80):
        client = self.keep(
            self.lab[origin].namespace.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
        )
        client.setblocking(False)
        client.connect_ex((address, port))
        client.settimeout(WAIT_S)
        return client

    def answer(self, client):
        """The host of the pod that answers, and the source that it sees.

        Its end of a TCP connection is ``accepted`` then.
        """
        if client.type == UDP:
            client.send(b"?")
        (server,), _, _ = select.select(self.servers, [], [], WAIT_S)
        if client.type == UDP:
            _, source = server.recvfrom(1)
            server.sendto(b"!", source)
        else:
            self.accepted, source = server.accept()
            self.keep(self.accepted).send(b"!")
        assert client.recv(1) == b"!"
        return self.servers[server], source[0].removeprefix("::ffff:")

    def ask(self, *arguments, **options):
        return self.answer(self.dial(*arguments, **options))

    def has_table(self):
        return "kubecarp" in self.namespace.run("nft", "list", "tables")


@pytest.fixture
def node(lab, monkeypatch):
    monkeypatch.setattr(translation_rules, "LEASE_S", 600)  # No loop renews it here.
    with contextlib.ExitStack() as stack:
        yield Node(lab, stack)


def works(client, server):
    server.settimeout(WAIT_S)
    client.send(b"x")
    server.send(server.recv(1))
    return client.recv(1) == b"x"


def test_new_connections_go_to_living_pods_and_outlast_the_rules(node):
    node.update(frontends(), HostSnapshot())
    assert not node.has_table()
    node.update(frontends())
    assert write(node.translator.status()) == {"translatedServices": 1, "skippedServices": []}
    opened = []
    for version, address in VIP.items():
        for kind in (UDP, TCP):
            assert node.ask(address, kind, "a")[0] == "c"
            client = node.dial(address, kind)
            assert node.answer(client) == ("c", node.lab["a"].address(version))
        opened.append((client, node.accepted))
        assert node.ask(address, port=81)[0] == node.ask(CLUSTER_IP[version], origin="a")[0] == "b"
    node.update([*frontends({4: VIP[4]}, "abc"), *frontends({4: CLUSTER_IP[4]})])
    assert {node.ask(CLUSTER_IP[4])[0] for _ in range(10)} == {"c"}
    assert {node.ask(VIP[4])[0] for _ in range(40)} == {"a", "c"}
    node.update(frontends(), HostSnapshot())
    assert not node.has_table()
    assert all(works(*ends) for ends in opened)
    assert node.ask(VIP[4])[0] == "b"


@pytest.mark.acceptance
def test_a_client_outside_the_source_ranges_is_left_to_kube_proxy(node):
    for version, others, own in ((4, "10.77.0.0/25", "10.77.0.192/27"), (6, "fd77::/119", "fd77::200/119")):
        for ranges, expected in (([others], "b"), ([others, own], "c")):
            node.update(frontends({version: VIP[version]}, sources=tuple(map(ip_network, ranges))))
            assert node.ask(VIP[version])[0] == expected


@pytest.mark.acceptance
def test_a_cluster_ip_keeps_the_address_of_a_pod_unless_it_reaches_itself(node):
    for version, gateway in ((4, "10.244.0.1"), (6, "fd44::1")):
        for kind in (TCP, UDP):
            node.update(frontends(CLUSTER_IP, external=False))
            assert node.ask(CLUSTER_IP[version], kind, "pod") == ("c", PODS["a"][version])
            assert node.ask(CLUSTER_IP[version], kind, "client")[0] == "b", (
                "only kube-proxy knows how to treat other hosts"
            )
            node.update(frontends(CLUSTER_IP, "ab", external=False))
            assert (
                node.ask(CLUSTER_IP[version], kind, "pod") == node.ask(CLUSTER_IP[version], kind, "a") == ("a", gateway)
            )


@pytest.mark.parametrize(
    "version, kernel_filters",
    [pytest.param(4, True, marks=pytest.mark.slow), pytest.param(6, False, marks=pytest.mark.acceptance)],
)
def test_unanswered_connections_are_retried_and_others_reset_only_after_a_certain_death(
    node, version, kernel_filters, monkeypatch
):
    if not kernel_filters:
        monkeypatch.setattr(conntrack, "number", lambda *_: b"")  # what an old kernel understands of the request
    ends = {}
    for port in (80, 81):
        client = node.dial(VIP[version], port=port)
        assert node.answer(client)[0] == "b"
        ends[port] = client, node.accepted
    flow = node.dial(VIP[version], UDP)
    assert node.answer(flow)[0] == "b"
    node.lab.cut(node.lab["b"])
    half_open = node.dial(VIP[version])
    node.update(frontends(), OVERDUE)
    assert node.answer(half_open)[0] == "c"
    to_living_pod = half_open, node.accepted
    node.lab.heal(node.lab["b"])
    assert works(*ends[80]), "a false alarm breaks nothing"
    assert node.answer(flow)[0] == "b"

    dead, resetter = DEAD, Resetter(node.translator)
    node.update(frontends(), dead)
    node.namespace.call(resetter.update, View("a", frontends=tuple(frontends())), dead)
    node.lab["c"].namespace.run("nft", "--check", "-f", "-", stdin=node.namespace.run("nft", "list", "ruleset"))
    with pytest.raises(ConnectionResetError):
        ends[80][0].recv(1)
    assert node.answer(flow)[0] == "c"
    assert works(*to_living_pod)
    assert works(*ends[81])
    node.namespace.call(resetter.close, None)
    assert "kubecarp-waiting" not in node.namespace.run("nft", "list", "tables")


@pytest.mark.acceptance
def test_a_udp_flow_leaves_a_pod_that_is_deleted_while_we_translate(node):
    node.update(frontends())
    flows, connection = [node.dial(address, UDP) for address in VIP.values()], node.dial(VIP[4])
    assert {node.answer(client)[0] for client in (connection, *flows)} == {"c"}
    node.update(frontends(hosts="ab"))
    assert {node.answer(flow)[0] for flow in flows} == {"a"}
    assert works(connection, node.accepted), "a pod that terminates may finish its TCP connections"
    node.update(frontends(hosts="ab"), HostSnapshot())
    assert {node.answer(flow)[0] for flow in flows} == {"a"}


@pytest.mark.acceptance
def test_the_rules_expire_come_back_and_are_removed_by_a_successor(node, monkeypatch):
    monkeypatch.setattr(translation_rules, "LEASE_S", 2)
    node.update(frontends())
    wait_until(lambda: node.ask(VIP[4])[0] == node.ask(VIP[6])[0] == "b", WAIT_S, "the lease ends", every_s=0.2)
    node.namespace.call(node.translator.tick)
    assert node.ask(VIP[4])[0] == node.ask(VIP[6])[0] == "c"
    node.namespace.call(Translator().close, None)
    assert not node.has_table()
    node.namespace.call(node.translator.tick)
    assert node.ask(VIP[4])[0] == "c"


@pytest.mark.acceptance
@pytest.mark.needs("iptables")
@pytest.mark.parametrize("program, version", [("iptables-nft", 4), ("iptables-legacy", 4), ("ip6tables-legacy", 6)])
def test_connections_pass_a_firewall_that_forwards_only_what_has_the_mark_of_kube_proxy(node, program, version):
    if not node.namespace.run(program, "-S", check=False):
        pytest.skip(f"this kernel has no tables for {program}")
    rules = """*filter
:FORWARD DROP
:KUBE-FORWARD -
-A FORWARD -m comment --comment "kubernetes forwarding rules" -j KUBE-FORWARD
-A KUBE-FORWARD -m comment --comment "kubernetes forwarding rules" -m mark --mark 0x20/0x20 -j ACCEPT
-A KUBE-FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
COMMIT
"""
    node.namespace.run(f"{program}-restore", stdin=rules)
    node.update(frontends())
    assert node.ask(VIP[version])[0] == "c"


@pytest.mark.slow
def test_silent_clients_of_the_kubernetes_api_are_reset_in_pods_and_on_the_node(node):
    listed = tuple(frontend._replace(service=API_SERVICE) for frontend in frontends(CLUSTER_IP, "bc", external=False))
    view, dead = View("a", frontends=listed), DEAD
    resetter = Resetter(node.translator)
    watches = []
    for origin in ("pod", "a"):
        for address in CLUSTER_IP.values():
            watches.append(node.dial(address, origin=origin))
            assert node.answer(watches[-1])[0] == "b"
    node.lab.cut(node.lab["b"])
    node.update(listed, dead)
    node.namespace.call(resetter.update, view, dead)
    for watch in watches:
        with pytest.raises(ConnectionResetError):
            watch.recv(1)
    node.namespace.call(resetter.close, None)


@pytest.mark.acceptance
@pytest.mark.needs("iptables")
@pytest.mark.parametrize("form", ["nftables", "nftables with a map", "iptables-nft", "iptables-legacy"])
@pytest.mark.parametrize("version, family", [(4, "ip"), (6, "ip6")])
def test_a_pod_is_found_in_each_form_of_the_rules_of_kube_proxy(lab, form, version, family):
    node, pod = lab["a"].namespace, PODS["b"][version]
    target = f"{pod}:8080" if version == 4 else f"[{pod}]:8080"
    if form.startswith("nftables"):
        target = (
            f"{family} addr . port to numgen random mod 1 map {{ 0 : {pod} . 8080 }}"
            if "map" in form
            else f"to {target}"
        )
        node.run("nft", f"table {family} kube-proxy {{ chain endpoint {{ meta l4proto tcp dnat {target}; }}; }}")
    else:
        program = form.replace("ip", family)
        if not node.run(program, "-t", "nat", "-S", check=False):
            pytest.skip(f"this kernel has no tables for {program}")
        for chain, destination in (("KUBE-SEP-1", target), ("CNI-DN-1", PODS["c"][version])):
            node.run(program, "-t", "nat", "-N", chain)
            node.run(program, "-t", "nat", "-A", chain, "-p", "tcp", "-j", "DNAT", "--to-destination", destination)
    pods = frozenset(ip_address(address).packed for host in "bc" for address in PODS[host].values())
    with contextlib.closing(Netfilter()) as netfilter:
        assert node.call(pods_in_rules, netfilter, pods) == {ip_address(pod).packed}


@pytest.mark.acceptance
def test_the_translation_ends_only_when_kube_proxy_has_dropped_the_pod_too(node, monkeypatch):
    monkeypatch.setattr(translation, "PROXY_LAG_S", 2)
    monkeypatch.setattr(node.translator._proxy, "_period_s", 0)

    def translates():
        node.update(frontends(hosts="c"))
        return node.has_table()

    node.namespace.run("nft", f"table ip kube-proxy {{ chain endpoint {{ dnat to {PODS['b'][4]}; }}; }}")
    node.update(frontends())
    ends = time.monotonic() + 2 * translation.PROXY_LAG_S
    while time.monotonic() < ends:
        assert translates()
    assert node.ask(VIP[4])[0] == "c"
    node.namespace.run("nft", "flush table ip kube-proxy")
    wait_until(lambda: not translates(), WAIT_S, "the translation ends", 0.1)


@pytest.mark.acceptance
def test_a_kernel_that_cannot_translate_cluster_ips_still_translates_our_addresses(node, monkeypatch):
    monkeypatch.setattr(ip_rules, "has_route", lambda _: nft_encoding.expression("missing"))
    node.update([*frontends(), *frontends(CLUSTER_IP, external=False)])
    assert node.ask(VIP[4])[0] == "c"
    assert "CONFIG_NFT_FIB_INET" in write(node.translator.status())["problems"][0]


@pytest.mark.parametrize("version, family", [(4, "ip"), pytest.param(6, "ip6", marks=pytest.mark.slow)])
def test_with_session_affinity_only_the_clients_of_the_dead_pod_move_and_they_stay(node, version, family):
    def bind(rule):
        node.namespace.run("nft", f"insert rule inet proxy services {family} daddr {VIP[version]} {rule}")

    def pods(origin):
        return "".join({node.ask(VIP[version], origin=origin)[0] for _ in range(12)})

    def to_pod(host):
        pod = PODS[host][version] if version == 4 else f"[{PODS[host][version]}]"
        return f"meta l4proto tcp meta mark set 0x100 dnat {family} to {pod}:{PORTS[host]}"

    assert pods("client") == "b"
    node.update(frontends(hosts="abc", has_affinity=True), OVERDUE)
    assert node.lab.client.address(version) in node.namespace.run("nft", f"list set inet kubecarp-pods moved{version}")
    moved = {origin: pods(origin) for origin in ("client", "a")}  # The second has had no connection yet.
    assert set(moved.values()) <= {"a", "c"}

    node.update([*frontends(hosts="ac", has_affinity=True), *frontends(CLUSTER_IP)], DEAD)  # This rebuilds the table.
    for host in "ac":
        bind(to_pod(host))
        assert pods("pod") == host, "kube-proxy still decides for other clients"
        assert {origin: pods(origin) for origin in moved} == moved
