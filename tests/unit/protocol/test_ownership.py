"""A member and the answers of its kernel, one state after the other."""

from ipaddress import ip_address

import pytest

from carp_protocol.effects import (
    AddAddresses,
    AddressConflict,
    AddressesFree,
    AddressesHeld,
    Announce,
    Effect,
    LeaveToSuccessor,
    Reason,
    RemoveAddresses,
    ReportProblem,
    State,
    StateChanged,
)
from carp_protocol.election.ownership import TRANSITIONS, AddressState, Ownership
from simulation.members import Member, cluster, talk

V4, V6 = "10.0.0.100", "fd00::100"


class Owner:
    """One member and its requests to the kernel."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.ownership = Ownership(member.engine)
        self.ownership.fenced = True
        self.seen: list[Effect] = []
        self.request = 0

    def look(self) -> list[type[Effect]]:
        """The kinds of effects since the last look, without those that only report something."""
        found: list[type[Effect]] = []
        while (effect := self.ownership.next_effect(self.member.now)) is not None:
            self.seen.append(effect)
            if isinstance(effect, (AddAddresses, RemoveAddresses)):
                self.request = effect.request
            if isinstance(effect, (AddAddresses, AddressesHeld, LeaveToSuccessor, RemoveAddresses, AddressesFree)):
                found.append(type(effect))
        return found

    def problems(self) -> list[str]:
        """Return the messages for the log."""
        return [effect.sentence for effect in self.seen if isinstance(effect, ReportProblem)]

    def reasons(self) -> list[Reason]:
        return [effect.reason for effect in self.seen if isinstance(effect, StateChanged)]

    def advance(self, seconds: float) -> int:
        """Let time pass; how many packets left."""
        end, sent = self.member.now + seconds, 0
        while (at := self.ownership.next_timer()) is not None and at <= end:
            self.member.now = max(self.member.now, at)
            self.ownership.handle_timer(self.member.now)
            self.look()
            sent += len(self.ownership.packets_to_send())
        self.member.now = end
        return sent

    def added(self, refusal: str = "", *, some_held: bool = False) -> list[type[Effect]]:
        self.ownership.added(self.request, self.member.now, refusal, some_held=some_held)
        return self.look()

    def removed(self, *, failed: bool = False) -> list[type[Effect]]:
        self.ownership.removed(self.request, self.member.now, failed=failed)
        return self.look()


@pytest.fixture
def owner() -> Owner:
    """A member that became master alone; its kernel has been asked."""
    made = Owner(Member.make(advertisement_interval_s=0.2).start())
    made.advance(0.1)
    assert made.ownership.state is AddressState.TAKING
    return made


def successor(*addresses: str) -> Owner:
    """A backup whose master has just bowed out and still answers."""
    given = tuple(map(ip_address, addresses or (V4,)))
    master, backup = cluster(0, 16, advertisement_interval_s=0.2, addresses=given)
    made = Owner(backup)
    master.engine.handover(master.now)
    talk(master, backup)
    made.advance(0.05)
    assert made.member.state() is State.MASTER
    return made


def test_every_state_that_waits_has_a_way_out() -> None:
    assert set(TRANSITIONS) == set(AddressState)
    reached = {state for ways in TRANSITIONS.values() for state in ways.values()}
    assert reached == set(AddressState)


def test_addresses_are_added_at_a_takeover_and_removed_after_a_step_down(owner: Owner) -> None:
    assert owner.added() == [AddressesHeld]
    assert owner.ownership.state is AddressState.HELD
    owner.member.engine.link_changed(False, owner.member.now)
    assert owner.look() == [RemoveAddresses]
    assert owner.removed() == [AddressesFree]
    assert owner.ownership.next_timer() is None


def test_the_advert_that_sends_a_predecessor_away_waits_until_clients_are_here() -> None:
    owner = successor()
    assert owner.ownership.packets_to_send() == []
    assert owner.added() == [AddressesHeld]
    assert owner.ownership.packets_to_send()


def test_ipv6_addresses_answer_a_moment_after_the_kernel_has_added_them() -> None:
    owner = successor(V4, V6)
    assert owner.added() == []
    assert owner.ownership.packets_to_send() == []
    owner.ownership.answers(V6, owner.member.now)
    assert owner.look() == [AddressesHeld]
    assert owner.ownership.packets_to_send()


def test_a_successor_does_not_stay_silent_for_long() -> None:
    owner = successor(V6)
    assert owner.advance(0.15) > 0
    assert owner.added() == [AddressesHeld], "clients learn where the addresses are when they are there"


@pytest.mark.parametrize("says_nothing", [False, True])
def test_a_kernel_that_refuses_or_says_nothing_costs_the_mastership(owner: Owner, says_nothing: bool) -> None:
    owner.advance(0.51) if says_nothing else owner.added("the kernel refused it")
    assert owner.reasons()[-1] is Reason.ADDRESS_FAILED
    assert owner.ownership.state is AddressState.DROPPING
    assert owner.ownership.refusal
    assert owner.problems() == [owner.ownership.refusal]


def test_answers_to_earlier_requests_mean_nothing(owner: Owner) -> None:
    first = owner.request
    owner.ownership.changed(owner.member.now, more=True)
    assert owner.look() == [AddAddresses]
    owner.ownership.added(first, owner.member.now, "refused")
    assert owner.ownership.state is AddressState.TAKING
    assert owner.added() == [AddressesHeld]


def test_the_kernel_is_asked_until_it_has_removed_the_addresses(owner: Owner) -> None:
    owner.added()
    owner.member.engine.link_changed(False, owner.member.now)
    owner.look()
    for fail in (lambda: owner.removed(failed=True), lambda: None):
        before = owner.request
        fail()
        owner.advance(0.5)
        assert owner.request == before + 1
        assert owner.ownership.state is AddressState.DROPPING
    assert owner.removed() == [AddressesFree]


def test_what_another_program_removes_is_put_back_but_not_for_ever(owner: Owner) -> None:
    owner.added()
    for _ in range(10):
        owner.ownership.lost("10.0.0.100 was removed", owner.member.now)
        assert owner.look() == [AddAddresses]
        owner.ownership.lost("10.0.0.101 was removed", owner.member.now)
        assert owner.look() == [], "what is lost together is added together"
        owner.added()
    owner.ownership.lost("10.0.0.100 was removed", owner.member.now)
    assert owner.look() == [RemoveAddresses]
    assert owner.problems()[-1] == "10.0.0.100 was removed again and again; stepping down"


def test_all_addresses_that_are_removed_at_once_count_once(owner: Owner) -> None:
    """The kernel reports one removal after the other, and the member may have added some again before it reads the last
    report.
    """
    owner.added()
    for last in range(100, 132):
        owner.ownership.lost(f"10.0.0.{last} was removed", owner.member.now)
        assert owner.look() == [AddAddresses]
        owner.added()


def test_a_member_that_no_other_can_replace_serves_what_its_kernel_has(owner: Owner) -> None:
    for _ in range(2):
        owner.added("the kernel refused fd00::100", some_held=True)
        assert owner.member.state() is not State.MASTER
        owner.removed()
        while owner.member.state() is not State.MASTER:
            owner.advance(0.1)
    assert owner.added("the kernel refused fd00::100", some_held=True) == [AddressesHeld]
    assert owner.member.state() is State.MASTER
    before = owner.request
    owner.advance(2.1)
    assert owner.request == before + 1, "it asks again"
    owner.added("the kernel refused fd00::100", some_held=True)
    owner.ownership.answers(V6, owner.member.now)  # the kernel accepted a renewal
    owner.advance(0)
    assert owner.request == before + 2, "it does not wait for the end of the pause"
    owner.added()
    assert not owner.ownership.refusal


def test_another_configuration_is_asked_for_at_once(owner: Owner) -> None:
    for _ in range(2):
        owner.added("the kernel refused fd00::100", some_held=True)
        owner.removed()
        while owner.member.state() is not State.MASTER:
            owner.advance(0.1)
    owner.added("the kernel refused fd00::100", some_held=True)
    owner.ownership.reconsider(owner.member.now)
    assert owner.look() == [AddAddresses]


def test_a_master_that_cannot_send_steps_down_unless_it_is_alone(owner: Owner) -> None:
    owner.added()
    assert not owner.ownership.advertised(owner.member.now, "no buffer", 7)
    assert owner.member.state() is State.MASTER
    assert not owner.ownership.advertised(owner.member.now + 0.6, "no buffer", 7)
    assert owner.member.state() is State.BACKUP
    assert owner.ownership.advertised(owner.member.now + 2, "no buffer", 7), (
        "it has received nothing since, so no other member serves"
    )
    assert "no buffer" in owner.ownership.refusal, "the status says that nobody would take over"
    assert owner.ownership.advertised(owner.member.now + 3, "", 7)
    assert owner.ownership.refusal == ""


def test_a_refusal_of_long_ago_is_no_warning(owner: Owner) -> None:
    owner.added("the kernel refused 10.0.0.100: Cannot allocate memory")
    assert "Cannot allocate memory" in owner.ownership.warning(owner.member.now)
    assert owner.ownership.warning(owner.member.now + 300) == ""


@pytest.mark.parametrize(
    "master_for_s, advertises, is_reported",
    [(0, True, False), (0, False, True), (5, True, True)],
    ids=["a member loses a race", "a foreign host", "a foreign host replays an advert"],
)
def test_an_unverified_advert_excuses_a_claim_only_at_a_takeover(owner, master_for_s, advertises, is_reported):
    mac = "02:00:00:00:00:09"
    loser = Member.make(2, advskew=16, advertisement_interval_s=0.2).become_master()
    _, advert = loser.advance(0.5)[-1]
    owner.added()
    owner.advance(master_for_s)
    owner.seen.clear()
    owner.ownership.claimed(mac, owner.member.now)
    if advertises:
        owner.member.hear(advert)
    owner.advance(0.6)
    assert (AddressConflict(mac) in owner.seen) == is_reported
    assert Announce() in owner.seen


def test_a_late_announcement_of_the_predecessor_is_excused_and_hides_no_conflict():
    owner = successor()
    owner.added()
    for mac in "02:00:00:00:00:01", "02:00:00:00:00:09":
        owner.ownership.claimed(mac, owner.member.now)
        owner.advance(0.6)
    assert [effect.owner for effect in owner.seen if isinstance(effect, AddressConflict)] == ["02:00:00:00:00:09"]


def test_a_refusal_is_a_severe_problem_until_the_configuration_changes(owner: Owner) -> None:
    owner.added("the kernel refused it")
    assert ReportProblem("the kernel refused it", severe=True) in owner.seen
    owner.ownership.reconsider(owner.member.now)
    assert owner.ownership.warning(owner.member.now) == ""
