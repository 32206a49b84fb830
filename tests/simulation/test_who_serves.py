"""In any history, the master is a member that can serve, if there is one. SEEDS=2000 runs more histories."""

import os

import pytest

from carp_protocol.fitness import Fitness
from simulation.bsd_members import FreeBsd, OpenBsd
from simulation.service_oracle import History, Machine, MixedHistory

EVENTS = 40


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "20"))))
def test_the_master_can_serve_if_any_member_can(seed):
    history = History(seed)
    history.run(EVENTS)
    assert history.checks_made


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "10"))))
@pytest.mark.parametrize("kernel", [FreeBsd, OpenBsd])
def test_the_master_can_serve_if_any_member_can_beside_a_bsd(kernel, seed):
    history = MixedHistory(seed, kernel)
    history.run(EVENTS)
    assert history.checks_made


class OnlyDemotions(Machine):
    def demote(self, name, amount, *_fitness):
        super().demote(name, amount, Fitness.ABLE)


def test_the_oracle_rejects_members_that_compare_only_demotions():
    def run_all():
        for seed in range(20):
            History(seed, OnlyDemotions).run(EVENTS)

    with pytest.raises(AssertionError, match="is master and cannot serve"):
        run_all()
