"""A conntrack table that is nearly full is a warning for as long as it lasts."""

from types import SimpleNamespace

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
