"""The debouncer says when a condition has lasted long enough."""

from carp_common.runtime.debouncer import Debouncer


def waiting_since(now):
    debouncer = Debouncer()
    assert not debouncer.has_lasted("fault", 5, now)
    return debouncer


def test_a_condition_counts_from_the_end_of_its_wait():
    debouncer = waiting_since(10)
    for now, has_lasted, next_at in (14.9, False, 15), (15, True, None), (99, True, None):
        debouncer = debouncer.next_round()
        assert (debouncer.has_lasted("fault", 5, now), debouncer.next_at(now)) == (has_lasted, next_at)


def test_a_round_without_the_condition_restarts_its_wait():
    assert not waiting_since(10).next_round().next_round().has_lasted("fault", 5, 20)


def test_a_forgotten_condition_waits_again():
    debouncer = waiting_since(10)
    debouncer.forget("fault")
    assert not debouncer.next_round().has_lasted("fault", 5, 20)


def test_each_condition_has_its_own_wait():
    debouncer = waiting_since(10).next_round()
    assert not debouncer.has_lasted("fault", 5, 12)
    assert not debouncer.has_lasted("other", 1, 12)
    assert (debouncer.next_at(12), debouncer.next_at(13)) == (13, 15)
