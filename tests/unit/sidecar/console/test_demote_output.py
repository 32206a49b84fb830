"""``carp-sidecar demote`` says which addresses will move."""

import json

import pytest

from carp_sidecar.cli import main
from carp_sidecar.console.demotion_effects import demotion_effects
from unit.fake_daemon import group_status
from unit.sidecar.served_daemon import MASTER, Served


def master(name="web", total=0, *, excluded=False, **fields):
    demotion = {"total": total, "excluded": excluded, "reasons": []}
    return group_status(name, **{"state": "MASTER", "master": MASTER, "demotion": demotion} | fields)


def effects(before, after, named="web"):
    return [*demotion_effects(named, {one["name"]: one for one in before}, {one["name"]: one for one in after})]


@pytest.mark.parametrize(
    "after, words",
    [
        (master(total=1), "will move to a member that can serve and is demoted by less than 1, whatever its priority"),
        (master(total=1, peers=[]), "will probably stay here"),
        (master(total=5, peers=[{"demotion": 5}]), "knows no member that is demoted by less than 5"),
        (master(excluded=True, state="HANDOVER"), "no host will answer if there is none"),
        (master(total=7, mode="Compatible"), "has preemption and an advskew below 107"),
        (master(total=200, mode="Compatible"), "an advskew below 240"),
        (group_status("web"), "has moved to 172.27.27.2"),
    ],
)
def test_a_master_says_where_its_addresses_go(after, words):
    (line,) = effects([master()], [after])
    assert line.startswith("web: 172.27.27.13 ")
    assert words in line


def test_the_groups_of_a_sync_group_are_listed_and_no_others():
    before = [master("web"), master("tied"), master("apart"), group_status("backup"), master("removed")]
    after = [master("web", 1), master("tied", 1), master("apart"), group_status("backup")]
    assert [line.partition(":")[0] for line in effects(before, after)] == ["web", "tied"]
    assert [line.partition(":")[0] for line in effects(before, after, "*")] == ["web", "tied", "apart"]


def test_the_command_prints_the_effects_only_as_text(tmp_path, capsys):
    served = Served(tmp_path / "control.sock")
    served.daemon.document["groups"] = [master(total=1)]
    command = ["demote", "web", "1", "--socket", str(served.path)]
    try:
        assert main(command) == 0
        assert capsys.readouterr().out.startswith("web: demoted\nweb: 172.27.27.13 will move to a member")
        assert main([*command, "-o", "json"]) == 0
        answer = json.loads(capsys.readouterr().out)
        assert (answer["ok"], answer["result"]) == (True, None)
    finally:
        served.close()
