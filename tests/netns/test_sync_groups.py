"""Two real routers with an address in each of two networks. tests/virtual/test_sync_groups.py has the other cases."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, group

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

LAN, WAN = "10.77.0.100", "10.78.0.100"


def test_one_dead_link_moves_both_addresses(lab):
    wan = lab.segment("wan")
    routers = []
    for number, name in enumerate("ab", 1):
        lab.plug_in(lab[name], wan, "eth1", f"10.78.0.{number}/24")
        common = {"sync_group": "gateway", "advskew": 50 * number, **STEADY}
        groups = [
            group("lan", 1, addresses=[LAN], **common),
            group("wan", 2, addresses=[WAN], interface="eth1", **common),
        ]
        routers.append(Sidecar(lab, lab[name], groups).start())
        for one in groups:
            routers[-1].wait_for(lambda status: status["master"], "knows the master", name=one["name"])

    def held():
        return [sorted(router.host.held_addresses(LAN, WAN)) for router in routers]

    wait_until(lambda: held() == [[LAN, WAN], []], 30, "the first router has both addresses")
    lab.unplug(lab["a"], "eth1")
    wait_until(lambda: held() == [[], [LAN, WAN]], 30, "the second router has both addresses")
