"""Tests what the groups of one host share: polls of the kernel, and the finding that a host is dead."""

from collections import Counter

import pytest

from carp_agent.report.build import StatusInput
from lab.fakes.watched import build_json
from lab.hosts.sidecar import group
from virtual.world import World

SAME_PHASE = (3, 6)
"""VHIDs whose adverts leave at the same point of the interval."""
OTHER_PHASE = (3, 1)


def start(world, vhids, addresses):
    for host in world.add_hosts(2):
        places = zip(vhids, addresses, strict=True)
        host.configure(*(group(f"g{vhid}", vhid, addresses=[one], advskew=host.number - 1) for vhid, one in places))
    hosts = world.start_in_order(*world.hosts)
    world.run(2)
    return hosts


def just_before_an_advert(world, master, name):
    sent = master.group(name)["adverts"]["sent"]
    world.until(lambda: master.group(name)["adverts"]["sent"] > sent)
    world.run(0.195)


@pytest.mark.parametrize("vhids, moved", [(SAME_PHASE, 2), (OTHER_PHASE, 1)])
def test_a_short_pause_moves_no_address_family_whose_adverts_were_not_due(world, vhids, moved):
    a, b = start(world, vhids, ["10.77.0.100", "fd77::65"])
    just_before_an_advert(world, a, "g3")
    a.cut()
    a.freeze(0.1)
    world.run(0.0999)
    a.heal()
    world.run(0.5)
    assert len(b.takeovers()) == moved


class CountingSysctls(dict):
    def __init__(self, values):
        super().__init__(values)
        self.reads = Counter()

    def get(self, path, default=None):
        self.reads[path] += 1
        return super().get(path, default)


def test_the_groups_of_a_host_share_their_polls(world, monkeypatch):
    (a,) = world.add_hosts(1)
    world.start_in_order(a.configure(*(group(f"g{n}", n, addresses=[f"10.77.0.{100 + n}"]) for n in range(1, 21))))
    sysctls = a.kernel.sysctls = CountingSysctls(a.kernel.sysctls)
    read_proc = a.kernel.read_proc
    monkeypatch.setattr(a.kernel, "read_proc", lambda path: sysctls.reads.update([path]) or read_proc(path))
    world.run(3)
    assert sysctls.reads["ipv4/conf/eth0/arp_ignore"]
    assert max(sysctls.reads.values()) <= 5  # Once for each tick.


@pytest.mark.parametrize("fault", ["cut_power", "begin_stop"])
def test_a_move_changes_no_report_of_a_backup_that_omits_the_master(tmp_path, fault):
    """Otherwise every node of a large cluster would write its CarpNode at once."""

    def report(host):
        given = StatusInput(host.status(), time="", agent_version="", omit_master_of=host.daemon.group_names())
        (entry,) = build_json(given, {})["groups"]
        return entry | {"since": None, "clientList": None}  # The agent keeps the first, and paces the second.

    with World(tmp_path, has_client_list=True) as world:
        a, b, c = world.start_group(3)
        world.run(5)
        before = report(c)
        getattr(a, fault)()
        for _ in range(100):
            world.run(0.05)
            assert report(c) == before
        assert world.masters() == b.name
