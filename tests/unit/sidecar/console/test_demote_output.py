"""``carp-sidecar demote`` says which addresses have moved."""

import itertools
import json

import pytest

from carp_sidecar.cli import main
from carp_sidecar.console import client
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
        (master(total=7, mode="Compatible"), "advskew is below the one that this host sends now"),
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


def test_a_group_whose_demotion_was_at_its_limit_is_listed_with_its_sync_group():
    groups = [master(name, 254, sync_group={"name": "gateway", "apart_s": 0}) for name in ("web", "tied")]
    assert [line.partition(":")[0] for line in effects(groups, groups)] == ["web", "tied"]


@pytest.mark.parametrize(
    "later, line, code",
    [
        (group_status("web"), "web: 172.27.27.13 has moved to 172.27.27.2", 0),
        (master(total=1, mode="Compatible"), "web: nothing has moved yet; 172.27.27.13 will move if", 1),
        (master(excluded=True, state="BACKUP", master=None), "web: 172.27.27.13 will move to another", 0),
    ],
)
def test_the_command_waits_for_a_successor(monkeypatch, capsys, later, line, code):
    statuses = itertools.chain([master(), master(total=1), master(total=1)], itertools.repeat(later))
    monkeypatch.setattr(client, "_DEMOTION_WAIT_S", 0.2)
    monkeypatch.setattr(client, "_run_command", lambda *_: 0)
    monkeypatch.setattr(client, "_groups_if_known", lambda _: {"web": next(statuses)})
    assert main(["demote", "web", "1"]) == code
    assert capsys.readouterr().out.startswith(line)


def test_a_compatible_backup_gets_the_time_of_its_timer(monkeypatch):
    waiting = master(total=128, mode="Compatible", interval_s=10)
    statuses = itertools.chain([waiting] * 4, itertools.repeat(group_status("web")))
    monkeypatch.setattr(client, "_DEMOTION_WAIT_S", 0.0)
    monkeypatch.setattr(client, "_run_command", lambda *_: 0)
    monkeypatch.setattr(client, "_groups_if_known", lambda _: {"web": next(statuses)})
    assert main(["demote", "web"]) == 0


def test_the_command_prints_the_effects_only_as_text(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(client, "_DEMOTION_WAIT_S", 0.0)
    served = Served(tmp_path / "control.sock")
    served.daemon.document["groups"] = [master(total=1)]
    command = ["demote", "web", "1", "--socket", str(served.path)]
    try:
        assert main(command) == 1
        assert capsys.readouterr().out.startswith("web: demoted\nweb: nothing has moved, so this host still has")
        assert main([*command, "-o", "json"]) == 1
        out, err = capsys.readouterr()
        assert json.loads(out)["ok"]
        assert err.startswith("web: nothing has moved")
        served.daemon.document["groups"] = [group_status("web")]
        assert main(command) == 0
        assert capsys.readouterr().out == "web: demoted\nnothing moves, because this host is not the master\n"
        assert main([*command, "-o", "json"]) == 0
        answer = json.loads(capsys.readouterr().out)
        assert (answer["ok"], answer["result"]) == (True, None)
    finally:
        served.close()
