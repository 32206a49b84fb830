"""Histories of a member that several tests start from: a lost carrier, and checks that timed out."""

from carp_protocol.effects import State
from carp_protocol.election.damping import Damping
from carp_protocol.fitness import Fitness
from carp_protocol.rank import Rank
from simulation.members import cluster


def lose_carrier(member, seconds):
    member.engine.link_changed(False, member.now)
    member.advance(seconds)
    member.engine.link_changed(True, member.now)


def replaced_after(event):
    master, successor = cluster(0, 100)
    event(master)
    for packet in master.packets():
        successor.hear(packet, master.number)
    successor.advance(4)
    assert successor.state() is State.MASTER
    return master, successor


FIRST = Rank(1, 0, demotion=128, sender_id=1, fitness=Fitness.TIMING_OUT)
SECOND = FIRST._replace(sender_id=2)


def after_two_timeouts(*, was_first):
    damping = Damping()
    damping.observe(FIRST, 0, is_own=was_first)
    assert damping.wait_s(FIRST, 0) == 0
    damping.observe(SECOND, 5, is_own=False)
    return damping
