"""A conntrack table that is nearly full is a warning for as long as it lasts."""

from types import SimpleNamespace
from unittest.mock import Mock, call

from carp_agent.node_checks.conntrack_table import ConntrackTable


def test_the_warning_begins_at_95_percent_and_ends_below_90(tmp_path):
    logged = []
    log = SimpleNamespace(warning=lambda *_, **__: logged.append("full"), info=lambda *_, **__: logged.append("room"))
    table = ConntrackTable(log, tmp_path)
    table.review()  # The node has no conntrack yet.
    (tmp_path / "nf_conntrack_max").write_text("1000\n")
    for count, expected in (949, []), (950, ["full"]), (1000, []), (900, []), (899, ["room"]), (949, []):
        (tmp_path / "nf_conntrack_count").write_text(f"{count}\n")
        table.review()
        assert logged == expected, count
        logged.clear()


def test_the_warning_has_a_remedy_and_shares_its_condition_with_the_line_that_ends_it(tmp_path):
    log = Mock()
    table = ConntrackTable(log, tmp_path)
    (tmp_path / "nf_conntrack_max").write_text("1000\n")
    for count in ("1000", "unreadable"):
        (tmp_path / "nf_conntrack_count").write_text(count)
        table.review()
    fault = "the conntrack table is nearly at its limit of 1000 entries, beyond which new connections fail"
    assert log.mock_calls == [
        call.warning(f"{fault}; raise conntrack.maxPerCore of kube-proxy, or find the flood", condition="conntrack"),
        call.info("the conntrack table has room again", condition="conntrack"),
    ]
