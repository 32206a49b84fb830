"""What the agent learns from a real kernel about the way to a pod."""

from ipaddress import ip_address

import pytest

from carp_agent.node_checks.forwarding import Route
from carp_agent.node_checks.forwarding_kernel import disabled_forwarding, route_to

pytestmark = pytest.mark.needs("netns")


@pytest.mark.parametrize(
    "pod, subnet, default", [("10.244.1.5", "10.244.1.0/24", "0.0.0.0/0"), ("fd44::5", "fd44::/64", "::/0")]
)
def test_the_kind_of_the_route_to_a_pod_is_read(lab, pod, subnet, default):
    namespace = lab["a"].namespace
    for change, expected in (
        (f"replace {default} dev eth0", Route.DEFAULT),
        (f"del {default}", Route.NONE),
        (f"replace {subnet} dev eth0", Route.SPECIFIC),
        (f"replace blackhole {subnet}", Route.NONE),
        (f"replace unreachable {subnet}", Route.NONE),
    ):
        namespace.ip(f"route {change}")
        assert namespace.call(route_to, ip_address(pod).packed) is expected, change


@pytest.mark.parametrize(
    "pod, off, on",
    [
        ("10.244.1.5", "net.ipv4.ip_forward", "net.ipv4.ip_forward"),
        ("10.244.1.5", "net.ipv4.ip_forward", "net.ipv4.conf.eth0.forwarding"),
        ("fd44::5", "net.ipv6.conf.all.forwarding", "net.ipv6.conf.all.forwarding"),
    ],
)
def test_the_sysctl_that_prevents_forwarding_is_named(lab, pod, off, on):
    namespace = lab["a"].namespace
    namespace.sysctl(off, 0)
    assert namespace.call(disabled_forwarding, ip_address(pod).packed, "eth0") == off
    namespace.sysctl(on, 1)
    assert namespace.call(disabled_forwarding, ip_address(pod).packed, "eth0") == ""
