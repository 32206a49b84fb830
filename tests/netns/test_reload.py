"""A reload on a real kernel. tests/virtual/test_reload.py changes every setting."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns")

OTHER, THIRD = "10.77.0.101", "10.77.0.102"


@pytest.mark.parametrize("virtual_mac", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_an_address_that_stays_loses_no_ping_while_others_come_and_go(lab, virtual_mac):
    def configure(addresses, *others):
        member.configure([group(addresses=addresses, virtual_mac=virtual_mac, **STEADY), *others])
        return member.cli("reload")

    member = Sidecar(lab, lab["a"], [group(addresses=[OTHER, VIP4], virtual_mac=virtual_mac, **STEADY)]).start()
    member.wait_state("MASTER")
    with Prober(lab.client, VIP4, every_ms=10) as prober:
        prober.wait_answering()
        refused = configure(["10.77.0.300"])
        assert (refused.returncode, "group[0].addresses[0]" in refused.stdout + refused.stderr) == (2, True)
        configure([VIP4], group("new", 2, addresses=[THIRD], **STEADY)).check_returncode()
        wait_until(lambda: sorted(lab["a"].held_addresses()) == [VIP4, THIRD], 30, "the kernel follows")
        prober.wait_answering()
        result = prober.stop()
    assert result.unanswered == 0, result.outages
