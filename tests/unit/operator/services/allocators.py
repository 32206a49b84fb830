"""Builds an allocator whose pool has addresses in use."""

from dataclasses import replace
from ipaddress import ip_address

from carp_operator.api.pool import read_pool
from carp_operator.api.service import Service
from carp_operator.services.allocator import AddressAllocator, Basis
from carp_operator.services.pools import Pools
from carp_operator.services.subnets import Subnets
from lab.fakes.pieces import carp_node, interface

ADDRESS, NEXT = ip_address("10.77.0.200"), ip_address("10.77.0.201")
OF_A_NODE = {ADDRESS: "an address of node a"}
WEB = Service(namespace="default", name="web", ports=frozenset([("TCP", 80)]), labels={"app": "web"}, share="key")
MAIL = replace(WEB, name="mail", ports=frozenset([("TCP", 25)]))
"""It can share an address with WEB, unlike the next two."""
LONER = replace(MAIL, name="loner", share="")


def pool(name="lan", addresses="10.77.0.200-203", **spec):
    return read_pool({"metadata": {"name": name}, "spec": {"addresses": [addresses], **spec}})


def allocator(*, pools=None, users=(), external=(), others=None, **facts):
    """``users`` have ADDRESS, and ``external`` have it in their externalIPs. ``facts`` are fields of ``Pools``."""
    subnets = Subnets([carp_node("a", interface("eth0", "10.77.0.1/24"))])
    made = AddressAllocator(
        Pools(pools or [pool()], subnets.ranges, **{"reserved": subnets.reserved, **facts}),
        {"default": {"team": "ours"}},
        others or {},
        [replace(service, external_ips=(ADDRESS,)) for service in external],
    )
    for user in users:
        assert made.give(user, ADDRESS, Basis.KEEP) is None
    return made
