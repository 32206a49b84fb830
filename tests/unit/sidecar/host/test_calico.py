"""The order in which the kernel lists links and addresses, on which Calico's detection depends."""

from ipaddress import IPv6Interface

from carp_sidecar.host.calico import _node_addresses, vips_before_node_address
from carp_sidecar.kernel.links import Address, Link, Links

NIC, LATER = (
    Link(index=index, name=f"eth{index}", mac="02:00:00:00:00:01", up=True, running=True) for index in (2, 257)
)
OWN = Address(index=2, address="192.0.2.1", prefix=24, family=4)
VIRTUAL = Address(index=2, address="192.0.2.10", prefix=32, family=4, protocol=112)


def test_an_old_kernel_lists_a_link_by_the_last_byte_of_its_index():
    links = Links()
    links.replace([NIC, LATER], [OWN, Address(index=257, address="198.51.100.1", prefix=24, family=4)])
    assert _node_addresses(links, {}) == {IPv6Interface("::ffff:198.51.100.1/120")}
    assert _node_addresses(links, {257: 0, 2: 1}) == {IPv6Interface("::ffff:192.0.2.1/120")}


def test_a_complete_list_corrects_the_order_after_lost_reports():
    links = Links()
    links.replace([NIC], [OWN, VIRTUAL])
    assert vips_before_node_address(links, NIC.index) == set()
    links.replace([NIC], [VIRTUAL, OWN])
    assert vips_before_node_address(links, NIC.index) == {VIRTUAL.address}


def test_a_virtual_address_stays_where_the_node_has_only_a_link_local_one():
    links = Links()
    links.replace([NIC], [VIRTUAL, Address(index=2, address="169.254.0.1", prefix=16, family=4)])
    assert vips_before_node_address(links, NIC.index) == set()
