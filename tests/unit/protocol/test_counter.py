"""Counters that only grow, identities per group, budgets of what packets can make us send, and named demotions."""

from hypothesis import given
from hypothesis import strategies as st

from carp_protocol.election.rules import Demotions
from carp_protocol.packets.counter import Counter, Identity
from carp_protocol.rate_limit import KeyedTokenBucket, TokenBucket

EPOCH = 1 << 32


def test_counters_grow_from_the_epoch() -> None:
    counter = Counter(7)
    assert [counter.next() for _ in range(3)] == [7 * EPOCH + 1, 7 * EPOCH + 2, 7 * EPOCH + 3]
    assert counter.value == 7 * EPOCH + 3
    assert counter.epoch == 7


@given(st.integers(0, 2**32 - 2), st.integers(0, 5))
def test_the_presigned_bow_out_has_the_highest_counter_of_its_epoch(epoch: int, used: int) -> None:
    counter = Counter(epoch)
    for _ in range(used):
        counter.next()
    assert counter.value < counter.presigned_bow_out() < Counter(epoch + 1).next()
    assert counter.presigned_bow_out() == Counter(epoch).presigned_bow_out()


def test_an_exhausted_epoch_skips_the_counter_of_its_presigned_bow_out() -> None:
    counter = Counter(3, sequence=EPOCH - 2)
    presigned_bow_out = counter.presigned_bow_out()
    assert counter.next() == 4 * EPOCH + 1
    assert counter.value > presigned_bow_out


@given(st.integers(0, 2**32 - 1), st.integers(0, 2**64 - 1))
def test_a_jump_goes_past_what_was_heard_and_stays_in_64_bits(epoch: int, heard: int) -> None:
    counter = Counter(epoch)
    before = counter.value
    counter.jump_past(heard)
    assert counter.value >= before
    assert counter.next() < 2**64
    assert counter.value > heard or heard >= (2**32 - 1) << 32


def test_an_epoch_beyond_the_last_is_the_last() -> None:
    assert Counter(2**40).next() < 2**64


def test_an_identity_differs_from_group_to_group() -> None:
    identity = Identity(5, 2)
    assert identity.for_group("a") != identity.for_group("b")
    assert identity.for_group("a") == Identity(5, 2).for_group("a")
    assert identity.for_group("a").sender_id != Identity(6, 2).for_group("a").sender_id
    assert identity.for_group("a").epoch == 2


def test_demotions_are_listed_as_they_were_set() -> None:
    demotions = Demotions()
    assert demotions.set("b", 5)
    assert demotions.set("a", None)
    assert not demotions.set("c", 0)
    assert demotions.items() == [("b", 5), ("a", None)]


def test_a_bucket_gives_its_burst_and_then_its_rate() -> None:
    bucket = TokenBucket(rate_per_s=10, burst=3)
    assert [bucket.take(5.0) for _ in range(4)] == [True, True, True, False]
    assert not bucket.take(5.05)
    assert bucket.take(5.15)
    assert [bucket.take(99.0) for _ in range(4)] == [True, True, True, False]


def test_a_rate_limit_keeps_its_minimum_spacing_within_a_burst() -> None:
    bucket = TokenBucket(rate_per_s=10, burst=3, gap_s=0.005)
    assert [bucket.take(at) for at in (5.0, 5.0, 5.004, 5.006, 5.008, 5.012)] == [True, False, False, True, False, True]


def test_a_flood_from_one_sender_leaves_the_budgets_of_the_others() -> None:
    budgets = KeyedTokenBucket(rate_per_s=1, burst=2)
    assert sum(budgets.take("loud", 1.0) for _ in range(1000)) == 2
    assert budgets.take("quiet", 1.0)


def test_budgets_are_bounded_and_forget_who_was_silent_longest() -> None:
    budgets = KeyedTokenBucket(rate_per_s=1, burst=1)
    assert budgets.take("first", 0.0)
    for name in range(300):
        budgets.take(name, 0.0)
    assert len(budgets._buckets) == 256
    assert budgets.take("first", 0.0)
    assert not budgets.take(299, 0.0)
