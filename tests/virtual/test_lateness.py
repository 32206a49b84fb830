"""A sidecar that lacks processor time says so, and an idle one runs its checks together."""

from dataclasses import replace
from itertools import pairwise

import pytest

from carp_sidecar.group import runner
from carp_sidecar.health_checks import monitor
from lab.hosts.sidecar import group


def starve(world, host, seconds):
    for _ in range(round(seconds / 0.25)):
        host.freeze(0.24)
        world.run(0.25)


@pytest.mark.parametrize("is_pod, remedy", [(True, "sidecar.resources.requests.cpu"), (False, "CPU weight")])
def test_a_starved_sidecar_names_the_remedy_until_its_timers_are_on_time(world, is_pod, remedy):
    (a,) = world.add_hosts(1)
    a.is_pod = is_pod
    world.start_in_order(a.configure(group(advertisement_interval="1s")))
    starve(world, a, 30)
    assert str(a.log()).count("lacks processor time") == 1
    assert remedy in str(a.log())
    world.run(60)
    assert "on time again" in str(a.log())


def test_a_few_pauses_are_no_lack_of_processor_time(world):
    (a,) = world.start_group(1, advertisement_interval="1s")
    for _ in range(10):
        a.freeze(1.5)
        world.run(10)
    assert "lacks processor time" not in str(a.log())


@pytest.mark.parametrize(
    "is_from_operator, name, moments", [(True, "endpoint", 1), (True, "of-a-user", 5), (False, "endpoint", 5)]
)
def test_only_the_checks_of_services_run_together_and_none_is_late(world, monkeypatch, is_from_operator, name, moments):
    asked_at = {}

    async def answer(action, _timeout_s):
        asked_at.setdefault(action.port, []).append(world.now)
        return "HTTP status 200"

    def service(vhid):
        check = {"name": name, "http_get": {"port": 30_000 + vhid}, "period": "500ms"}
        return group(f"g{vhid}", vhid, addresses=[f"10.77.0.{100 + vhid}"], health_checks=[check])

    create = runner.GroupRunner.__init__
    monkeypatch.setattr(
        runner.GroupRunner,
        "__init__",
        lambda self, config, *rest: create(self, replace(config, is_from_operator=is_from_operator), *rest),
    )
    monkeypatch.setattr(monitor, "_http_get", answer)
    (a,) = world.add_hosts(1)
    a.configure(*map(service, range(30, 35))).start()
    world.run(10)
    gaps_s = [later - earlier for times in asked_at.values() for earlier, later in pairwise(times)]
    assert max(gaps_s) == pytest.approx(0.5)
    assert len(gaps_s) <= 5 * 21
    a.freeze(3)
    world.run(10)
    assert len({round(times[-1] % 0.5, 4) for times in asked_at.values()}) == moments
