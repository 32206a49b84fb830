"""Groups that have the same health check run it once, and each keeps its own thresholds."""

import asyncio
from dataclasses import replace

import pytest

from carp_protocol.election.health import HealthStatus
from carp_protocol.settings.config import HealthCheck, HttpGet
from carp_sidecar.health_checks import monitor
from carp_sidecar.health_checks.shared_checks import SharedChecks
from carp_sidecar.kernel.links import Links

CHECK = HealthCheck(name="web", action=HttpGet(port=80), period_s=1, timeout_s=1, failure_threshold=3)


class Host:
    def __init__(self):
        self.is_up = True
        self.answer_s = 0.01
        self.requests = 0
        self.open_requests = 0
        self.checkers = []
        self._shared = SharedChecks()

    async def server(self, _action, _timeout_s):
        self.requests += 1
        self.open_requests += 1
        was_up = self.is_up
        try:
            await asyncio.sleep(self.answer_s)
        finally:
            self.open_requests -= 1
        if not was_up:
            raise monitor.CheckFailed("HTTP status 503", 503)
        return "HTTP status 200"

    async def start(self, *checks):
        """Start a group for each check, at different moments, and let them find each other."""
        for check in checks:
            checker = monitor.HealthChecker(
                Links(), lambda *_: None, lambda: None, spread=float, shared_checks=self._shared
            )
            checker.update([check])
            self.checkers.append(checker)
            await asyncio.sleep(0.13)
        await asyncio.sleep(3)
        await asyncio.sleep(0.5 - len(checks) * 0.13 % 1 + 1)  # This is halfway between two attempts.
        self.requests = 0

    def passing(self):
        return [status is HealthStatus.PASSING for checker in self.checkers for _, status in checker.standings()]


@pytest.fixture
async def host(virtual_time, monkeypatch):
    made = Host()
    monkeypatch.setattr(monitor, "_http_get", made.server)
    yield made
    for checker in made.checkers:
        await checker.close()
    assert made.open_requests == 0


@pytest.mark.parametrize("groups, requests", [(1, 10), (5, 10), (32, 10), (33, 20)])
async def test_up_to_32_groups_send_one_request_in_each_period(host, groups, requests):
    await host.start(*[CHECK] * groups)
    await asyncio.sleep(10)
    assert (host.requests, host.passing()) == (requests, [True] * groups)


@pytest.mark.parametrize("change", [{"action": HttpGet(port=81)}, {"timeout_s": 0.5}])
async def test_checks_that_differ_are_not_shared(host, change):
    await host.start(CHECK, replace(CHECK, **change))
    await asyncio.sleep(10)
    assert host.requests == 20


async def test_each_group_fails_at_its_own_threshold(host):
    await host.start(replace(CHECK, name="other", failure_threshold=1), CHECK)
    host.is_up = False
    seen = []
    for _ in range(3):
        await asyncio.sleep(1)
        seen.append(host.passing())
    assert (seen, host.requests) == ([[False, True], [False, True], [False, False]], 3)


async def test_a_group_that_stops_during_an_attempt_leaves_the_result_to_the_others(host):
    await host.start(*[replace(CHECK, failure_threshold=1)] * 2)
    host.is_up = False
    host.answer_s = 0.4
    await asyncio.sleep(0.7)
    await host.checkers.pop(0).close()
    await asyncio.sleep(0.3)
    assert (host.requests, host.passing()) == (1, [False])


async def test_the_last_group_to_stop_ends_the_attempt(host):
    await host.start(CHECK, CHECK)
    host.answer_s = 0.9
    await asyncio.sleep(0.7)
    assert host.open_requests == 1


async def test_a_result_from_before_a_pause_does_not_confirm_a_group(host):
    await host.start(CHECK, CHECK)
    host.answer_s = 0.4
    await asyncio.sleep(0.6)
    host.is_up = False
    host.checkers[1].recheck()
    await asyncio.sleep(0.9)
    assert host.checkers[1].unconfirmed_demotion(0) > 0
