"""Health checks of the ways out of a host, with a second and a third network behind the members. Other checks: ``test_operations.py``."""

import time

import pytest

from lab.network import Lab
from lab.prober import Prober
from lab.sidecar import CALM, PLANNED, VIP4, start_cluster, stays, wait_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

GATEWAYS = {"eth1": ("192.0.2.1", "2001:db8::1"), "eth2": ("198.51.100.1",)}


@pytest.fixture
def routers(lab: Lab) -> Lab:
    """Members with two uplinks, and host c as the gateway of both."""
    for interface, gateways in GATEWAYS.items():
        segment = lab.segment(f"wan-{interface}")
        for host, end in zip(lab.members(), (2, 3, 1), strict=True):
            lab.plug_in(host, segment, interface, *(f"{one[:-1]}{end}/{64 if ':' in one else 24}" for one in gateways))
    return lab


@pytest.mark.timing
def test_the_address_leaves_a_host_that_cannot_reach_its_gateway(routers: Lab, goal) -> None:
    quick = {"period": "200ms", "timeout": "200ms"}
    checks = [{"name": f"gateway-{number}", "ping": {"host": host}} | quick for number, host in enumerate(GATEWAYS["eth1"])]
    checks.append({"name": "bound", "ping": {"host": GATEWAYS["eth2"][0], "interface": "eth2"}} | quick)
    first, second = start_cluster(routers, health_checks=checks)
    for member in (first, second):
        member.wait_for(lambda one: all(check["passing"] for check in one["health_checks"]), "reaches its gateways")
    stays([first, second], ["MASTER", "BACKUP"], 1)
    with Prober(routers.client, VIP4) as prober:
        prober.wait_answering()
        routers.cut(first.host, "eth1")
        wait_master(second, first)
        prober.wait_answering()
        goal("outage", prober.stop().longest_ms, limit_ms=100)
    assert second.group()["reason"] in PLANNED
    assert [check["passing"] for check in first.group()["health_checks"]] == [False, False, True]
    assert first.group()["health_checks"][0]["message"] == "no answer within 0.2 s"


def test_one_uplink_is_enough_and_without_any_the_address_moves_at_once(routers: Lab, goal) -> None:
    checks = [{"name": name, "link": {"interface": name}, "period": "1h"} for name in GATEWAYS]
    first, second = start_cluster(routers, health_checks=checks, required_checks=1, **CALM)
    routers.unplug(first.host, "eth1")
    first.wait_for(lambda one: [check["passing"] for check in one["health_checks"]] == [False, True], "has noticed")
    stays([first, second], ["MASTER", "BACKUP"], 1)
    assert first.group()["demotion"]["total"] == 0
    started = time.monotonic()
    routers.unplug(first.host, "eth2")
    wait_master(second, first)
    goal("from the dead link to the new master", (time.monotonic() - started) * 1000, limit_ms=500)
    assert second.group()["reason"] in PLANNED
    routers.plug(first.host, "eth2")
    first.wait_for(lambda one: one["demotion"]["total"] == 0, "is well again")
