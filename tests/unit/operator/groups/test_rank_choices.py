"""Which ranks new members get, and how the first two are balanced across groups."""

import pytest

from carp_operator.groups.plan.ranks import RankBalancer, rank_members


@pytest.mark.parametrize(
    "nodes, priorities, before, waiting, expected",
    [
        pytest.param("abc", {}, {"a": 0, "b": 32}, "", {"a": 0, "c": 16, "b": 32}, id="a gap"),
        pytest.param("abc", {}, {"a": 0, "b": 31}, "", {"a": 0, "b": 31, "c": 47}, id="a narrow gap"),
        pytest.param("ab", {}, {"a": 16}, "", {"b": 0, "a": 16}, id="the best rank is free"),
        pytest.param("ab", {}, {"a": 15}, "", {"a": 15, "b": 31}, id="the best rank is too close"),
        pytest.param("ab", {"a": 200}, {"b": 55}, "", {"a": 55, "b": 71}, id="a priority takes the rank"),
        pytest.param("ab", {"a": 200}, {"b": 56}, "", {"a": 55, "b": 56}, id="a worse rank stays"),
        pytest.param("abc", {"a": 200}, {"b": 16, "c": 0}, "", {"a": 55, "c": 71, "b": 87}, id="the order stays"),
        pytest.param("ab", {"a": 0}, {"b": 0}, "", {"b": 0, "a": 255}, id="priority 0"),
        pytest.param("ab", {"a": 1}, {}, "", {"b": 238, "a": 254}, id="no worse rank"),
        pytest.param("ab", {"a": 1}, {"b": 3}, "", {"b": 3, "a": 254}, id="no worse rank for a member"),
        pytest.param("ab", {"a": 2}, {"b": 3}, "", {"a": 253, "b": 254}, id="one worse rank"),
        pytest.param("ab", {}, {"a": 255, "b": 254}, "", {"a": 0, "b": 254}, id="priority 0 was removed"),
        pytest.param("ab", {}, {"a": 7, "b": 7}, "", {"a": 0, "b": 16}, id="equal ranks"),
        pytest.param("a", {"z": 200}, {}, "", {"a": 71}, id="an absent node"),
        pytest.param("a", {"z": 0}, {}, "", {"a": 0}, id="an absent node with priority 0"),
        pytest.param("a", {"z": 200}, {"a": 0}, "z", {"a": 71}, id="a waiting node with a priority"),
    ],
)
def test_members_keep_their_ranks_where_the_priorities_allow_it(nodes, priorities, before, waiting, expected):
    assert list(rank_members("web", nodes, priorities, before=before, waiting=waiting).items()) == list(
        expected.items()
    )


def balancer(**groups):
    balance = RankBalancer()
    for name, (first, second) in groups.items():
        balance.note(name, first, second)
    return balance


@pytest.mark.parametrize("name", ["web", "mail", "dns"])
def test_the_first_two_ranks_go_to_the_nodes_that_have_them_least_often(name):
    balance = balancer(one="ab", two="bd", three="dc", four="ca", five="ab", six="ba", seven="db")
    assert list(rank_members(name, "abcd", {}, balance=balance))[:2] == ["c", "d"]


@pytest.mark.parametrize("name", ["web", "mail", "dns"])
def test_a_group_does_not_count_its_own_former_ranks(name):
    balance = balancer(**{name: "ab", "other": "ba"})
    assert list(rank_members(name, "ab", {}, balance=balance)) == ["a", "b"]
    balance = balancer(**{name: "ba", "other": "ab"})
    assert list(rank_members(name, "ab", {}, balance=balance)) == ["b", "a"]


def test_the_best_rank_stays_free_for_a_node_that_has_not_reported_yet():
    balance = balancer(one="ab", two="ba")
    ranks = rank_members("web", "ab", {}, waiting="c", balance=balance)
    assert sorted(ranks.values()) == [16, 32]
    assert rank_members("web", "abc", {}, before=ranks, balance=balance) == ranks | {"c": 0}


def test_members_that_keep_their_ranks_count_for_later_groups():
    balance = RankBalancer()
    rank_members("old", "abc", {"a": 200}, before={"b": 80, "c": 96}, balance=balance)
    assert (balance.first_of("abc"), balance.second_of("bc", "a"), balance.second_of("bc", "z")) == ("b", "c", "c")
    balance.forget("old")
    assert (
        balance.first_of("abc"),
        balance.second_of("bc", "a"),
        balance.first_of(""),
        balance.second_of("", "a"),
    ) == (
        "a",
        "b",
        "",
        "",
    )


def test_a_group_has_at_most_255_members_and_uses_each_rank_once():
    nodes = [f"node-{number}" for number in range(260)]
    for priorities in ({}, {"node-0": 100, "absent": 50}):
        assert list(rank_members("web", nodes, priorities).values()) == list(range(255))
