"""The timeline of a failover: which lines count, and what a page may contain.

`netns/test_timeline.py` has the logs of real members.
"""

import json
from typing import Any

from carp_common.timeline import last_failover
from carp_common.timeline_page import timeline_page


def line(second: float, **fields: Any) -> str:
    return json.dumps({"time": f"2026-03-01T12:00:{second:06.3f}Z", "group": "web"} | fields)


def takeover(second: float, **fields: Any) -> str:
    return line(
        second, **({"event": "transition", "from": "BACKUP", "to": "MASTER", "msg": "BACKUP -> MASTER: why"} | fields)
    )


def test_only_the_last_failover_of_the_group_counts() -> None:
    logs = {
        "a": [
            takeover(5),
            takeover(40, group="db"),
            takeover(50, **{"from": "HANDOVER"}),
            "no JSON",
            "[]",
            '{"group": "web"}',
        ],
        "b": [
            "2026-03-01T12:00:21Z stdout F " + takeover(21, predecessor="10.0.0.1", silent_s=0.2),
            line(21.1, event="config"),
        ],
    }
    failover = last_failover("web", logs)
    assert failover
    assert (failover.master, failover.reason) == ("b", "why")
    assert [(moment.after_s, moment.member, moment.state) for moment in failover.moments] == [
        (-0.2, "b", ""),
        (0.0, "b", "MASTER"),
    ]


def test_a_member_that_loses_a_race_is_not_shown_as_the_new_master() -> None:
    lost = line(1.2, event="transition", reason="better-master", **{"from": "MASTER", "to": "BACKUP"})
    failover = last_failover("web", {"b": [takeover(1.1)], "c": [takeover(1.102), lost]})
    assert failover
    assert failover.master == "b"


def test_a_master_that_was_quiet_for_long_has_a_column_until_it_is_dead() -> None:
    failover = last_failover("web", {"a": [takeover(1)], "b": [takeover(40, predecessor="10.0.0.1", silent_s=0.2)]})
    assert failover
    assert failover.states == {"a": "MASTER", "b": ""}
    page = timeline_page(failover)
    assert '<td class="MASTER"></td><td class="">the last advert of 10.0.0.1' in page
    assert '<td class=""></td><td class="MASTER">BACKUP -&gt; MASTER' in page


def test_without_a_takeover_there_is_no_failover() -> None:
    assert last_failover("web", {"a": [line(1, event="link", state="up")]}) is None
    assert last_failover("web", {}) is None


def test_a_page_shows_what_logs_contain_as_text() -> None:
    failover = last_failover("web", {"<b>": [takeover(1, msg="BACKUP -> MASTER: <script>alert(1)</script>")]})
    assert failover
    page = timeline_page(failover)
    assert "<script" not in page
    assert "&lt;b&gt; took over web" in page
