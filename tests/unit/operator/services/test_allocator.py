"""The rules by which one Service may get, join or keep one address."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from carp_operator.api.pool import read_pool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import read_service
from carp_operator.services.allocator import AddressAllocator, Basis
from carp_operator.services.pools import Pools
from carp_operator.services.subnets import Subnets
from lab.pieces import carp_node, interface

ADDRESS = ip_address("10.77.0.200")
OF_A_NODE = {ADDRESS: "an address of node a"}
WEB = read_service(
    {
        "metadata": {"name": "web", "namespace": "default", "uid": "1", "creationTimestamp": "2026-02-01T00:00:00Z"},
        "spec": {"type": "LoadBalancer", "ipFamilies": ["IPv4"], "ports": [{"port": 80}]},
    }
)


def allocator(spec=None, **facts):
    """Return an allocator with one pool. ``facts`` are further fields of ``Pools``."""
    subnets = Subnets([carp_node("a", interface("eth0", "10.77.0.1/24"))])
    metadata = {"name": "lan", "uid": "lan", "creationTimestamp": "2026-01-01T00:00:00Z"}
    pool = read_pool({"metadata": metadata, "spec": {"addresses": ["10.77.0.200-10.77.0.203"], **(spec or {})}})
    pools = Pools(pools=[pool], networks=subnets.ranges, reserved=subnets.reserved, **facts)
    return AddressAllocator(pools, {"default": {}}, {}, [WEB])


@pytest.mark.parametrize(
    "basis, facts, reason",
    [
        (Basis.JOIN, {"of_hosts": OF_A_NODE}, ServiceReason.ADDRESS_IN_USE),
        (Basis.JOIN, {"spec": {"serviceSelector": {"matchLabels": {"app": "mail"}}}}, ServiceReason.NOT_ALLOWED),
        (Basis.KEEP, {"withdrawn": frozenset([ADDRESS])}, ServiceReason.ADDRESS_TAKEN),
    ],
    ids=["of a node", "of a pool for others", "of the control plane"],
)
def test_a_service_is_refused_an_address_that_is_not_for_it(basis, facts, reason):
    assert allocator().give(WEB, ADDRESS, basis) is None
    refusing = allocator(**facts)
    assert refusing.give(WEB, ADDRESS, basis).reason is reason
    assert not refusing.given(WEB)


@pytest.mark.parametrize("of_hosts", [{}, OF_A_NODE], ids=["sound", "faulty"])
def test_an_address_of_the_right_pool_is_left_only_if_it_has_a_fault_and_the_user_asks(of_hosts):
    reassigned = replace(WEB, condition={"reason": ServiceReason.REASSIGN})
    assert allocator(of_hosts=of_hosts).has_to_leave(ADDRESS, reassigned) is bool(of_hosts)
    assert not allocator(of_hosts=of_hosts).has_to_leave(ADDRESS, WEB)
