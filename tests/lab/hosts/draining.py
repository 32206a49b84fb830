"""Hosts whose group has ``drain_for``, each with a server of its own and one in a container."""

import contextlib

from lab.hosts.namespace import LabError, wait_until
from lab.hosts.sidecar import STEADY, VIP4, VIP6, start_cluster
from lab.traffic.silent_clients import LIMIT_S, serve, wait_rules

LOCAL = [VIP4, VIP6]
PUBLISHED = ["10.77.0.101", "fd77::65"]
"""At these virtual IPs, each host passes port 80 to its container, as Docker does it."""
ADDRESSES = LOCAL + PUBLISHED
PATIENT = {"reset_after": "1m"}
"""With this, a busy machine does not end a draining."""
_DOCKER = """table inet docker {{
    chain in {{ type nat hook prerouting priority -100
        fib daddr type local ip daddr {0} tcp dport 80 dnat ip to 172.17.0.2
        fib daddr type local ip6 daddr {1} tcp dport 80 dnat ip6 to fd17::2; }}
    chain out {{ type nat hook postrouting priority 100; iifname docker0 masquerade; }}
}}"""


def add_container(lab, name):
    """Give a host a container, whose name is that of the host in upper case."""
    host, inner = lab[name].namespace, lab.host(name.upper()).namespace
    host.ip(
        f"link add docker0 up type veth peer name eth0 netns {inner.pid}",
        "addr add 172.17.0.1/24 dev docker0",
        "addr add fd17::1/64 dev docker0 nodad",
    )
    inner.ip(
        "link set eth0 up",
        "addr add 172.17.0.2/24 dev eth0",
        "addr add fd17::2/64 dev eth0 nodad",
        "route add default via 172.17.0.1",
        "route add default via fd17::1",
    )
    host.sysctl("net.ipv4.ip_forward", 1)
    host.sysctl("net.ipv6.conf.all.forwarding", 1)
    host.run("nft", _DOCKER.format(*PUBLISHED))


@contextlib.contextmanager
def running_servers(lab, names):
    """Run the servers of these hosts and of their containers, and yield them by name."""
    with contextlib.ExitStack() as stack:
        for name in names:
            add_container(lab, name)
            lab[name].namespace.sysctl("net.ipv4.conf.all.rp_filter", 1)
        yield {name: stack.enter_context(serve(lab[name].namespace, name)) for name in names + names.upper()}


def start(lab, count=2, **fields):
    """Start a group that drains, and wait until a move would."""
    members = start_cluster(lab, count, **{"addresses": ADDRESSES, "drain_for": "1h"} | STEADY | fields)
    for member in members:
        wait_rules(member)
        if member.group()["draining"]["state"] != "Off":
            wait_in_ruleset(member.host, "kubecarp-draining")
    return members


def add_router(lab, names):
    """Make the client the default router of these hosts, and return a host behind it."""
    router, far, wan = lab.client, lab.host("far"), lab.segment("wan")
    lab.plug_in(router, wan, "eth1", "10.78.0.1/24", "fd78::1/64")
    lab.plug_in(far, wan, "eth0", "10.78.0.2/24", "fd78::2/64")
    router.namespace.sysctl("net.ipv4.ip_forward", 1)
    router.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
    far.namespace.ip("route add default via 10.78.0.1", "route add default via fd78::1")
    for name in names:
        lab[name].namespace.ip(*(f"route add default via {router.address(version)}" for version in (4, 6)))
    return far


def add_source_routing(host, priority):
    """Route the packets from the subnet by a table of their own, as a host with two NICs does."""
    for option, subnet in ("-4", "10.77.0.0/24"), ("-6", "fd77::/64"):
        host.namespace.run("ip", option, "route", "replace", subnet, "dev", "eth0", "table", "100")
        host.namespace.run("ip", option, "rule", "add", "from", subnet, "lookup", "100", "priority", str(priority))


def entries_at(host, address):
    """Return the conntrack entries of the TCP connections to an address.

    A probe of the draining is none. If it returns after the rules have gone, a host that forwards gets an entry for it.
    """
    family = "ipv6" if ":" in address else "ipv4"
    entries = host.namespace.run("conntrack", "-L", "-f", family, "-p", "tcp", "-d", address).splitlines()
    return [entry for entry in entries if " sport=9112 dport=9 " not in entry]


def wait_draining(member, state, **expected):
    """Wait until the field ``draining`` has this state and these values, and return it."""

    def is_so(group):
        return group["draining"].items() >= ({"state": state} | expected).items()

    return member.wait_for(is_so, f"draining is {state} with {expected}", LIMIT_S)["draining"]


def ruleset(host):
    return host.namespace.run("nft", "--stateless", "list", "ruleset")


def wait_in_ruleset(host, text):
    wait_until(lambda: text in ruleset(host), LIMIT_S, f"the rules of {host.name} have {text!r}", 0.1)


def leftovers(host):
    """Return the rules, routes, addresses and sockets of a draining that a host has."""
    commands = "ip rule; ip -6 rule; ip route show table all; ip -6 route show table all; ip addr show lo"
    lines = host.namespace.run("sh", "-c", commands).splitlines()
    lines += host.namespace.run("ss", "-Htn", "state", "established", "sport", "80").splitlines()
    found = [line for line in lines if any(word in line for word in (*ADDRESSES, "fwmark 0x40000070"))]
    return found + [line for line in ruleset(host).splitlines() if "dup to" in line or "@served" in line]


def wait_no_leftovers(host):
    with contextlib.suppress(LabError):
        wait_until(lambda: not leftovers(host), LIMIT_S, "the draining has left nothing", 0.2)
    assert not (found := leftovers(host)), found
