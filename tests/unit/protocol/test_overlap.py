"""What a master does and reports when it hears another master."""

import random

import pytest

from carp_protocol.effects import Announce, SplitBrain, State
from carp_protocol.election.tie import TIE_WAIT_S
from carp_protocol.election.timing import RACE_S
from carp_protocol.packets.compatible import CompatibleCodec
from carp_protocol.packets.messages import Kind, MasterSeen
from carp_protocol.rank import Claim, Rank
from carp_protocol.settings.config import Mode
from simulation.members import Member, address_of, advert_of, cluster, make_config, make_engine, parse, talk

BETTER, WORSE = 0, 200


def reports(member):
    return [effect for effect in member.effects() if isinstance(effect, SplitBrain)]


def master_for(seconds):
    """Return a member that has been master for this long, and two others that it knows."""
    former, master, other = cluster(0, 50, 100)
    master.hear(former.engine.strict.bow_out(former.engine.rank, master.number), former.number)
    master.advance(seconds)
    assert (master.state(), master.engine.overlap_ends_at) == (State.MASTER, master.engine.since)
    master.effects()
    return master, former, other


def hear_master(member, rival, master_for_s, advskew=WORSE, **rank):
    member.hear(advert_of(rival, master_for_s, advskew=advskew, **rank), rival.number)


def hear_bsd(member, advskew, source=9):
    codec = CompatibleCodec(make_config(Mode.COMPATIBLE), random.Random(9).getrandbits)
    member.hear(codec.advert(Rank(1, advskew), 0, 0), source)


@pytest.mark.parametrize(
    "own_s, rival_s, advskew, expected, notifies",
    [
        pytest.param(5, RACE_S, WORSE, [{"won": True}], False, id="wins a split brain"),
        pytest.param(5, 9, BETTER, [{"won": False}], True, id="loses a split brain"),
        pytest.param(5, 0.1, WORSE, [{"won": True, "race": True}], False, id="wins a race"),
        pytest.param(0.125, 5, BETTER, [], True, id="loses a race"),
        pytest.param(0.125, 5, WORSE, [], False, id="preempts"),
        pytest.param(5, 0.1, BETTER, [], False, id="is preempted"),
    ],
)
def test_both_report_a_split_brain_the_winner_a_race_and_nobody_a_preemption(
    own_s, rival_s, advskew, expected, notifies
):
    master, _, rival = master_for(own_s)
    hear_master(master, rival, rival_s, advskew)
    assert reports(master) == [SplitBrain(address_of(rival.number), **fields) for fields in expected]
    sent = [extension for _, extension in map(parse, master.packets())]
    notices = [(one.peer_id, one.master_for_ms) for one in sent if one.kind is Kind.NOTICE]
    assert notices == [(rival.number, pytest.approx(own_s * 1000, abs=1))] * notifies


def test_an_overlap_is_reported_once_as_a_race_and_once_as_a_split_brain():
    master, _, rival = master_for(5)
    for rival_s in (0, 0.1, 1, 2):
        hear_master(master, rival, rival_s)
        master.advance(0.9)
    assert [report.race for report in reports(master)] == [True, False]


def test_another_rival_or_a_dead_time_of_silence_begins_a_new_overlap():
    master, first, second = master_for(5)
    for rival, after_s in ((first, 0), (second, 0), (second, 3.125), (second, 3.5)):
        master.advance(after_s)
        hear_master(master, rival, master.now)
    assert [report.source for report in reports(master)] == [address_of(1), address_of(3), address_of(3)]
    assert (master.engine.rival.source, master.engine.rival.seen_at) == (address_of(3), master.now)


def test_a_holding_master_that_wins_at_first_and_then_loses_tells_the_winner_that_it_has_held():
    _, master, rival = cluster(0, 50, 100)
    master.advance(4.5)
    hear_master(master, rival, RACE_S, BETTER, demotion=1)
    assert reports(master) == [SplitBrain(address_of(rival.number), won=True)]
    master.packets()
    hear_master(master, rival, RACE_S, BETTER)
    sent = [extension for _, extension in map(parse, master.packets())]
    notices = [(one.peer_id, one.is_holding) for one in sent if one.kind is Kind.NOTICE]
    assert (master.state(), notices) == (State.BACKUP, [(rival.number, True)])


def test_the_notice_of_the_loser_ends_the_overlap_and_is_reported():
    loser, _, winner = master_for(5)
    winner.now = loser.now
    winner.advance(5)
    loser.advance(5)
    winner.effects()
    hear_master(loser, winner, 9, BETTER)
    talk(loser, winner)
    assert winner.effects() == [SplitBrain(address_of(2), won=True), Announce()]
    assert winner.engine.overlap_ends_at == winner.now


def test_a_master_answers_an_outdated_advert_instead_of_stepping_down():
    master, _, rival = master_for(5)
    hear_master(master, rival, 10)
    master.advance(3)
    master.effects()
    hear_master(master, rival, 10.5, BETTER)
    assert (master.state(), master.effects()) == (State.MASTER, [Announce()])


@pytest.mark.parametrize("rival_s, state", [(9, State.MASTER), (4, State.BACKUP)])
def test_a_master_withstands_a_later_claim_if_it_has_had_clients_since_that_takeover(rival_s, state):
    master, _, rival = master_for(5)
    master.engine.client_seen(master.now)
    master.advance(10)
    master.engine.client_seen(master.now)
    master.advance(4)
    hear_master(master, rival, rival_s, claim=Claim(7))
    assert master.state() is state


@pytest.mark.parametrize("advskew, expected", [(WORSE, [SplitBrain(address_of(9), won=True)]), (BETTER, [])])
def test_in_compatible_mode_only_the_winner_reports_an_overlap(advskew, expected):
    master = Member.make(1, Mode.COMPATIBLE, advskew=50).become_master()
    hear_bsd(master, advskew)
    assert reports(master) == expected
    assert master.engine.rival == MasterSeen(address_of(9), Rank(1, advskew), master.now)


@pytest.mark.parametrize("share", [0, 0.5])
def test_after_a_tie_a_master_advertises_and_announces_again_at_a_random_time(share):
    config = make_config(Mode.COMPATIBLE, advskew=50)
    master = Member(make_engine(config, random_bits=lambda bits: int(share * 2**bits))).become_master()
    hear_bsd(master, 50)
    assert (len(master.packets()), master.effects()[-1]) == (1, Announce())
    assert master.engine.next_timer() == pytest.approx(master.now + (1 + share) * TIE_WAIT_S)
    assert (len(master.advance(2 * TIE_WAIT_S)), master.effects()) == (1, [Announce()])


def test_a_master_wins_its_clients_back_at_most_twenty_times_a_second():
    master, _, rival = master_for(5)
    answers = []
    for pause_s in (0, 0.99):
        master.advance(pause_s)
        for _ in range(30):
            hear_master(master, rival, 0)
        answers.append(master.effects().count(Announce()))
    assert answers == [20, 19]
