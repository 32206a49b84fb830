"""The claims of masters: whatever they believe, exactly one stays."""

from itertools import combinations, product

import pytest

from carp_protocol.effects import State
from carp_protocol.election.claim import ClaimTracker
from carp_protocol.election.rules import should_step_down
from carp_protocol.rank import Claim, Rank
from carp_protocol.settings.config import Dialect, Mode
from simulation.members import Member, advert_of, make_config

CLAIMS = (Claim(-2), Claim(-1), Claim(1), Claim(2), Claim(1, is_busy=True), Claim(2, is_busy=True))


def ranks(claims):
    fields = enumerate(product(claims, (0, 50), (0, 128), (0, 300)), 1)
    return [
        Rank(1, advskew, demotion, number, provisional_s, claim=claim)
        for number, (claim, advskew, demotion, provisional_s) in fields
    ]


def survivors(masters):
    return sum(
        not any(should_step_down(mine, theirs, Mode.STRICT, Dialect.COMMON) for theirs in masters) for mine in masters
    )


def test_one_of_two_masters_stays_also_if_one_sends_no_claim():
    assert {survivors(pair) for pair in combinations(ranks([None, *CLAIMS]), 2)} == {1}


@pytest.mark.slow
def test_one_of_three_masters_with_claims_stays():
    assert {survivors(three) for three in combinations(ranks(CLAIMS), 3)} == {1}


def exchange(one, other):
    for _ in range(4):
        for sender, receiver in ((one, other), (other, one)):
            for packet in sender.packets():
                receiver.hear(packet, sender.number)


def master_and_backup():
    master = Member.make(1, advskew=0, advertisement_interval_s=0.2).become_master()
    master.advance(0.5)
    backup = Member.make(2, advskew=50, advertisement_interval_s=0.2)
    backup.now = master.now
    exchange(backup.start(), master)
    return master, backup


def test_a_master_stays_if_it_becomes_idle_while_the_other_one_steps_down_for_its_last_advert():
    first, second = master_and_backup()
    for _, member in product(range(6), (first, second)):
        member.advance(1)
        member.engine.client_seen(member.now)
    _, still_busy = first.advance(1.99)[-1]
    second.advance(1)
    second.engine.client_seen(second.now)
    _, rival = second.advance(0.99)[-1]
    first.advance(0.02)
    first.hear(rival, 2)
    second.hear(still_busy, 1)
    assert (first.state(), second.state()) == (State.MASTER, State.BACKUP)


def test_a_client_that_arrives_just_before_the_masters_advert_does_not_count():
    master, backup = master_and_backup()
    backup.advance(10)
    backup.engine.client_seen(backup.now)
    backup.advance(0.4)
    backup.hear(master.advance(10.4)[-1][1], 1)
    assert backup.state() is State.BACKUP


def test_a_backup_is_not_established_before_its_provisional_master():
    master, backup = master_and_backup()
    times = [master.now + 290 + tenths / 10 for tenths in range(100)]
    assert all(backup.engine.status(now).provisional_s >= master.engine.status(now).provisional_s for now in times)


def test_a_master_that_was_cut_off_counts_no_client_from_either_end_of_the_split():
    master, successor = master_and_backup()
    master.engine.client_seen(master.now)
    successor.now += 5
    successor.hear(master.advance(5)[-1][1], 1)
    for _ in range(10):
        _, advert = successor.advance(1)[-1]
        successor.engine.client_seen(successor.now)
    master.advance(1)
    master.engine.client_seen(master.now)  # This packet has waited in the socket.
    master.advance(8.6)
    master.engine.client_seen(master.now)
    master.advance(0.4)
    master.hear(advert, 2)
    assert master.state() is State.BACKUP


def advertised(tracker, now):
    tracker.update(now)
    return tracker.current(now)


def test_asking_for_the_claim_gives_no_term_and_defends_nothing():
    tracker = with_clients(10)
    assert (tracker.current(11), advertised(tracker, 11)) == (Claim(0), Claim(1, is_busy=True))
    assert tracker.current(11.75).is_busy
    assert not tracker.defended(tracker.current(12), 12).is_busy


def test_the_first_master_gets_the_first_term_when_clients_have_reached_it():
    tracker = ClaimTracker(make_config())
    tracker.take_over(0, after_silence=False)
    assert advertised(tracker, 10) == Claim(0)
    tracker.client_seen(10)
    assert advertised(tracker, 20) == Claim(1)


@pytest.mark.parametrize("rival_since, term", [(10, 2), (16, 1)])
def test_a_master_matches_a_later_claim_only_if_clients_have_reached_it_since(rival_since, term):
    tracker = ClaimTracker(make_config())
    for now in (0, 15):
        tracker.client_seen(now)
    tracker.match(Claim(2), rival_since, 20)
    assert advertised(tracker, 20).term == term


def test_the_priority_decides_between_a_master_with_clients_and_one_that_sends_no_claim():
    master, rival = master_and_backup()
    for _ in range(6):
        master.advance(1)
        master.engine.client_seen(master.now)
    master.hear(advert_of(rival, 5), rival.number)
    assert master.state() is State.MASTER


def with_clients(*times):
    """Return the tracker of a master since 0, with an interval of 0.25 s, that clients have reached at these times."""
    tracker = ClaimTracker(make_config(advertisement_interval_s=0.25))
    tracker.take_over(0, after_silence=False)
    for now in times:
        tracker.client_seen(now)
    return tracker


def test_a_master_is_busy_from_three_intervals_after_a_first_client_until_two_seconds_after_the_last():
    tracker = with_clients(10, 10.5)
    claims = [advertised(tracker, now) for now in (10.7, 10.75, 12.4, 12.5)]
    assert claims == [Claim(0), Claim(1, is_busy=True), Claim(1, is_busy=True), Claim(1)]
    tracker.client_seen(12.5)
    assert [advertised(tracker, now).is_busy for now in (13.2, 13.25)] == [False, True]


def test_clients_give_no_term_before_the_time_of_a_hold_has_passed_or_while_the_master_holds():
    tracker = with_clients(1, 2)
    assert advertised(tracker, 2.9) == Claim(0)
    tracker.hold.begin(0)
    assert advertised(tracker, 3) == Claim(0)
    tracker.hold.end()
    assert advertised(tracker, 3) == Claim(1, is_busy=True)


@pytest.mark.parametrize(
    "followed, after_silence, claim",
    [
        (Claim(5, is_busy=True), False, Claim(5, is_busy=True)),
        (Claim(5), False, Claim(5)),
        (Claim(5, is_busy=True), True, Claim(-1)),
        (Claim(-1), True, Claim(-2)),
        (Claim(1 - 2**31), True, Claim(1 - 2**31)),
    ],
)
def test_a_successor_continues_the_claim_of_a_master_that_it_hears_and_ranks_below_a_silent_one(
    followed, after_silence, claim
):
    tracker = ClaimTracker(make_config())
    tracker.follow(followed, 10)
    tracker.take_over(11, after_silence=after_silence)
    assert (advertised(tracker, 11), tracker.is_tentative) == (claim, after_silence)
    assert not advertised(tracker, 12).is_busy


@pytest.mark.parametrize("highest, term", [(5, 6), (2**31 - 1, 2**31 - 1)])
def test_a_successor_with_clients_gets_a_term_above_all_that_it_has_heard(highest, term):
    tracker = ClaimTracker(make_config())
    for heard in (highest, 2):
        tracker.follow(Claim(heard), 10)
    tracker.take_over(11, after_silence=True)
    tracker.client_seen(12)
    assert advertised(tracker, 20) == Claim(term)


@pytest.mark.parametrize(
    "clients, rival, rival_since, claim",
    [
        pytest.param([5, 15], Claim(2, is_busy=True), 13.9, Claim(2, is_busy=True), id="a client after the takeover"),
        pytest.param([5, 19.5], Claim(2), 10, Claim(1), id="a client at the end of the split"),
        pytest.param([5, 11], Claim(2), 10, Claim(1), id="a client that was reported late"),
        pytest.param([5, 15, 19.5, 19.75], Claim(2), 10, Claim(2), id="an earlier client and recent ones"),
        pytest.param([5, 15], Claim(1, is_busy=True), 10, Claim(1), id="the same term"),
        pytest.param([5, 19], Claim(2, is_busy=True), 10, Claim(1, is_busy=True), id="both are busy"),
    ],
)
def test_a_master_matches_only_a_stronger_claim_and_only_with_an_undisputed_client(clients, rival, rival_since, claim):
    tracker = with_clients(*clients)
    tracker.match(rival, rival_since, 20)
    assert advertised(tracker, 20) == claim


def test_a_master_that_has_no_term_yet_matches_no_claim():
    tracker = with_clients(1.5)
    tracker.match(Claim(2), 0, 2.5)
    assert advertised(tracker, 2.5) == Claim(0)


def test_a_master_defends_a_busy_claim_for_one_and_a_half_intervals():
    tracker = with_clients(10)
    assert advertised(tracker, 11.75).is_busy
    assert [tracker.defended(advertised(tracker, now), now).is_busy for now in (12.125, 12.2)] == [True, False]
