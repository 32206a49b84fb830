"""The report of the benchmarks of interruptions."""

from bench.interruptions import by_variant, lines
from lab.traffic.losses import DEATH_S, count
from lab.traffic.mixed_clients import LONG, Connection

NAMES = {"192.0.2.1": "Local", "2001:db8::1": "Local"}
MASTERS = {"192.0.2.1": "a", "2001:db8::1": "b"}


def run(wait_s):
    lost = {"lost": 12, "of": 12, "waits s": {"reset": wait_s}}
    return by_variant({"192.0.2.1": lost, "2001:db8::1": {"lost": 0, "of": 12}}, NAMES, MASTERS, "a")


def test_a_row_sums_all_variants_and_names_those_that_lost_connections():
    assert lines("death", "kubecarp", [run(3.0), run(3.5), run(3.1)]) == [
        ("death", "kubecarp", "lost 36 of 72 older in 3 runs, reset 3.10 s (3.50 s)"),
        ("death: Local, IPv4, the master is hit", "kubecarp", "lost 36 of 36 older in 3 runs, reset 3.10 s (3.50 s)"),
    ]


def test_a_client_that_still_waits_makes_the_time_a_lower_bound():
    (_, _, text), _ = lines("death", "MetalLB", [run(DEATH_S)])
    assert text.endswith("reset over 10.00 s (10.00 s)")


def test_older_and_new_connections_are_counted_apart():
    def connection(**fields):
        return Connection("192.0.2.1", LONG, None, **fields)

    connections = [
        connection(accepted_at=1, ended_at=2),
        connection(accepted_at=9, ended_at=14),
        connection(accepted_at=9, ended_at=11, error="ConnectionResetError"),
        connection(accepted_at=11, ended_at=16),
        connection(accepted_at=11, ended_at=12, error="ConnectionResetError"),
        connection(ended_at=11, error="ConnectionRefusedError"),
    ]
    counts = count(connections, "192.0.2.1", began=10) | {"sums": {"scripts run": 2}}
    assert lines("pause", "kubecarp", [[("", counts)]] * 2) == [
        ("pause", "kubecarp", "lost 2 of 4 older and 4 of 6 new in 2 runs, refused 2, scripts run 4")
    ]
