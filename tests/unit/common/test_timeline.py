"""The timeline of a failover: which lines count, and what a page may contain.

`netns/test_timeline.py` has the logs of real members.
"""

import io
import json
import logging
import time
from typing import Any

from carp_common.timeline.events import last_failover
from carp_common.timeline.page import timeline_page
from carp_sidecar.runtime import logs as daemon_logs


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


def test_a_backup_that_bridges_a_short_pause_is_the_last_failover() -> None:
    back = line(40.9, event="transition", reason="better-master", **{"from": "MASTER", "to": "BACKUP"})
    failover = last_failover("web", {"a": [takeover(1)], "b": [takeover(40), back]})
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


def test_the_log_of_the_former_master_alone_shows_the_last_move():
    down = takeover(30, master="10.0.0.2", **{"from": "HANDOVER", "to": "BACKUP"})
    rebooted = takeover(50, **{"from": "INIT", "to": "BACKUP"})
    for log in ([takeover(1), down, rebooted], [down]):
        failover = last_failover("web", {"a": log})
        assert (failover.headline, failover.began.second) == ("a gave up web to 10.0.0.2", 30)
    assert last_failover("web", {"a": [takeover(1), rebooted]}).headline == "a gave up web"
    assert last_failover("web", {"a": [takeover(1), down], "b": [takeover(20)]}).headline == "b took over web"


def test_a_log_in_the_text_format_has_the_same_timeline():
    change = json.loads(takeover(1, reason="master-timed-out", predecessor="10.0.0.1", silent_s=0.25))
    del change["msg"]
    moments = []
    level = logging.getLogger().level
    for log_format in ("json", "text"):
        stream = io.StringIO()
        handler = daemon_logs.configure(log_format, "info", stream=stream)
        daemon_logs.log_change(logging.getLogger("timeline"), change)
        handler.close()
        logging.getLogger().setLevel(level)
        moments.append(last_failover("web", {"b": stream.getvalue().splitlines()}).moments)
    assert len(moments[0]) == 2
    assert moments[0] == moments[1]


def test_many_takeovers_take_no_quadratic_time():
    log = [takeover(number / 1000) for number in range(10_000)]
    began = time.process_time()
    assert last_failover("web", {"a": log}).began.second == 9
    assert time.process_time() - began < 3


def test_the_logs_of_all_members_show_a_takeover_that_ended_with_the_return_of_the_master():
    gave_way = takeover(30, reason="better-master", **{"from": "MASTER", "to": "BACKUP"})
    failover = last_failover("web", {"a": [takeover(1)], "b": [takeover(27), gave_way]})
    assert (failover.headline, [event.after_s for event in failover.moments]) == ("b took over web", [0, 3])
