"""Whether a claim of an address that this member has is a conflict."""

from types import SimpleNamespace
from typing import cast

import pytest

from carp_protocol.effects import State
from carp_protocol.election.conflict import DEFEND_INTERVAL_S, ConflictDetector
from carp_protocol.election.engine import Engine

MAC, OTHER = "02:00:00:00:00:09", "02:00:00:00:00:08"


class Master:
    """A detector, and the election that it looks at."""

    def __init__(self, interval_s: float = 0.2) -> None:
        self.now = 100.0
        config = SimpleNamespace(advertisement_interval_s=interval_s)
        self.engine = SimpleNamespace(
            state=State.MASTER,
            since=50.0,
            rival=None,
            signed_packet_at=None,
            config=config,
            would_yield=lambda _: False,
        )
        self.detector = ConflictDetector(cast(Engine, self.engine))
        self.found: list[str] = []

    def claim(self, mac: str, then_s: float) -> None:
        self.detector.address_answered(mac, self.now)
        self.advance(then_s)

    def advance(self, seconds: float) -> None:
        self.now += seconds
        if mac := self.detector.evaluate(self.now):
            self.found.append(mac)


def test_a_claim_is_a_conflict_if_no_other_master_advertises() -> None:
    master = Master()
    master.claim(MAC, 0.4)
    assert master.found == []
    master.advance(0.2)
    assert master.found == [MAC]
    assert master.detector.next_timer() is None


def test_two_hosts_do_not_defend_an_address_against_each_other_in_a_loop() -> None:
    master = Master()
    for number in range(int(3 * DEFEND_INTERVAL_S / 0.1)):
        master.claim(OTHER if number % 2 else MAC, 0.1)
    assert len(master.found) == 3


@pytest.mark.parametrize("after_s, found", [(DEFEND_INTERVAL_S - 0.25, [MAC]), (DEFEND_INTERVAL_S, [MAC, OTHER])])
def test_the_next_conflict_counts_from_ten_seconds_after_the_last_one(after_s, found) -> None:
    master = Master()
    master.claim(MAC, after_s)
    master.claim(OTHER, 1)
    assert master.found == found


def test_a_successor_is_no_conflict() -> None:
    master = Master()
    master.claim(MAC, 0.1)
    master.engine.state = State.BACKUP
    master.advance(1.0)
    assert master.found == []


def test_a_successor_that_gave_the_addresses_back_is_no_conflict() -> None:
    master = Master()
    master.claim(MAC, 0.1)
    master.engine.since = master.now
    master.advance(1.0)
    assert master.found == []


def test_a_worse_master_is_a_matter_of_the_election() -> None:
    master = Master(interval_s=1.0)
    master.claim(MAC, 1.9)
    master.engine.rival = SimpleNamespace(seen_at=master.now)
    master.advance(0.2)
    assert master.found == []
    master.advance(20.0)
    master.claim(MAC, 2.0)
    assert master.found == [MAC], "the other master was there long ago"


@pytest.mark.parametrize("interval_s, would_yield, wait_s", [(0.2, False, 0.5), (1, False, 2), (1, True, 0.5)])
def test_a_claim_waits_for_two_adverts_unless_the_master_cannot_serve(interval_s, would_yield, wait_s) -> None:
    master = Master(interval_s)
    master.engine.would_yield = lambda now: would_yield and now == master.now
    master.claim(MAC, 0.25)
    master.claim(OTHER, 0)
    assert master.detector.next_timer() == 100 + wait_s
    assert [master.detector.evaluate(now) for now in (100.3, 100 + wait_s)] == [None, MAC]


@pytest.mark.parametrize("since, packet_at, suspects", [(99.5, 99.5, True), (99.4, 99.5, False), (99.5, 99.4, False)])
def test_a_member_is_suspected_only_at_a_takeover_and_after_a_recent_packet(since, packet_at, suspects) -> None:
    master = Master()
    master.engine.since, master.engine.signed_packet_at = since, packet_at
    master.claim(MAC, 0)
    assert master.detector.suspects_member() is suspects


@pytest.mark.parametrize("seen_at, found", [(99.5, []), (99.4, [MAC])])
def test_a_rival_shortly_before_the_claim_explains_it(seen_at, found) -> None:
    master = Master()
    master.engine.rival = SimpleNamespace(seen_at=seen_at)
    master.claim(MAC, 1)
    assert master.found == found
