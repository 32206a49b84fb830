"""Setups in which the hosts a and b are gateways that do not share their connection tracking.

The lab's client is inside, and the host ``remote`` is outside. A successor knows none of the master's connections, so
each kind of gateway provokes resets in its own way.
"""

from lab.hosts.pair_programs import VHID, WEB, instance
from lab.hosts.pair_setups import Site
from lab.hosts.sidecar import VIP4
from lab.traffic.answering import serve

_INSIDE = "10.77.0.0/24"
_OUTER_VIP = "10.78.0.100"
_REMOTE = "10.78.0.200"
_OUTER = {"name": "outer", "vhid": VHID + 1, "addresses": [_OUTER_VIP]}
_PROBE = {"detection": "Probe"}
_GROUPS = [group | _PROBE | {"sync_group": "gateway"} for group in (WEB, _OUTER)]
_CONF = "vrrp_sync_group gateway {\n  group {\n    web\n    outer\n  }\n}\n" + instance() + instance(_OUTER, "eth1")


def _wire(lab, **chains):
    """Add the outer network, and give both gateways these chains of nftables. Return the remote host."""
    outside, remote = lab.segment("outside"), lab.host("remote")
    lab.plug_in(remote, outside, "eth0", f"{_REMOTE}/24")
    rules = "".join(f"chain {name} {{ {text}; }}; " for name, text in chains.items())
    for gateway in lab["a"], lab["b"]:
        lab.plug_in(gateway, outside, "eth1", f"10.78.0.{gateway.number}/24")
        gateway.namespace.sysctl("net.ipv4.ip_forward", 1)
        gateway.namespace.run("nft", f"table ip gateway {{ {rules}}}")
    lab.client.namespace.ip(f"route add default via {VIP4}")
    return remote


def masquerading(lab, program):
    """Each gateway has its own outer address, so the server resets what the successor translates."""
    remote = _wire(lab, leaving='type nat hook postrouting priority srcnat; oifname "eth1" masquerade')
    serve(lab, remote)
    return Site(lab, program.start(lab, [WEB | _PROBE], instance()), lab.client, [_REMOTE])


def port_forwarding(lab, program):
    """The inner server sends unasked, and the successor does not translate its port back."""
    forward = f"ip daddr {_OUTER_VIP} tcp dport 8080 dnat to {lab.client.address()}:80"
    remote = _wire(
        lab,
        arriving=f"type nat hook prerouting priority dstnat; {forward}",
        leaving=f"type nat hook postrouting priority srcnat; ip saddr {_INSIDE} snat to {_OUTER_VIP}",
    )
    serve(lab, lab.client, sends_ticks=True)
    return Site(lab, program.start(lab, _GROUPS, _CONF), remote, [_OUTER_VIP], 8080)


def rejecting(lab, program):
    """The outer server sends unasked, and the successor's firewall rejects that as a new connection."""
    accept = f"ct state established,related accept; ip saddr {_INSIDE} accept"
    remote = _wire(
        lab, passing=f"type filter hook forward priority filter; {accept}; ip protocol tcp reject with tcp reset"
    )
    remote.namespace.ip(f"route add {_INSIDE} via {_OUTER_VIP}")
    serve(lab, remote, sends_ticks=True)
    return Site(lab, program.start(lab, _GROUPS, _CONF), lab.client, [_REMOTE])


GATEWAYS = {"masquerade": masquerading, "port forward": port_forwarding, "reject": rejecting}
