"""A handover to a member that the user names. Backups send nothing by themselves, so the master may never have received a packet of it."""

import pytest

from lab.sidecar import CALM, Sidecar, group, wait_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]


def test_a_master_that_was_restarted_hands_over_to_a_silent_backup(lab):
    def groups(advskew):
        shared = {"advskew": advskew, "sync_group": "gateway", **CALM}
        return [group("lan", 1, **shared), group("wan", 2, addresses=["10.77.0.101"], **shared)]

    def wait_for_both(master, *others):
        for name in ("lan", "wan"):
            wait_master(master, *others, name=name)

    first, second, third = (Sidecar(lab, host, groups(50 * rank)) for rank, host in enumerate(lab.members()))
    wait_for_both(first.start())
    wait_for_both(first, second.start(), third.start())
    second.stop()
    wait_for_both(first, second.start(), third)
    third.request("resign")  # Otherwise it would take over if the second were 25 ms late.
    first.cli("handover", "lan").check_returncode()
    wait_for_both(second, first, third)
    for name in ("lan", "wan"):
        third.wait_for(lambda one: one["master"] and one["master"]["source"] == "10.77.0.2", "follows the second", name=name)
    third.request("undemote")

    done = second.cli("handover", "lan", "--to", "10.77.0.3")
    assert (done.returncode, done.stderr) == (0, "")
    wait_for_both(third, first, second)
