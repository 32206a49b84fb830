"""Groups in which some members run the election of 0.3.0 or 0.4.0, as during an upgrade."""

import importlib
import sys
from itertools import combinations, permutations
from types import ModuleType

import pytest

from carp_protocol.effects import PacketRejected
from carp_protocol.settings.config import Preemption
from lab.released import unpack
from simulation.bsd_members import FreeBsd
from simulation.bsd_settings import config_beside
from simulation.successors import (
    DOWN,
    LEAVES,
    LIMITED,
    LOSSLESS,
    advertise,
    demote,
    established,
    overtake,
    serves_throughout,
)
from simulation.world import World

pytestmark = pytest.mark.acceptance  # They need the history of the checkout.

SHARED = ("config", "counter", "effects", "errors", "failure_detector", "reason")
"""The types through which the simulated host talks to an engine. They decide nothing that changed."""


def engine_module(commit, folder):
    package = ModuleType(f"carp_protocol_{commit}")
    package.__path__ = [str(unpack(commit, folder) / "sidecar/carp_protocol")]
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, package.__name__, package)
        for name in SHARED:
            patch.setitem(sys.modules, f"{package.__name__}.{name}", importlib.import_module(f"carp_protocol.{name}"))
        return importlib.import_module(f"{package.__name__}.engine")


@pytest.fixture(scope="module")
def without_claims(tmp_path_factory):
    """The class ``Engine`` of 0.4.0."""
    return engine_module("5f5ab707", tmp_path_factory.mktemp("released")).Engine


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """The class ``Engine`` of 0.3.0."""
    released = engine_module("e3a27670", tmp_path_factory.mktemp("released"))

    class OldEngine(released.Engine):
        def set_demotion(self, name, amount, now, fitness=released.Fitness.ABLE):
            known = released.Fitness.__members__.get(fitness.name, released.Fitness.UNREACHABLE)
            super().set_demotion(name, amount, now, known)

        def packets_sent(self, now):
            self.lease_ends_at(now)

    return OldEngine


def mixtures(count):
    """Each way to choose the old members, so that both versions take part."""
    return [chosen for size in range(1, count) for chosen in combinations(range(1, count + 1), size)]


def assert_one_lasting_master(world):
    (master,) = world.masters()
    since = world.now
    world.run(12)
    assert world.masters() == [master]
    assert world.longest_overlap_s(since) == world.longest_gap_s(since) == 0
    effects = [effect for host in world.hosts.values() for _, effect in host.effects]
    assert {effect.reason for effect in effects if isinstance(effect, PacketRejected)} <= {"unverified", "replay"}


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("priorities", [(100,) * 3, (101, 100, 99), (255,) * 3, (100,) * 5], ids=str)
def test_close_priorities_end_with_one_master(old, priorities, leave):
    for seed, numbers in enumerate(mixtures(len(priorities))):
        world = established(priorities, seed, dict.fromkeys(numbers, old))
        LEAVES[leave](world, 1)
        assert serves_throughout(world, 0.5) or leave not in LOSSLESS
        world.run(1)
        assert_one_lasting_master(world)


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("numbers", mixtures(3), ids=str)
def test_a_late_backup_of_the_new_version_takes_the_addresses(old, numbers, leave):
    world = established((200, 150, 100), versions=dict.fromkeys(numbers, old))
    overtake(world, leave)
    assert serves_throughout(world, 2)
    assert world.masters() == [3 if 2 in numbers else 2]
    assert_one_lasting_master(world)


@pytest.mark.parametrize("numbers", mixtures(2), ids=str)
def test_a_stale_advert_costs_at_most_one_turn_of_the_successor(old, numbers):
    world = established((200, 100), versions=dict.fromkeys(numbers, old))
    world.set_weather(jitter_s=0.0)
    stale = world.freeze_before_sending(1)
    world.run(3)
    since = world.now
    world.thaw_and_send(1, stale)
    world.run(1)
    assert world.longest_gap_s(since) < 0.1
    assert_one_lasting_master(world)


@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("apart_s", [0.0, 0.0003, 0.1, 0.6])
def test_equal_compatible_masters_never_both_step_down(old, number, apart_s):
    world = World([config_beside(FreeBsd, advskew=0)] * 2)
    world.hosts[number].version = old
    world.network.partition({1}, {2})
    world.boot()
    world.run(5)
    since = world.now
    world.network.heal()
    for member in world.hosts:
        world.do(member, advertise)
        world.run(apart_s)
    world.run(2)
    assert world.longest_gap_s(since) == 0
    assert_one_lasting_master(world)


@pytest.mark.parametrize("numbers", mixtures(3), ids=str)
@pytest.mark.parametrize("limited", [1, 2, 3])
def test_both_versions_prefer_a_new_member_that_some_clients_reach(old, numbers, limited):
    world = established((200, 150, 100), versions=dict.fromkeys(numbers, old), preemption=Preemption(enabled=True))
    for number in world.hosts:
        demote(world, number, *(LIMITED if number == limited else DOWN))
    assert world.masters() == [limited] or limited in numbers
    assert_one_lasting_master(world)


@pytest.mark.parametrize("priorities", [*permutations((200, 100)), *permutations((200, 150, 100))], ids=str)
def test_a_split_with_members_that_send_no_claim_ends_with_one_of_its_masters(without_claims, priorities):
    for numbers in mixtures(len(priorities)):
        world = established(priorities, versions=dict.fromkeys(numbers, without_claims))
        world.network.partition(*({number} for number in world.hosts))
        world.run(4)
        assert world.masters() == list(world.hosts)
        world.network.heal()
        assert serves_throughout(world, 1), numbers
        assert len(priorities) - len(numbers) > 1 or world.masters() == [priorities.index(200) + 1]
        assert_one_lasting_master(world)
