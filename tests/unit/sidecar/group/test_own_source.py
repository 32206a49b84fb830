"""An IPv4 source route on a NIC exists only while the fence works."""

import pytest

from carp_protocol.settings.config import HostPorts
from unit.sidecar.group.fake_host import COMPATIBLE, Host, config

pytestmark = pytest.mark.usefixtures("virtual_time")

NEWROUTE = 24


@pytest.mark.parametrize("before, after", [("no nftables", ""), ("", "no nftables")])
async def test_a_takeover_adds_the_route_if_the_fence_works_at_that_moment(before, after):
    host = Host(config(**COMPATIBLE, host_ports=HostPorts.CLOSED, is_from_operator=True))
    fence = host.runner._services.fence
    fence.is_writing = lambda _: False
    fence.problem = before
    host.runner.placement.reconcile()
    fence.problem = after
    host.runner.addresses.own_source.start()
    assert (NEWROUTE in host.kinds()) == (not after)


async def test_a_master_adds_the_route_as_soon_as_the_fence_works():
    host = Host(config(**COMPATIBLE, host_ports=HostPorts.CLOSED, is_from_operator=True))
    fence = host.runner._services.fence
    fence.is_writing = lambda _: False
    fence.problem = "nftables has not answered yet"
    await host.become_master()
    fence.problem = ""
    host.runner.fence_changed()
    assert NEWROUTE in host.kinds()
