"""If the master's death would leave the address unserved, `status --check` fails on some host beforehand."""

import math
import tomllib

import pytest

from carp_common.status.notes import has_fault
from carp_sidecar.console.views import status_table
from chaos.connections.plan import Step
from chaos.sweep.cells import all_cells
from chaos.sweep.virtual.play import running_site
from virtual.host import CHECK, Program

SETUPS = [cell for cell in all_cells() if cell.layer == "virtual" and cell.step == Step("death")]
NOTICE_S = 14
"""A master reports a fault of its backups after 10 s."""
FAILOVER_S = 8
OWN_CHECK = CHECK | {"name": "own", "exec": {"command": ["/own"]}, "period": "1s"}


@pytest.fixture
def has_client_list():
    return True


def command(name, **fields):
    return lambda host: host.request(name, **fields)


def check(exit_code=1, takes_s=0.0, **fields):
    """Reload a host with a further health check in its first group, which does not pass."""

    def change(host):
        host.programs["/own"] = Program(exit_code=exit_code, takes_s=takes_s)
        first, *others = tomllib.loads((host.directory / "sidecar.toml").read_text())["group"]
        checks = [*first.get("health_checks", []), OWN_CHECK | fields]
        host.reload(first | {"health_checks": checks}, *others)

    return change


CAUSES = {
    "exclude": command("demote", group="*", exclude=True),
    "exclude-one-group": command("demote", group="default", exclude=True),
    "resign": command("resign", group="*"),
    "demote": command("demote", group="*"),
    "stop": lambda host: host.stop(),
    "unplug": lambda host: host.unplug(),
    "check-demotes": check(),
    "check-excludes": check(demotion="Exclude"),
    "check-hangs": check(0, math.inf, demotion="Exclude"),
    "check-has-not-begun": check(0, demotion="Exclude", initial_delay="60s"),
    "check-named-endpoint": check(name="endpoint", demotion="Exclude"),
}


def is_green(host):
    return host.daemon is not None and not has_fault(host.status())


def assert_rule(cell, cause):
    with running_site(cell, 0) as site:
        world = site.world
        master, *backups = world.hosts
        assert all(map(is_green, world.hosts))
        for backup in backups:
            CAUSES[cause](backup)
        world.run(NOTICE_S)
        if all(map(is_green, world.hosts)):
            master.cut_power()
            world.run(FAILOVER_S)
            assert site.client.server in [one.name for one in backups], "all hosts were green, but none serves"


@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.sampled(2)
def test_a_master_without_a_client_list_is_not_green_in_vain(cause):
    assert_rule(SETUPS[0]._replace(traits=frozenset({"sync"})), cause)


@pytest.mark.acceptance
@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.parametrize("cell", SETUPS, ids=lambda cell: cell.name.split("/")[1])
def test_no_setup_of_the_sweep_is_green_in_vain(cell, cause):
    assert_rule(cell, cause)


@pytest.mark.parametrize("cause", ["exclude", "resign"])
@pytest.mark.parametrize(
    "fields",
    [{"reset_after": "Never"}, {"health_checks": [CHECK | {"name": "primary", "demotion": "Exclude"}]}],
    ids=["never", "primary"],
)
def test_a_backup_that_a_command_has_excluded_fails_until_undemote(world, fields, cause):
    a, b = world.start_group(2, **fields)
    b.service().exit_code = 1
    world.run(3)
    assert (is_green(a), is_green(b)) == (True, True)
    CAUSES[cause](b)
    assert not is_green(b)
    assert status_table(b.status())[-1].endswith("so this host cannot take over; run `carp-sidecar undemote`")
    b.request("undemote")
    assert is_green(b)


def test_a_demoted_backup_is_green_because_it_takes_over(world):
    a, b = world.start_group(2, reset_after="Never")
    b.request("demote")
    assert is_green(b)
    a.cut_power()
    assert world.watch(2)[-1] == "b"
