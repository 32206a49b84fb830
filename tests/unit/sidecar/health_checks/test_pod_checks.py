"""The checks for local pods rest while kube-proxy agrees with the agent, and miss nothing by that."""

import asyncio
import random
from collections import Counter
from dataclasses import replace
from ipaddress import ip_address

import pytest

from carp_protocol.election.health import HealthStatus
from carp_protocol.settings.config import HealthCheck, HttpGet
from carp_sidecar.health_checks import monitor
from carp_sidecar.health_checks.pod_checks import PodChecks
from carp_sidecar.kernel.links import Links

SERVICES = range(1, 9)
PERIOD_S = 0.5
SOON_S = PERIOD_S + 0.01


def address_of(service):
    return ip_address("192.0.2.0") + service


def check_of(service):
    action = HttpGet(port=service)
    return HealthCheck(
        name="endpoint", action=action, period_s=PERIOD_S, timeout_s=1, failure_threshold=1, demotion=254
    )


class Node:
    """Each Service has a group, and the port of its number. The groups have two phases."""

    def __init__(self):
        self.with_pod = set(SERVICES) - {1, 2}
        self.fault = ""
        self.asked = Counter()
        self.pod_checks = PodChecks()
        self.checkers = {service: self._checker(service) for service in SERVICES}

    def _checker(self, service):
        checker = monitor.HealthChecker(
            Links(),
            lambda *_: None,
            lambda: None,
            spread=lambda: service / 10,
            phase=service % 2 / 8,
            pod_checks=self.pod_checks,
            addresses=lambda: [address_of(service)],
        )
        checker.update([check_of(service)])
        return checker

    async def kube_proxy(self, action, _timeout_s):
        self.asked[action.port] += 1
        await asyncio.sleep(60 if self.fault == "hangs" else 0.001)
        if self.fault == "dies":
            raise ConnectionRefusedError
        if self.fault == "is unhealthy" or action.port not in self.with_pod:
            raise monitor.CheckFailed("HTTP status 503", 503)
        return "HTTP status 200"

    def agent_sees(self, with_pod):
        self.pod_checks.expect({address_of(service): service in with_pod for service in SERVICES})

    def passing(self):
        good = HealthStatus.PASSING, HealthStatus.RECOVERING
        return {service for service, one in self.checkers.items() for _, status in one.standings() if status in good}

    async def requests_in_8_s(self):
        await asyncio.sleep(1)
        self.asked.clear()
        await asyncio.sleep(8)
        return self.asked


@pytest.fixture
async def node(virtual_time, monkeypatch):
    node = Node()
    monkeypatch.setattr(monitor, "_http_get", node.kube_proxy)
    node.agent_sees(node.with_pod)
    await asyncio.sleep(8.7 - asyncio.get_running_loop().time() % 4)  # The first checks have just begun a rest.
    yield node
    for checker in node.checkers.values():
        await checker.close()


async def test_only_one_passing_check_of_each_phase_keeps_its_period(node):
    assert await node.requests_in_8_s() == dict.fromkeys(SERVICES, 2) | {3: 16, 4: 16}


async def test_resting_checks_take_turns_so_that_no_burst_delays_the_adverts(node):
    for _ in range(16):
        node.asked.clear()
        await asyncio.sleep(PERIOD_S)
        assert len(node.asked.keys() - {3, 4}) <= 2


async def test_a_daemon_that_runs_late_does_not_take_kube_proxy_for_slow(node, monkeypatch):
    selector = asyncio.get_running_loop()._selector
    select = selector.select
    monkeypatch.setattr(selector, "select", lambda timeout: select(timeout + 0.11))
    asked = await node.requests_in_8_s()
    assert max(asked[service] for service in set(SERVICES) - {3, 4}) <= 3


async def test_no_check_rests_without_an_agent(node):
    node.pod_checks.expect({})
    assert await node.requests_in_8_s() == dict.fromkeys(SERVICES, 16)


async def test_an_agent_that_is_wrong_changes_no_result_and_keeps_only_that_check_busy(node):
    node.agent_sees(node.with_pod ^ {1, 8})
    assert await node.requests_in_8_s() == dict.fromkeys(SERVICES, 2) | dict.fromkeys((1, 3, 4, 8), 16)
    assert node.passing() == node.with_pod


async def test_a_users_check_of_the_same_name_never_rests(node):
    node.checkers[8].update([replace(check_of(8), demotion=10)])
    assert (await node.requests_in_8_s())[8] == 16


async def test_a_lost_pod_is_noticed_as_soon_as_the_agent_reports_it(node):
    node.with_pod.remove(7)
    node.agent_sees(node.with_pod)
    await asyncio.sleep(0.005)
    assert node.passing() == node.with_pod


@pytest.mark.parametrize("periods", range(8))
async def test_a_lost_pod_is_noticed_in_4_s_while_the_agent_hangs(node, periods):
    await asyncio.sleep(periods * PERIOD_S)
    node.with_pod.remove(8)
    await asyncio.sleep(4)
    assert node.passing() == node.with_pod


@pytest.mark.parametrize("fault,more_s", [("dies", 0), ("is unhealthy", 0), ("hangs", 1.1)])
@pytest.mark.parametrize("loses_sentinels", [False, True])
async def test_all_checks_notice_a_fault_of_kube_proxy_within_a_period(node, fault, more_s, loses_sentinels):
    if loses_sentinels:
        await node.checkers[3].close()
        node.with_pod.remove(4)
        node.agent_sees(node.with_pod)
        await asyncio.sleep(0.1)
    node.fault = fault
    await asyncio.sleep(SOON_S + more_s)
    assert not node.passing()


async def test_each_change_is_noticed_within_a_period_whoever_learns_of_it_first(node):
    chance = random.Random(1)
    for _ in range(60):
        with_pod = node.with_pod ^ set(chance.sample(SERVICES, 2))
        if chance.random() < 0.5:
            node.agent_sees(with_pod)
        else:
            node.with_pod = with_pod
        await asyncio.sleep(chance.choice([0, 0.001, 0.3, 2]))
        node.with_pod = with_pod
        node.agent_sees(with_pod)
        await asyncio.sleep(SOON_S)
        assert node.passing() == with_pod


def test_a_phase_is_filled_before_the_next_is_used_and_a_stopped_group_makes_room():
    pod_checks = PodChecks()
    assert Counter(pod_checks.take_phase() for _ in range(70)) == {0: 32, 1 / 8: 32, 2 / 8: 6}
    pod_checks.release_phase(0)
    assert [pod_checks.take_phase(), pod_checks.take_phase()] == [0, 2 / 8]


@pytest.mark.parametrize("late_s", [0.1, 0.3, 0.6, 0.85])
async def test_a_new_pod_counts_as_soon_as_kube_proxy_has_learned_of_it_too(node, late_s):
    node.agent_sees(node.with_pod | {1})
    await asyncio.sleep(late_s)
    node.with_pod.add(1)
    await asyncio.sleep(0.06)
    assert node.passing() == node.with_pod


async def test_many_new_pods_cause_no_burst_of_requests(node):
    node.with_pod.clear()
    node.agent_sees(())
    await asyncio.sleep(5)
    node.asked.clear()
    node.agent_sees(SERVICES)
    await asyncio.sleep(1)
    assert max(node.asked.values()) <= 3
