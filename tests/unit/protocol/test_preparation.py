"""A planned handover that waits for the successor's program, between members who talk to each other."""

import pytest

from carp_protocol.effects import Prepare, State, SuccessorReady
from carp_protocol.election.preparation import PREPARE_LIMIT_S, Preparation
from carp_protocol.errors import BadPacket
from carp_protocol.fitness import Fitness
from carp_protocol.packets.messages import Kind, Message, Origin, Trust
from carp_protocol.packets.strict import StrictCodec
from carp_protocol.rank import Rank
from carp_protocol.settings.config import Mode
from simulation.members import Member, cluster, parse, run_together, talk

PROGRAM = ("/usr/local/bin/start-database",)


def results(member: Member) -> list[SuccessorReady]:
    return [effect for effect in member.effects() if isinstance(effect, SuccessorReady)]


def programs(member: Member) -> int:
    """How many programs this member was asked to run since the last look."""
    return sum(isinstance(effect, Prepare) for effect in member.effects())


def test_the_best_backup_prepares_and_the_master_serves_until_it_is_ready() -> None:
    master, worse, better = members = cluster(0, 100, 50, prepare=PROGRAM)
    master.engine.prepare(master.now)
    run_together(members, 20.0)
    assert (programs(worse), programs(better), results(master)) == (0, 1, []), "one of them runs it, and once"
    assert master.state() is State.MASTER
    better.engine.prepared(ready=True)
    run_together(members, 0.5)
    (result,) = results(master)
    assert result == SuccessorReady(3)
    master.engine.handover(master.now, result.successor_id)
    run_together(members, 0.01)
    assert [member.state() for member in members] == [State.BACKUP, State.BACKUP, State.MASTER]


def test_a_program_that_fails_and_a_second_try() -> None:
    master, successor = members = cluster(0, 50, prepare=PROGRAM)
    for ready in (False, True):
        master.engine.prepare(master.now, successor_id=2)
        run_together(members, 0.3)
        assert programs(successor) == 1, "each handover runs it again"
        successor.engine.prepared(ready=ready)
        run_together(members, 0.3)
        (result,) = results(master)
        assert (result.successor_id, "failed on 10.0.0.2" in result.problem) == ((2, False) if ready else (0, True))


def test_a_successor_that_hangs_dies_or_becomes_master() -> None:
    master, successor = members = cluster(0, 50, prepare=PROGRAM)
    master.engine.prepare(master.now)
    run_together(members, PREPARE_LIMIT_S + 0.1)
    assert results(master) == [SuccessorReady(0, "10.0.0.2 was not ready within 30 s")]
    assert programs(successor) == 1
    master.engine.prepare(master.now)
    run_together(members, 1.0)
    assert programs(successor) == 0, "the first one still runs"
    successor.engine.prepared(ready=True)
    run_together(members, 1.0)
    assert (programs(successor), results(master)) == (1, [])
    master.advance(2.0)
    assert results(master) == [SuccessorReady(0, "10.0.0.2 does not answer any more")]
    successor.now = master.now
    master.engine.prepare(master.now)
    master.engine.addresses_failed(master.now)
    assert results(master) == [SuccessorReady(0, "this host is not the master any more")]


def test_a_backup_without_the_program_is_ready_at_once() -> None:
    master, successor = members = cluster(0, 50)
    master.engine.prepare(master.now)
    run_together(members, 0.5)
    assert (results(master), programs(successor)) == ([SuccessorReady(2)], 0)


@pytest.mark.parametrize("demotion, moves", [(128, True), (10, False)])
def test_no_member_prepares_if_a_demotion_moves_nothing(demotion: int, moves: bool) -> None:
    master, successor = members = cluster(0, 50, prepare=PROGRAM)
    successor.engine.set_demotion("health/web", 50, successor.now)
    master.engine.prepare(master.now, demotion=demotion)
    run_together(members, 1.5)
    assert programs(successor) == moves
    assert results(master) == ([] if moves else [SuccessorReady(0)])


def test_a_successor_of_an_earlier_version_counts_as_ready_after_a_second(monkeypatch: pytest.MonkeyPatch) -> None:
    master, successor = members = cluster(0, 50, prepare=PROGRAM)
    receive = StrictCodec.receive_untrusted

    def refuse(codec: StrictCodec, data: bytes, origin: Origin, now: float) -> Message:
        message = receive(codec, data, origin, now)
        if message.kind.value > Kind.NOTICE.value:
            raise BadPacket("kind", str(message.kind.value))
        return message

    monkeypatch.setattr(StrictCodec, "receive_untrusted", refuse)
    began = master.now
    master.engine.prepare(master.now, successor_id=2)
    run_together(members, 1.1)
    assert results(master) == [SuccessorReady(2)]
    assert master.now - began < 1.2
    assert successor.state() is State.BACKUP


def test_a_replayed_request_starts_no_program() -> None:
    master, successor = members = cluster(0, 50, prepare=PROGRAM)
    master.engine.prepare(master.now, successor_id=2)
    recorded = master.packets()
    for packet in recorded:
        successor.hear(packet, 1)
    assert programs(successor) == 1
    run_together(members, 5.0)
    successor.engine.prepared(ready=True)
    run_together(members, 2.0)
    for packet in recorded:
        successor.hear(packet, 1)
    assert programs(successor) == 0


def test_a_master_gives_up_a_second_after_the_last_answer_even_between_two_polls() -> None:
    master, successor = cluster(0, 50, prepare=PROGRAM)
    master.engine.prepare(master.now, successor_id=2)
    for packet in master.packets():
        successor.hear(packet, master.number)
    master.advance(0.05)
    for packet in successor.packets():
        master.hear(packet, successor.number)
    master.advance(0.95)
    assert results(master) == []
    master.advance(0.1)
    (result,) = results(master)
    assert result.problem


@pytest.mark.parametrize(
    "ranks, chosen",
    [
        ([Rank(1, 0, 0, 2, fitness=Fitness.RECOVERING), Rank(1, 50, 9, 3)], 3),
        ([Rank(1, 0, 0, 2), Rank(1, 50, 0, 3, fitness=Fitness.ABLE)], 2),
        ([Rank(1, 0, 1, 2), Rank(1, 50, 0, 3)], 3),
        ([Rank(1, 50, 0, 3), Rank(1, 50, 0, 2)], 2),
    ],
    ids=["fitness first", "no fitness counts as able", "then the demotion", "the sender ID last"],
)
def test_the_master_chooses_the_successor_as_the_election_would_and_gives_it_a_second(ranks, chosen) -> None:
    preparation = Preparation(Rank(1, 0), 5, 0, 100)
    for rank in ranks:
        assert preparation.receive(Message(Kind.PREPARING, Trust.FRESH, rank, 1, 5), "10.0.0.9", 100) is None
    assert [preparation.handle_timer(now) for now in (100.5, 101.4, 101.5)] == [None, None, SuccessorReady(chosen)]


def test_an_answer_from_another_handover_is_ignored_also_after_many_weeks_as_master() -> None:
    preparation = Preparation(Rank(1, 0), 2**22 + 5.0014, 2, 100)
    answers = [Message(Kind.PREPARED, Trust.FRESH, Rank(1, 0, 0, 2), 1, age_s) for age_s in (5.002, 5.001)]
    assert [preparation.receive(answer, "10.0.0.2", 100) for answer in answers] == [None, SuccessorReady(2)]


def test_a_master_polls_its_successor_five_times_a_second_and_says_for_how_long_it_has_been_master() -> None:
    master, _ = cluster(0, 50)
    master_for_ms = round((master.now - master.engine.since) * 1000)
    master.engine.prepare(master.now, successor_id=2)
    sent = [parse(packet)[1] for packet in [*master.packets(), *(packet for _, packet in master.advance(0.9))]]
    assert [(one.peer_id, one.master_for_ms) for one in sent if one.kind is Kind.PREPARE] == [(2, master_for_ms)] * 5


def test_a_backup_or_a_compatible_master_waits_for_no_successor() -> None:
    for member in (cluster(0, 50)[1], Member.make(1, Mode.COMPATIBLE).become_master()):
        member.engine.prepare(member.now, successor_id=7)
        assert (results(member), member.packets()) == ([SuccessorReady(7)], [])


def test_a_call_for_backups_updates_their_records_and_starts_no_program() -> None:
    master, backup = cluster(0, 50, prepare=PROGRAM)
    backup.engine.set_demotion("maintenance", 7, backup.now)
    master.engine.call_backups(master.now)
    talk(master, backup)
    assert (master.engine.strict.peers[2].demotion, programs(backup), results(master)) == (7, 0, [])


@pytest.mark.parametrize(
    "program, amount, fitness, volunteers",
    [
        (PROGRAM, 10, Fitness.FAILING, True),
        ((), 10, Fitness.FAILING, False),
        (PROGRAM, 10, Fitness.UNREACHABLE, False),
        (PROGRAM, None, Fitness.ABLE, False),
    ],
)
def test_a_backup_that_cannot_serve_volunteers_only_if_its_program_may_help(program, amount, fitness, volunteers):
    master, backup = cluster(0, 50, prepare=program)
    backup.engine.set_demotion("web", amount, backup.now, fitness)
    master.engine.prepare(master.now, demotion=128)
    (request,) = master.packets()
    backup.hear(request, master.number)
    assert [parse(packet)[1].kind for packet in backup.packets()] == [Kind.PREPARING] * volunteers
