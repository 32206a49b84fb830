"""hostPorts of the real CNI plugin portmap, beside a Service at an address with closed host ports."""

import contextlib
import json
import re
import select
import shutil
import socket

import pytest

from carp_sidecar.kernel.host_ports import read_host_ports
from lab.hosts.namespace import wait_until
from lab.hosts.pod import FedSidecar, document
from lab.hosts.sidecar import CALM, STEADY, VIP4, VIP6, Sidecar, group

PORTMAP = "/usr/lib/cni/portmap"
pytestmark = pytest.mark.needs("netns", "nft", "iptables", PORTMAP)

OPEN_VIP = "10.77.0.102"
SERVICE_PORT, HOST_PORT, NODE_PORT = 80, 9000, 30080
PODS = {4: "10.244.0.2", 6: "fd44::2"}
TARGETS = {"service": 8080, "hostPort": 8081}
"""Both listen in the same pod, each at its own port."""


class Node(contextlib.ExitStack):
    """The host "a" with a pod that answers, and a second pod that is a client."""

    def __init__(self, lab):
        super().__init__()
        self.host = lab["a"].namespace
        self.pod = self._add_pod(lab, "pod", 0)
        self.clients = {"outside": lab.client.namespace, "node": self.host, "pod": self._add_pod(lab, "other", 1)}
        for setting in ("ipv4.ip_forward", "ipv6.conf.all.forwarding"):
            self.host.sysctl(f"net.{setting}", 1)
        self._servers = {
            self.enter_context(self.pod.call(lambda port=port: _listen(port))): name for name, port in TARGETS.items()
        }

    def _add_pod(self, lab, name, number):
        pod = lab.host(name).namespace
        ipv4, ipv6 = f"10.244.{number}.", f"fd4{4 + number}::"
        for namespace in (self.host, pod):
            namespace.sysctl("net.ipv6.conf.default.accept_dad", 0)
        self.host.ip(f"link add {name} type veth peer name eth0 netns {pod.pid}", f"link set {name} up")
        self.host.ip(f"address add {ipv4}1/24 dev {name}", f"address add {ipv6}1/64 dev {name}")
        pod.ip("link set eth0 up", f"address add {ipv4}2/24 dev eth0", f"address add {ipv6}2/64 dev eth0")
        pod.ip(f"route add default via {ipv4}1", f"route add default via {ipv6}1")
        return pod

    def answer(self, address, port, client="outside"):
        """Who accepts a new connection, or "refused"."""
        with self.clients[client].socket(
            socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM
        ) as connection:
            connection.settimeout(15)
            try:
                connection.connect((address, port))
            except ConnectionRefusedError:
                return "refused"
            (server,), _, _ = select.select(self._servers, [], [], 15)
            server.accept()[0].close()
            return self._servers[server]

    def portmap(self, command="ADD", *, path="/usr/sbin", **settings):
        mappings = [
            {"hostPort": port, "containerPort": TARGETS["hostPort"], "protocol": "tcp"}
            for port in (SERVICE_PORT, HOST_PORT)
        ]
        addresses = [{"address": address, "interface": 0} for address in (f"{PODS[4]}/24", f"{PODS[6]}/64")]
        sandbox = f"/proc/{self.pod.pid}/ns/net"
        network = {
            "cniVersion": "1.0.0",
            "name": "pods",
            "type": "portmap",
            "runtimeConfig": {"portMappings": mappings},
        }
        network |= settings
        network["prevResult"] = {
            "cniVersion": "1.0.0",
            "interfaces": [{"name": "eth0", "sandbox": sandbox}],
            "ips": addresses,
        }
        environment = [
            f"CNI_COMMAND={command}",
            "CNI_CONTAINERID=pod",
            f"CNI_NETNS={sandbox}",
            "CNI_IFNAME=eth0",
            "CNI_PATH=/usr/lib/cni",
        ]
        self.host.run("env", f"PATH={path}", *environment, PORTMAP, stdin=json.dumps(network), timeout_s=60)

    def portmap_with_nftables(self):
        """Debian's portmap is too old for this backend, so these rules stand in for it."""
        for family, target in (("ip", PODS[4]), ("ip6", f"[{PODS[6]}]")):
            rules = f"""table {family} cni_hostport {{
              chain hostports {{
                tcp dport {SERVICE_PORT} dnat to {target}:{TARGETS["hostPort"]}
                tcp dport {HOST_PORT} dnat to {target}:{TARGETS["hostPort"]}
              }}
              chain prerouting {{ type nat hook prerouting priority -100; fib daddr type local jump hostports; }}
              chain output {{ type nat hook output priority -100; fib daddr type local jump hostports; }}
            }}"""
            self.host.run("nft", "-f", "-", stdin=rules)

    def proxy_with_nftables(self):
        for family, address, target in (("ip", VIP4, PODS[4]), ("ip6", VIP6, f"[{PODS[6]}]")):
            rules = f"""table {family} kube-proxy {{
              chain services {{
                {family} daddr {address} tcp dport {SERVICE_PORT} dnat to {target}:{TARGETS["service"]}
              }}
              chain prerouting {{ type nat hook prerouting priority -100; jump services; }}
              chain output {{ type nat hook output priority -100; jump services; }}
            }}"""
            self.host.run("nft", "-f", "-", stdin=rules)

    def proxy_with_iptables(self):
        for program, address, target in (("iptables", VIP4, PODS[4]), ("ip6tables", VIP6, f"[{PODS[6]}]")):
            to_pod = f"-j DNAT --to-destination {target}:{TARGETS['service']}"
            rules = f"""*nat
:KUBE-SERVICES -
-I PREROUTING -j KUBE-SERVICES
-I OUTPUT -j KUBE-SERVICES
-A KUBE-SERVICES -d {address} -p tcp --dport {SERVICE_PORT} {to_pod}
-A KUBE-SERVICES -m addrtype --dst-type LOCAL -p tcp --dport {NODE_PORT} {to_pod}
COMMIT
"""
            self.host.run(f"{program}-restore", "--noflush", stdin=rules)

    def wait_closed(self, *addresses):
        wait_until(
            lambda: all(self.answer(address, HOST_PORT) == "refused" for address in addresses),
            15,
            "the hostPort is closed",
            0.1,
        )


def _listen(port):
    return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)


@pytest.fixture
def node(lab):
    with Node(lab) as made:
        yield made


def start_master(lab, *groups):
    member = Sidecar(lab, lab["a"], groups or [group(addresses=[VIP4, VIP6], host_ports="Closed", **STEADY)]).start()
    member.wait_state("MASTER", name="web")
    return member


@pytest.mark.parametrize(
    "programs",
    [
        (Node.proxy_with_nftables, Node.portmap),
        pytest.param((Node.portmap, Node.proxy_with_nftables), marks=pytest.mark.acceptance),
        pytest.param((Node.proxy_with_iptables, Node.portmap), marks=pytest.mark.acceptance),
        pytest.param((Node.portmap, Node.proxy_with_iptables), marks=pytest.mark.acceptance),
        pytest.param((Node.proxy_with_nftables, Node.portmap_with_nftables), marks=pytest.mark.acceptance),
        pytest.param((Node.proxy_with_iptables, Node.portmap_with_nftables), marks=pytest.mark.acceptance),
    ],
    ids=lambda programs: "-".join(start.__name__ for start in programs),
)
@pytest.mark.slow
def test_a_host_port_answers_at_the_address_of_the_node_and_not_at_a_closed_one(lab, node, programs):
    start_master(lab)
    for start in programs:
        start(node)
    node.wait_closed(VIP4, VIP6)
    for client in node.clients:
        for address in (VIP4, VIP6):
            assert [node.answer(address, port, client) for port in (SERVICE_PORT, HOST_PORT)] == [
                "service",
                "refused",
            ], client
            if Node.proxy_with_iptables in programs:
                assert node.answer(address, NODE_PORT, client) == "service"
        for address in (lab["a"].address(), lab["a"].address(6)):
            assert [node.answer(address, port, client) for port in (SERVICE_PORT, HOST_PORT)] == [
                "hostPort",
                "hostPort",
            ], client


@pytest.mark.acceptance
def test_host_ports_follow_the_setting_and_portmap_goes_on_working(lab, node):
    node.portmap()
    before = node.host.run("iptables", "-t", "nat", "-S")
    neighbors = [VIP4, "10.77.0.101"]
    other = group("open", 2, addresses=[OPEN_VIP], **CALM)
    member = start_master(lab, group(addresses=neighbors, host_ports="Closed", **CALM), other)
    member.wait_state("MASTER", name="open")
    node.wait_closed(*neighbors)
    assert node.answer(OPEN_VIP, HOST_PORT) == "hostPort"

    for command in ("DEL", "ADD"):
        node.portmap(command)
    assert [node.answer(address, HOST_PORT) for address in (VIP4, OPEN_VIP)] == ["refused", "hostPort"]

    rules = node.host.run("nft", "--handle", "--stateless", "list chain ip nat CNI-HOSTPORT-DNAT")
    member.kill_all()
    member.start().wait_state("MASTER", name="web")
    assert node.host.run("nft", "--handle", "--stateless", "list chain ip nat CNI-HOSTPORT-DNAT") == rules, (
        "a restart leaves no gap"
    )

    node.host.run("sh", "-c", "iptables-save -t nat | iptables-restore")
    member.kill_all()
    member.configure([group(addresses=neighbors, **CALM), other | {"host_ports": "Closed"}])
    member.start().wait_state("MASTER", name="web")
    member.wait_state("MASTER", name="open")
    node.wait_closed(OPEN_VIP)
    wait_until(lambda: node.answer(VIP4, HOST_PORT) == "hostPort", 15, "the hostPort is open again", 0.1)

    assert member.stop() == 0
    assert node.host.run("iptables", "-t", "nat", "-S") == before


def legacy_programs(folder):
    for name in ("iptables", "ip6tables"):
        (folder / name).symlink_to(shutil.which("iptables-legacy"))
    return str(folder)


@pytest.mark.usefixtures("real_root")
@pytest.mark.parametrize("backend", ["iptables", "nftables", "legacy"])
@pytest.mark.slow
def test_the_host_ports_of_each_backend_are_found(node, tmp_path, backend):
    node.proxy_with_iptables()
    assert node.host.call(read_host_ports) == []
    if backend == "nftables":
        node.portmap_with_nftables()
    else:
        node.portmap(path=legacy_programs(tmp_path) if backend == "legacy" else "/usr/sbin")
    assert node.host.call(read_host_ports) == [("TCP", port, backend == "legacy") for port in (SERVICE_PORT, HOST_PORT)]


@pytest.mark.usefixtures("real_root")
@pytest.mark.parametrize("excluded, left", [(["V4"], 2), (["V4", "V6"], 0)])
@pytest.mark.acceptance
def test_a_host_port_with_the_remedy_for_iptables_legacy_is_not_reported(node, tmp_path, excluded, left):
    conditions = {f"conditions{family}": ["!", "-d", {"V4": VIP4, "V6": VIP6}[family]] for family in excluded}
    node.portmap(path=legacy_programs(tmp_path), **conditions)
    assert len(node.host.call(read_host_ports)) == left


@pytest.mark.usefixtures("real_root")
@pytest.mark.acceptance
def test_the_sidecar_of_a_node_reports_its_host_ports(lab, node):
    member = FedSidecar(lab, lab["a"]).start()
    assert member.agent("reload", document(group(**CALM)))["ok"]
    node.portmap()
    wait_until(
        lambda: [one["port"] for one in member.status()["host_ports"]] == [SERVICE_PORT, HOST_PORT],
        20,
        "they are reported",
    )


def test_closed_node_ports_answer_only_at_the_address_of_the_node_and_where_a_service_has_the_port(lab, node):
    node.proxy_with_iptables()
    closed = {"node_ports": "Closed", "service_ports": [f"{OPEN_VIP} TCP {NODE_PORT}", f"{VIP4} UDP {NODE_PORT}"]}
    start_master(lab, group(addresses=[VIP4, VIP6, OPEN_VIP], **closed, **STEADY))
    for address, port in ((VIP4, SERVICE_PORT), (VIP6, SERVICE_PORT), (OPEN_VIP, NODE_PORT)):
        assert node.answer(address, port) == "service"
    assert node.answer(lab["a"].address(), NODE_PORT) == "service"
    for family, address in ((socket.AF_INET, VIP4), (socket.AF_INET6, VIP6)):
        with node.clients["outside"].socket(family, socket.SOCK_STREAM) as connection:
            connection.settimeout(0.5)
            with pytest.raises(TimeoutError):
                connection.connect((address, NODE_PORT))
    rules = node.host.run("nft", "list", "ruleset", "inet")
    assert re.search(r"tcp dport 30000-32767 counter packets [1-9]", rules), rules
    node.host.run("nft", "--check", "-f", "-", stdin=f"flush ruleset\n{rules}")


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.slow
def test_a_list_of_single_node_ports_closes_only_those(lab, node, is_listed):
    node.proxy_with_iptables()
    ports = [str(NODE_PORT + step) for step in range(-999, 1000, 2)] + [str(NODE_PORT)] * is_listed
    start_master(lab, group(addresses=[VIP4, VIP6], node_ports="Closed", node_port_ranges=ports, **STEADY))
    for family, address in ((socket.AF_INET, VIP4), (socket.AF_INET6, VIP6)):
        assert node.answer(address, SERVICE_PORT) == "service"
        with node.clients["outside"].socket(family, socket.SOCK_STREAM) as connection:
            connection.settimeout(0.5 if is_listed else 10)
            assert bool(connection.connect_ex((address, NODE_PORT))) == is_listed
    rules = node.host.run("nft", "list", "ruleset", "inet")
    node.host.run("nft", "--check", "-f", "-", stdin=f"flush ruleset\n{rules}")
