"""Clients in the subnet and behind a router, and what they reach."""

import re
from functools import partial

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4

ROUTER = "10.77.0.254"


def add_router(lab):
    """A router that is the default route of a and b, and the host "far" at 10.99.0.9 behind it."""
    router, far, outside = lab.host("router"), lab.host("far"), lab.segment("far")
    lab.plug_in(router, lab["a"].port().segment, "eth0", f"{ROUTER}/24")
    lab.plug_in(router, outside, "eth1", "10.99.0.254/24")
    lab.plug_in(far, outside, "eth0", "10.99.0.9/24")
    router.namespace.sysctl("net.ipv4.ip_forward", 1)
    far.namespace.ip("route add default via 10.99.0.254")
    for name in "ab":
        lab[name].namespace.ip(f"route add default via {ROUTER}")


def who_answers(lab, client="client", address=VIP4):
    """The name of the host that answers a ping while no client and no router knows a MAC.

    None if there is no answer.
    """
    for host in lab.hosts:
        if host.name in (client, "router"):
            host.namespace.ip("neigh flush all")
    reply = re.search(r"ttl=(\d+)", lab[client].namespace.run("ping", "-n", "-c1", "-W1", address, check=False))
    routers = client == "far"
    return lab.host_by_ttl(int(reply[1]) + routers) if reply else None


def wait_answered_by(lab, host, *addresses):
    """Wait until ``host`` answers the client's pings to each address. The client keeps the MACs that it knows."""
    for address in addresses:
        ping = partial(lab.client.namespace.run, "ping", "-n", "-c1", "-W1", address, check=False)
        wait_until(lambda ping=ping: f"ttl={host.ttl} " in ping(), 15, f"{host.name} answers at {address}", every_s=0.1)
