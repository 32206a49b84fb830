"""A change makes the planner work only on the groups that it concerns. ``test_planner_cost.py`` measures the time."""

from unittest.mock import Mock

import pytest

from carp_operator.groups import planner
from carp_operator.groups.world import Changes
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster


@pytest.fixture
@prebuilt
def cluster():
    made = Cluster()
    made.apply_group("web")
    for number, name in enumerate(("inner", "outer")):
        made.apply_group(name, f"10.77.0.{110 + number}", syncGroup="router")
    made.apply_group("other", "10.77.0.120")
    made.settle()
    made.now += 100
    made.settle()
    return made


CHANGES = {
    "nothing": (lambda _: None, "", ""),
    "a report": (lambda cluster: cluster.agents["b"].seen.update(web={"warnings": ["look"]}), "", "web"),
    "a spec": (lambda cluster: cluster.apply_group("web", macAddress="Interface"), "web", "web"),
    "a spec in a sync group": (
        lambda cluster: cluster.apply_group("inner", "10.77.0.110", syncGroup="router", macAddress="Interface"),
        "inner outer",
        "inner outer",
    ),
}


@pytest.mark.parametrize("change, decided, reviewed", CHANGES.values(), ids=CHANGES)
def test_only_the_affected_groups_are_decided_once_and_get_a_new_status(
    cluster, monkeypatch, change, decided, reviewed
):
    for name in ("allocate", "decide", "build_status"):
        monkeypatch.setattr(planner, name, Mock(wraps=getattr(planner, name)))
    change(cluster)
    cluster.settle()
    assert [one.args[1].name for one in planner.decide.call_args_list] == decided.split()
    assert {one.args[0].group.name for one in planner.build_status.call_args_list} == set(reviewed.split())
    assert planner.allocate.call_count == (1 if decided else 0)
    assert cluster.plan() == planner.Plan()


@pytest.mark.parametrize("field", ["groups", "reports", "statuses", "nodes", "written"])
def test_the_changes_of_a_failed_round_join_the_newer_ones(field):
    changes = Changes(**{field: {"new"}}, services=True)
    changes.add(Changes(**{field: {"old"}}))
    assert changes == Changes(**{field: {"new", "old"}}, services=True)
