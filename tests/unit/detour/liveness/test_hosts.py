"""How the state of hosts is decided, in a simulated network with a simulated clock."""

import math

import pytest

from carp_common.documents.schema import write
from carp_detour.liveness.report import HostReport
from carp_detour.liveness.snapshot import HostState, HostStatus, Silence
from unit.detour.liveness.fake_network import Network


@pytest.mark.parametrize("names, reset_after_s", [("bcd", 3), ("b", 3), ("bcd", 1), ("b", 30)])
def test_a_dead_host_is_avoided_at_once_and_declared_dead_in_time_without_any_help(names, reset_after_s):
    network = Network(names, reset_after_s=reset_after_s)
    assert network.run(0.15, off="b") == {"b": "Silent"}
    assert network.silences() == {"b": Silence.MISSING}
    assert network.run(reset_after_s - 0.3) == {"b": "Silent"}
    assert network.silences() == {"b": Silence.OVERDUE}
    assert network.run(0.16) == {"b": "Dead"}
    assert network.hosts.snapshot.hosts == {
        "b": HostStatus(HostState.DEAD, Silence.EXPIRED, gone_for_s=reset_after_s, away_s=reset_after_s),
        **dict.fromkeys(names[1:], HostStatus(HostState.ALIVE)),
    }


@pytest.mark.parametrize("phase_s", [0.0, 0.1, 0.2])
def test_among_a_hundred_nodes_a_silent_host_is_noticed_in_time(phase_s):
    network = Network([f"node-{number}" for number in range(99)])
    network.run(phase_s)
    assert network.pings < 500
    assert network.run(0.33, off=["node-7"]) == {"node-7": "Silent"}


def test_a_host_that_has_never_answered_is_unknown():
    assert Network(off="b").run(20) == {"b": "Unknown"}


def test_a_host_that_only_ignores_pings_is_never_declared_dead():
    network = Network()
    network.filtering.add("b")
    network.list(not_ready="b")
    assert network.run(2.5) == {"b": "Silent"}
    assert network.run(3) == {"b": "Unknown"}


def test_a_node_whose_neighbor_probes_cannot_leave_waits_for_kubernetes():
    network = Network()
    network.without_route = {"b"}
    assert network.run(30, off="b") == {"b": "Silent"}
    network.list(not_ready="b")
    assert network.run(2) == {"b": "Dead"}


def test_a_node_that_loses_most_others_suspects_itself():
    network = Network()
    assert network.run(20, off="bc") == {"b": "OutOfReach", "c": "OutOfReach"}
    assert network.hosts.snapshot.isolated
    network.run(1, off="c")
    assert network.run(1, off="") == {}
    assert not network.hosts.snapshot.isolated
    assert not network.ever_avoided


@pytest.mark.parametrize("names", ["b", "bc"])
def test_silence_counts_only_while_this_node_has_contact_with_the_network(names):
    network = Network(names)
    network.hosts.hears_others = False
    network.run(100, off=names)
    assert network.silences() == dict.fromkeys(names, Silence.OVERDUE)
    network.hosts.hears_others = True
    network.run(2.5)
    assert not network.hosts.snapshot.hosts_where(lambda host: host.is_gone(None))
    network.run(0.5)
    assert network.hosts.snapshot.hosts_where(lambda host: host.is_gone(None)) == set(names)
    assert network.hosts.needs_bystander
    network.run(60)
    assert not network.hosts.needs_bystander


def test_a_host_that_answers_is_proof_enough():
    network = Network("bc")
    network.hosts.hears_others = False
    assert network.run(3.1, off="b") == {"b": "Dead"}


def test_with_0s_only_a_host_that_ignores_a_neighbor_probe_is_gone():
    network = Network("bcde", reset_after_s=0)
    network.list(limits_s=[0])
    network.filtering = {"c"}
    assert network.run(0.5, off="b") == {"b": "Dead", "c": "Unknown"}
    assert network.hosts.snapshot.hosts_where(lambda host: host.is_gone(0)) == {"b"}


def test_hosts_that_die_together_are_given_up_after_the_same_time_as_one():
    network = Network("bc")
    network.run(2.9, off="bc")
    assert (network.out_of_reach(), network.given_up()) == ({"b", "c"}, set())
    network.run(0.5)
    assert network.given_up() == {"b", "c"}
    network.run(0.5, off="c")
    assert network.out_of_reach() == network.given_up() == {"c"}


def test_a_node_that_loses_only_its_pings_goes_back_to_all_pods_and_sends_few_neighbor_probes():
    network = Network([f"node-{number}" for number in range(20)])
    network.filtering = set(network.names)
    for seconds in range(1, 14):
        network.run(1)
        assert not network.given_up()
        assert network.neighbor_probes <= 2 * seconds
    assert set(network.run(1).values()) == {"Unknown"}


def test_among_a_hundred_nodes_all_pods_are_used_again_as_soon_as_with_three():
    network = Network([f"node-{number}" for number in range(99)])
    network.filtering = set(network.names)
    network.run(4)
    assert not network.out_of_reach()


def test_hosts_that_die_one_after_the_other_are_all_avoided():
    network = Network("bc")
    network.run(12, off="b")
    assert network.run(1, off="bc") == {"b": "Dead", "c": "Silent"}


def test_a_pause_of_the_detour_does_not_count_as_silence_of_other_hosts():
    network = Network()
    network.run(1, off="b")
    network.now += 100
    assert network.run(1.5) == {"b": "Silent"}
    assert network.ever_avoided == {"b"}


def test_a_host_that_has_started_again_is_used_once_its_former_pods_are_dropped():
    network = Network()
    network.run(5, off="b")
    network.without_rules = {"b"}
    network.run(1, off="")
    network.without_rules = set()
    network.run(0.5, off="b")
    assert network.run(20, off="") == {"b": "Returning"}
    network.list(without_pods="b")
    network.list()
    assert network.run(0.9) == {"b": "Returning"}
    assert network.run(0.4) == {}


@pytest.mark.parametrize(
    "silent_s, lacked_rules, lacks_rules, avoided_s",
    [
        (0.5, "", "", 0.3),
        (2, "", "", 0.3),
        (40, "", "", 0.3),
        (5, "b", "b", 0.3),
        (0.5, "", "b", 0.3),
        (5, "", "b", 60),
    ],
)
def test_only_a_host_that_has_lost_its_rules_is_avoided_for_long(silent_s, lacked_rules, lacks_rules, avoided_s):
    network = Network()
    network.without_rules = set(lacked_rules)
    network.run(1)
    network.run(silent_s, off="b")
    network.without_rules = set(lacks_rules)
    assert network.run(avoided_s - 0.1, off="") == {"b": "Returning"}
    assert network.run(0.5) == {}


@pytest.mark.parametrize("silent_s, unnoticed_s", [(0.3, 0.3), (1, 2)])
def test_after_a_stall_all_nodes_notice_the_return_at_once(silent_s, unnoticed_s):
    network = Network()
    network.run(silent_s, off="b")
    network.run(unnoticed_s - 0.1, off="")
    assert network.silences() == {"b": Silence.ENDED}
    network.run(0.4)
    assert not network.silences()


def test_a_host_that_often_loses_pings_gets_more_time():
    network = Network()
    for expected in [{"b": "Silent"}] * 3 + [{}] * 2:
        assert network.run(0.5, off="b") == expected
        network.run(2, off="")
    assert network.run(2.5, off="b") == {"b": "Silent"}


def test_the_report_keeps_the_time_at_which_a_host_was_first_avoided():
    network, report = Network(), HostReport()
    assert report.follow(network.hosts.snapshot, "early") == write(report.status()) == {}
    network.run(1, off="b")
    assert "b does not answer" in report.follow(network.hosts.snapshot, "first")["b"]
    network.run(11)
    assert "b is dead" in report.follow(network.hosts.snapshot, "later")["b"]
    assert write(report.status()) == {"avoidedHosts": [{"name": "b", "state": "Dead", "since": "first"}]}
    network.names = "cd"
    network.list()
    network.run(1)
    assert report.follow(network.hosts.snapshot, "last") == {"b": "b is no longer avoided"}


@pytest.mark.parametrize("reset_after_s", [3, math.inf])
def test_a_host_is_gone_for_each_group_at_its_own_time_unless_it_only_ignores_pings(reset_after_s):
    limits_s = [0.6, 10, math.inf]
    network = Network("bcde", reset_after_s=reset_after_s)
    network.list(limits_s=limits_s)
    network.filtering = {"c"}
    for seconds, off, expected in ((0.5, "b", 0), (0.4, "b", 1), (9, "b", 1), (0.5, "b", 2), (0.3, "", 0)):
        network.run(seconds, off=off)
        hosts = network.hosts.snapshot.hosts
        assert list(filter(hosts["b"].is_gone, limits_s)) == limits_s[:expected]
        assert not any(map(hosts["c"].is_gone, limits_s))
    assert network.run(4, off="b")["b"] == "Dead"
