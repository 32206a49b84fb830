"""Health checks of the ways out of a host, with a second and a third network behind the members.

Other checks: ``test_operations.py``.
"""

import time

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import PLANNED, STEADY, start_cluster, wait_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

GATEWAYS = {"eth1": ("192.0.2.1", "2001:db8::1"), "eth2": ("198.51.100.1",)}


def passing(status: dict) -> list[bool]:
    return [check["passing"] for check in status["health_checks"]]


@pytest.fixture
def routers(lab: Lab) -> Lab:
    """Members with two uplinks, and host c as the gateway of both."""
    for interface, gateways in GATEWAYS.items():
        segment = lab.segment(f"wan-{interface}")
        for host, end in zip(lab.members(), (2, 3, 1), strict=True):
            lab.plug_in(host, segment, interface, *(f"{one[:-1]}{end}/{64 if ':' in one else 24}" for one in gateways))
    return lab


def test_a_host_that_cannot_reach_its_gateway_is_demoted(routers: Lab) -> None:
    quick = {"period": "200ms", "timeout": "1s"}
    checks = [
        {"name": f"gateway-{number}", "ping": {"host": host}} | quick for number, host in enumerate(GATEWAYS["eth1"])
    ]
    checks.append({"name": "bound", "ping": {"host": GATEWAYS["eth2"][0], "interface": "eth2"}} | quick)
    (member,) = start_cluster(routers, 1, health_checks=checks, **STEADY)
    member.wait_for(lambda one: passing(one) == [True, True, True], "reaches its gateways")
    routers.cut(member.host, "eth1")
    shown = member.wait_for(lambda one: passing(one) == [False, False, True], "misses those behind eth1")
    assert shown["demotion"]["total"]
    assert shown["health_checks"][0]["message"] == "no answer within 1 s"


def test_one_uplink_is_enough_and_without_any_the_address_moves_at_once(routers: Lab, goal) -> None:
    checks = [{"name": name, "link": {"interface": name}, "period": "1h"} for name in GATEWAYS]
    first, second = start_cluster(routers, health_checks=checks, required_checks=1, **STEADY)
    routers.unplug(first.host, "eth1")
    first.wait_for(lambda one: passing(one) == [False, True], "has noticed")
    assert (first.state, first.group()["demotion"]["total"]) == ("MASTER", 0)
    started = time.monotonic()
    routers.unplug(first.host, "eth2")
    wait_master(second, first)
    goal("from the dead link to the new master", (time.monotonic() - started) * 1000, limit_ms=500)
    assert second.group()["reason"] in PLANNED
    routers.plug(first.host, "eth2")
    first.wait_for(lambda one: one["demotion"]["total"] == 0, "is well again")
