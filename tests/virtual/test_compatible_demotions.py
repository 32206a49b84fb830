"""In Compatible mode, a demotion moves the address although no member preempts."""

import pytest

from lab.hosts.sidecar import group
from virtual.observe import demotions

CHECK = {"name": "web", "exec": {"command": ["/check"]}, "period": "1s", "failure_threshold": 1}


def start(world, advskews):
    hosts = world.add_hosts(len(advskews))
    for host, advskew in zip(hosts, advskews, strict=True):
        authentication = {"mode": "Compatible", "key": "password"}
        fields = {"authentication": authentication, "advertisement_interval": "1s", "health_checks": [CHECK]}
        host.configure(group(advskew=advskew, **fields))
        (host.directory / "sidecar.toml").chmod(0o600)
    return world.start_in_order(*hosts)


def set_healthy(host, is_healthy):
    host.service("/check").exit_code = 0 if is_healthy else 1


@pytest.mark.sampled(2)
@pytest.mark.parametrize("advskews", [(0, 200), (100, 50), (100, 100)], ids=str)
@pytest.mark.parametrize("cause", ["demote", "check"])
def test_a_demoted_master_gives_way_and_does_not_come_back(world, cause, advskews):
    a, b = start(world, advskews)
    a.request("demote") if cause == "demote" else set_healthy(a, False)
    assert (world.watch(4), b.takeovers()) == (["a", "b"], ["master-demoted"])
    a.request("undemote") if cause == "demote" else set_healthy(a, True)
    assert (world.watch(20), demotions(a)) == (["b"], {})


def test_a_check_that_fails_everywhere_moves_nothing(world):
    a, b = start(world, (100, 50))
    set_healthy(b, False)
    world.run(2)
    set_healthy(a, False)
    assert world.watch(20) == ["a"]
    set_healthy(b, True)
    assert world.watch(6) == ["a", "b"]


def test_a_backup_in_maintenance_replaces_a_master_that_cannot_serve(world):
    a, b = start(world, (0, 100))
    b.request("demote")
    set_healthy(a, False)
    assert world.watch(20) == ["a", "b"]
