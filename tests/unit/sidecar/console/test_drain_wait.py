"""``demote --drain`` and ``handover --drain`` wait for the open connections, and say what became of them."""

import json
from types import SimpleNamespace

import pytest

from carp_sidecar.cli import main
from carp_sidecar.console import client, drain_wait, views
from unit.fake_daemon import group_status
from unit.sidecar.served_daemon import MASTER, Served

UNSHARED = {"state": "Unshared", "reason": "no backup has it", "connections": 2}


def web(state, **fields):
    draining = {"state": state, "connections": 0, "remaining_s": 90, "reset": 0, "reason": ""} | fields
    role = {"state": "MASTER", "master": MASTER} if state in ("Serving", "Off") else {}
    return group_status("web", draining=draining, **role)


@pytest.fixture
def demote(tmp_path, capsys, monkeypatch):
    """Runs the command against a daemon whose group has the next of these statuses after each pause."""
    served = Served(tmp_path / "control.sock")
    monkeypatch.setattr("carp_sidecar.console.client._DEMOTION_WAIT_S", 0.0)

    def run(first, *later, options=(), command="demote"):
        now, coming = [0.0], list(later)

        def sleep(seconds):
            now[0] += seconds
            if coming:
                served.daemon.document["groups"] = [coming.pop(0)]

        monkeypatch.setattr(drain_wait, "time", SimpleNamespace(monotonic=lambda: now[0], sleep=sleep))
        served.daemon.document["groups"] = [first]
        code = main([command, "web", "--drain", "--socket", str(served.path), *options])
        return code, *capsys.readouterr()

    yield run
    served.close()


def test_each_new_count_is_shown_once(demote):
    counts = [web("Draining", connections=count) for count in (3, 3, 1, 0)]
    code, out, _ = demote(web("Serving"), *counts, web("Idle"))
    assert (code, out.splitlines()[2:]) == (
        0,
        [
            "web: 3 connections still need this host, for at most 1m30s",
            "web: 1 connection still needs this host, for at most 1m30s",
            "web: all connections have finished",
        ],
    )


@pytest.mark.parametrize(
    "end, words",
    [
        (web("Idle", reset=1, reason="of a filter"), "web: 1 connection was reset, because of a filter"),
        (web("Serving"), "web: this host is master, so its connections still need it"),
        (web("Off", reason="of a hook"), "web: the draining has ended, because of a hook"),
        (group_status("web"), "a reload has ended the draining of group web"),
    ],
)
def test_anything_but_finished_connections_fails(demote, end, words):
    code, out, err = demote(web("Serving"), end)
    assert code == 1
    assert words in out + err


@pytest.mark.parametrize(
    "group, why",
    [
        (web("Off", reason="of a hook"), "of a hook"),
        (web("Serving", reason="of a check"), "of a check"),
        (group_status("web", state="MASTER"), "it has no drain_for"),
        (web("Serving") | {"client_list": UNSHARED}, "it needs the list of clients, and no backup has it"),
    ],
)
def test_a_master_that_would_reset_its_connections_is_not_demoted(demote, group, why):
    code, out, err = demote(group)
    assert (code, out) == (1, "")
    assert f"nothing was moved, because group web cannot drain: {why}" in err


def test_a_master_is_asked_to_hand_over_before_the_wait(demote, monkeypatch):
    monkeypatch.setattr(client, "handover", lambda _: 7)
    assert demote(web("Serving"), command="handover") == (7, "", "")


def test_a_master_without_a_client_list_in_its_status_may_drain(demote):
    master = web("Serving")
    del master["client_list"]
    assert demote(master, web("Idle"))[0] == 0


def test_a_second_handover_resumes_the_wait(demote):
    moved = web("Draining", connections=2) | {"master": MASTER | {"local": False}}
    code, out, _ = demote(moved, web("Idle"), command="handover")
    lines = ["web: 2 connections still need this host, for at most 1m30s", "web: all connections have finished"]
    assert (code, out.splitlines()) == (0, [f"web: {MASTER['source']} is the master now", *lines])


def test_a_handover_that_is_resumed_before_it_has_ended_is_not_called_a_failure(demote):
    code, out, _ = demote(web("Serving") | {"state": "HANDOVER"}, web("Idle"), command="handover")
    assert (code, out) == (0, "web: all connections have finished\n")


def test_a_resumed_handover_prints_json_too(demote):
    code, out, _ = demote(web("Draining", connections=2), web("Idle"), command="handover", options=["-o", "json"])
    assert (code, json.loads(out)) == (0, {"ok": True, "result": None})


def test_the_resets_of_an_earlier_move_do_not_count(demote):
    code, out, _ = demote(web("Idle", reset=5))
    assert (code, out.splitlines()[-1]) == (0, "no connection needs this host")


@pytest.mark.parametrize(
    "reset, result", [(0, "all connections have finished"), (1, "1 connection was reset, because of a filter")]
)
def test_a_demotion_that_is_repeated_after_the_end_gives_the_result(demote, reset, result):
    ended = web("Idle", reset=reset, reason="of a filter" * reset)
    ended["demotion"] = {"total": 128, "excluded": False, "reasons": [{"name": "manual", "amount": 128}]}
    code, out, _ = demote(ended)
    assert (code, out.splitlines()[-1]) == (reset, f"web: {result}")


def test_if_possible_hands_over_only_the_groups_that_can_drain(tmp_path, capsys, monkeypatch):
    served = Served(tmp_path / "control.sock")
    groups = {
        "web": web("Serving"),
        "alone": web("Serving") | {"client_list": UNSHARED},
        "refused": web("Serving"),
        "stays": web("Serving"),
        "plain": group_status("plain", state="MASTER"),
        "backup": web("Idle", reset=5),
        "earlier": web("Draining", connections=1),
    }

    def show():
        served.daemon.document["groups"] = [one | {"name": name} for name, one in groups.items()]

    def hand_over(arguments):
        print(f"{arguments.group}: asked")
        if arguments.group == "refused":
            raise client.CommandFailed("no other host can serve")
        return int(arguments.group == "stays")

    def finish(_):
        groups.update(web=web("Idle"), earlier=web("Idle"))
        show()

    show()
    monkeypatch.setattr(client, "handover", hand_over)
    monkeypatch.setattr(drain_wait, "time", SimpleNamespace(monotonic=lambda: 0, sleep=finish))
    code = main(["handover", "*", "--drain", "--if-possible", "-o", "json", "--socket", str(served.path)])
    served.close()
    out, err = capsys.readouterr()
    assert (code, json.loads(out)["ok"]) == (0, True)
    assert err.splitlines() == [
        "web: asked",
        "alone: stays, because it cannot drain: it needs the list of clients, and no backup has it",
        "refused: asked",
        "refused: stays: no other host can serve",
        "stays: asked",
        "earlier: 1 connection still needs this host, for at most 1m30s",
        "web: all connections have finished",
        "earlier: all connections have finished",
    ]


def test_if_possible_does_not_wait_on_a_backup(demote):
    assert demote(web("Idle"), command="handover", options=["--if-possible"]) == (
        0,
        "no connection needs this host\n",
        "",
    )


def test_if_possible_needs_drain(capsys):
    with pytest.raises(SystemExit):
        main(["handover", "web", "--if-possible"])
    assert "--if-possible needs --drain" in capsys.readouterr().err


def test_with_json_the_progress_goes_to_stderr(demote):
    code, out, err = demote(web("Draining", connections=2), web("Idle"), options=["-o", "json"])
    assert (code, json.loads(out)["ok"]) == (0, True)
    assert "2 connections still need" in err


@pytest.mark.parametrize(
    "group, line",
    [
        (web("Serving"), "the open connections continue here after a planned move to a host with drain_for"),
        (web("Off", reason="of a hook"), "a planned move resets the open connections, because of a hook"),
        (
            web("Serving") | {"client_list": UNSHARED | {"reset_after_s": 3, "unprotected": []}},
            "a planned move resets the open connections, because it needs the list of clients, and no backup has it",
        ),
        (web("Draining", connections=2), "2 connections still need this host"),
        (web("Idle", reset=3, reason="of a filter"), "3 connections were reset, because of a filter"),
        (web("Idle"), "no connection needs this host"),
    ],
)
def test_the_detailed_status_says_what_becomes_of_the_connections(group, line):
    assert f"Draining:     {line}" in views.group_detail({"node": "a"}, group)
