"""The same hosts and servers without kubecarp, with the MAC of the interface, and with Auto.

Clients have to reach the same.
"""

import sys
from functools import partial

import pytest

from carp_common.kernel.frames import arp_request
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, hand_over
from lab.traffic.clients import ROUTER, add_router, who_answers

pytestmark = pytest.mark.needs("netns", "ip", "ping", "nft", "iptables")

SERVER = """
import socket
IP_PKTINFO = 8
server = socket.socket(type=socket.SOCK_DGRAM)
server.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
server.bind(("", 1194))
while True:
    data, arrival, _, client = server.recvmsg(64, 64)
    server.sendmsg([data], arrival, 0, client)
"""
"""It answers from the address and through the interface of each request, as OpenVPN does with ``multihome``."""
CLIENT = f"""
import socket
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(1)
client.connect(("{VIP4}", 1194))
client.send(b"echo")
print(client.recv(64))
"""
BOUND_SERVER = """
import socket
server = socket.socket()
server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
server.bind(("", 8053))
server.listen(100)
while True:
    server.accept()[0].close()
"""
TCP_CLIENT = f"import socket; socket.create_connection(('{VIP4}', 8053), 1); print('connected')"
REPEATER = """
import socket, sys, time
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
while True:
    wire.sendto(bytes.fromhex(sys.argv[1]), ("eth0", 0))
    time.sleep(0.1)
"""
FOREIGN = "10.88.0.100"
"""An address outside the subnet of the hosts."""


def sysctl(name, value, lab):
    for host in "ab":
        lab[host].namespace.sysctl(f"net.ipv4.conf.all.{name}", value)
    return {}


def forwarding(lab):
    wan, server = lab.segment("wan"), lab.host("server")
    lab.plug_in(server, wan, "eth0", "10.98.0.9/24")
    server.namespace.ip("route add 10.77.0.0/24 via 10.98.0.1")
    for number, name in enumerate("ab", 1):
        lab.plug_in(lab[name], wan, "eth1", f"10.98.0.{number}/24")
        for setting, value in {"ip_forward": 0, "conf.eth0.forwarding": 1, "conf.eth1.forwarding": 1}.items():
            lab[name].namespace.sysctl(f"net.ipv4.{setting}", value)
    lab.client.namespace.ip(f"route add default via {VIP4}")
    return {"through the gateway": partial(who_answers, lab, address="10.98.0.9")}


def udp_server(lab):
    for name in "ab":
        lab[name].namespace.start([sys.executable, "-c", SERVER], lab.directory / f"server-{name}.log")
        wait_until(lambda name=name: ":1194" in lab[name].namespace.run("ss", "-lun"), 15, "the server listens")
    return {
        "UDP behind the router": lambda: (
            "b'echo'" in lab["far"].namespace.run(sys.executable, "-c", CLIENT, check=False)
        )
    }


def filtering_uplink(lab):
    known = ", ".join(lab[name].port().mac for name in "ab")
    rule = f'oifname "{lab["router"].port().device}" ether saddr != {{ {known} }} drop'
    lab.switch.run(
        "nft",
        "-f",
        "-",
        stdin=f"table bridge uplink {{\nchain out {{\ntype filter hook forward priority 1\n{rule}\n}}\n}}\n",
    )
    return {}


def router_that_ignores_probes(lab):
    """It answers ordinary ARP requests. A kernel sends those now and then, and these hosts send them all the time."""
    for host in (lab["a"], lab["b"]):
        request = arp_request(host.port().mac, host.address(), ROUTER)
        host.namespace.start(
            [sys.executable, "-c", REPEATER, request.hex()], lab.directory / f"requests-{host.name}.log"
        )
    rule = "type filter hook ingress device eth0 priority 0; arp saddr ip 0.0.0.0 drop"
    lab["router"].namespace.run("nft", "-f", "-", stdin=f"table netdev quiet {{ chain probes {{ {rule}; }}; }}")
    return {}


def loopback_addresses(lab):
    lab["a"].namespace.ip("addr add 10.77.0.51/32 dev lo")
    lab["b"].namespace.ip("addr add 10.77.0.52/32 dev lo")
    return {address: partial(who_answers, lab, address=address) for address in ("10.77.0.51", "10.77.0.52")}


def loopback_addresses_of_another_subnet(lab):
    lab["a"].namespace.ip("addr add 10.88.0.51/32 dev lo")
    lab["b"].namespace.ip("addr add 10.88.0.52/32 dev lo")
    lab["router"].namespace.ip("route add 10.88.0.0/24 dev eth0")
    return {address: partial(who_answers, lab, "far", address) for address in ("10.88.0.51", "10.88.0.52")}


def address_of_the_group_on_the_loopback(lab):
    """The real servers of a load balancer with direct routing have these settings."""
    for name in "ab":
        lab[name].namespace.ip(f"addr add {VIP4}/32 dev lo")
    return sysctl("arp_ignore", 1, lab) | sysctl("arp_announce", 2, lab)


def policy_rule(lab):
    ways = forwarding(lab)
    lab["server"].namespace.ip("addr add 10.97.0.9/32 dev lo")
    for name in "ab":
        lab[name].namespace.ip("route add 10.97.0.0/24 via 10.98.0.9 table 7", "rule add iif eth0 table 7")
    return ways | {"by the rule": partial(who_answers, lab, address="10.97.0.9")}


def bound_server(lab):
    for name in "ab":
        lab[name].namespace.start([sys.executable, "-c", BOUND_SERVER], lab.directory / f"server-{name}.log")
        wait_until(lambda name=name: ":8053" in lab[name].namespace.run("ss", "-ltn"), 15, "the server listens")
    return {"TCP": lambda: "connected\n" in lab.client.namespace.run(sys.executable, "-c", TCP_CLIENT, check=False)}


def nftables(interfaces, lab):
    rules = f"type filter hook input priority 0; policy drop; iifname {{ lo, {interfaces} }} accept"
    for name in "ab":
        lab[name].namespace.run("nft", "-f", "-", stdin=f"table inet wall {{ chain input {{ {rules}; }}; }}")
    return {}


def iptables(program, lab):
    for name in "ab":
        lab[name].namespace.run(
            f"{program}-restore", stdin="*filter\n:INPUT DROP\n-A INPUT -i eth0 -j ACCEPT\nCOMMIT\n"
        )
    return {}


def macvlan_as_interface(lab):
    """The NIC below has an address of another subnet, and answers ARP for all addresses of the host."""
    for number, name in enumerate("ab", 1):
        lab[name].namespace.ip(
            "link set eth0 down",
            "addr flush dev eth0",
            "link set eth0 name nic up",
            f"addr add 10.66.0.{number}/24 dev nic",
            "link add eth0 link nic up type macvlan mode bridge",
            f"addr add 10.77.0.{number}/24 dev eth0",
            f"route add default via {ROUTER}",
        )
    return {}


HOSTS = {
    "forwarding on single interfaces": (forwarding, ""),
    "a router that ignores probes": (router_that_ignores_probes, ""),
    "arp_filter": (partial(sysctl, "arp_filter", 1), "all.arp_filter would silence"),
    "arp_ignore": (partial(sysctl, "arp_ignore", 2), "all.arp_ignore would silence"),
    "a UDP server": (udp_server, "the server at UDP port 1194"),
    "an uplink that filters MACs": (filtering_uplink, "tested with the gateway 10.77.0.254"),
    "addresses on the loopback": (loopback_addresses, "would stop answering ARP for 10.77.0.5"),
    "addresses of another subnet on the loopback": (
        loopback_addresses_of_another_subnet,
        "would stop answering ARP for 10.88.0.5",
    ),
    "the address of the group on the loopback": (address_of_the_group_on_the_loopback, ""),
    "a policy rule": (policy_rule, "a policy rule for IPv4 names eth0"),
    "a server that is bound to the interface": (bound_server, "the server at TCP port 8053 is bound to eth0"),
    "nftables": (partial(nftables, "eth0"), "the nftables table inet wall names eth0"),
    "nftables that accepts the device too": (partial(nftables, 'eth0, "carp*"'), ""),
    "iptables": (partial(iptables, "iptables-nft"), "the nftables table ip filter names eth0"),
    "a macvlan as the interface": (macvlan_as_interface, "eth0 is of the kind macvlan"),
}
"""How the hosts are set up, and why Auto keeps the MAC of the interface there. Empty: it takes the virtual one."""


def reached(ways):
    """The names of the ways that work. Each gets three attempts."""
    return {name for name, works in ways.items() if any(works() for _ in range(3))}


@pytest.mark.parametrize("prepare, reason", HOSTS.values(), ids=list(HOSTS))
@pytest.mark.acceptance
def test_clients_reach_the_same_with_auto_with_interface_and_without_kubecarp(lab, prepare, reason):
    add_router(lab)
    ways = {"subnet": partial(who_answers, lab), "behind the router": partial(who_answers, lab, "far"), **prepare(lab)}
    ways |= {f"own address of {name}": partial(who_answers, lab, "far", lab[name].address()) for name in "ab"}
    lab["a"].namespace.ip(f"addr add {VIP4}/32 dev eth0")
    assert reached(ways) == set(ways)
    lab["a"].namespace.ip(f"addr del {VIP4}/32 dev eth0")
    compare(lab, ways, reason)


@pytest.mark.parametrize("rp_filter, reason", [(2, ""), (1, "a strict rp_filter on eth0")])
@pytest.mark.acceptance
def test_clients_reach_the_same_if_the_address_is_in_another_subnet(lab, rp_filter, reason):
    add_router(lab)
    sysctl("rp_filter", rp_filter, lab)
    lab["router"].namespace.ip("addr add 10.88.0.254/24 dev eth0")
    lab.client.namespace.ip(
        "addr flush dev eth0", "addr add 10.88.0.200/24 dev eth0", "route add default via 10.88.0.254"
    )
    ways = {client: partial(who_answers, lab, client, FOREIGN) for client in ("client", "far")}
    ways |= {f"own address of {name}": partial(answers, lab, lab[name].address()) for name in "ab"}
    lab["a"].namespace.ip(f"addr add {FOREIGN}/24 dev eth0")
    assert reached(ways) == set(ways)
    lab["a"].namespace.ip(f"addr del {FOREIGN}/24 dev eth0")
    compare(lab, ways, reason, addresses=[f"{FOREIGN}/24"])


def answers(lab, address):
    return "ttl=" in lab.client.namespace.run("ping", "-n", "-c1", "-W1", address, check=False)


def compare(lab, ways, reason, **fields):
    """All ``ways`` work with both settings, before and after a handover."""
    without = set(ways)
    for mac in ("Interface", "Auto"):
        settings = [[group(advskew=advskew, mac_address=mac, **STEADY, **fields)] for advskew in (0, 50)]
        first, second = members = [
            Sidecar(lab, lab[name], own, name=f"{name}-{mac}") for name, own in zip("ab", settings, strict=True)
        ]
        first.start().wait_state("MASTER")
        second.start().wait_for(lambda status: status["master"], "hears the master")
        for member in members if mac == "Auto" else ():
            member.wait_for(
                lambda status: reason in str(status["warnings"]) if reason else status["virtual_mac"],
                "has chosen its MAC",
            )
        assert reached(ways) == without, mac
        hand_over(first, second)
        assert reached(ways) == without, f"{mac}, after a handover"
        assert [member.group()["demotion"]["total"] for member in members] == [0, 0]
        for member in members:
            member.stop()


@pytest.mark.slow
def test_a_master_leaves_the_virtual_mac_without_an_election_when_its_host_changes(lab):
    add_router(lab)
    first, second = members = [Sidecar(lab, lab[name], [group(mac_address="Auto", **STEADY)]) for name in "ab"]
    first.start().wait_state("MASTER")
    second.start()
    for member in members:
        member.wait_for(lambda status: status["virtual_mac"], "has the virtual MAC")
    assert "eth0 can have no ipvlan" in second.group()["side_effects"][0]
    transitions = first.group()["transitions"]
    first.host.namespace.sysctl("net.ipv4.conf.all.arp_filter", 1)
    assert first.wait_for(lambda status: not status["virtual_mac"], "has left it")["transitions"] == transitions
    ways = udp_server(lab)
    second.wait_for(lambda status: "UDP port 1194" in str(status["warnings"]), "notices a server that starts later")
    assert (reached(ways), first.group()["transitions"]) == (set(ways), transitions)


@pytest.mark.acceptance
def test_members_notice_a_firewall_and_a_server_that_come_later(lab):
    first, second = members = [Sidecar(lab, lab[name], [group(mac_address="Auto", **STEADY)]) for name in "ab"]
    first.start().wait_state("MASTER")
    second.start()
    for member in members:
        member.wait_for(lambda status: status["virtual_mac"], "has the virtual MAC")
    transitions = first.group()["transitions"]
    first.host.namespace.run("iptables-nft-restore", stdin="*filter\n:INPUT DROP\n-A INPUT -i eth+ -j ACCEPT\nCOMMIT\n")
    first.wait_for(lambda status: "ip filter names eth0" in str(status["warnings"]), "notices the firewall")
    ways = bound_server(lab)
    second.wait_for(lambda status: "TCP port 8053" in str(status["warnings"]), "notices the server")
    assert (reached(ways), first.group()["transitions"]) == (set(ways), transitions)
