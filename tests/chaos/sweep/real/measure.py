"""Computes the costs of a cell from its record. It does no I/O."""

import itertools
import math

from chaos.sweep.costs import Costs

PROMPT_S = 0.5
"""A new connection that waits longer for its answer has met an outage."""
MAX_HANG_S = 15.0
"""Each play watches its clients for longer than this, so a client that hangs for good costs the same in all."""


def measure(record, unfit, broken_flows):
    """Return the costs of the record's only fault. ``unfit`` has the times in which a host could not serve."""
    (fault,) = record.faults
    lost = [one for one in record.connections if not one.survived and _counts(one)]
    older = [one for one in lost if not one.is_of_stream and one.opened_s < fault.began_s]
    waits_s = [_longest_wait_s(one) for one in record.connections if _counts(one)]
    silences_s = [one.reset_s - fault.began_s for one in older if one.is_silent]
    return Costs(
        outage_s=_outage_s(record.connections),
        lost_older=len(older),
        lost_newer=sum(one.opened_s >= fault.began_s for one in lost),
        hang_s=min(max(waits_s, default=0.0), MAX_HANG_S),
        silent_hang_s=min(max(silences_s, default=0.0), MAX_HANG_S),
        unfit_s=sum(_master_s(record, one) for one in unfit),
        hook_calls=sum(call.at_s >= fault.began_s for call in record.calls),
        broken_flows=broken_flows,
    ).rounded()


def _counts(connection):
    """Return false for a connection of the stream that was never answered, which is part of the outage."""
    return connection.answered_s < math.inf or not connection.is_of_stream


def _longest_wait_s(connection):
    never_ends = connection.asked_s < math.inf or connection.answered_s == math.inf
    return math.inf if never_ends and not connection.survived else connection.longest_wait_s


def _outage_s(connections):
    stream = [one for one in connections if one.is_of_stream]
    return sum(
        following.opened_s - one.opened_s
        for one, following in itertools.pairwise(stream)
        if one.answered_s - one.opened_s > PROMPT_S
    )


def _master_s(record, span):
    """Return for how long the host of ``span`` was master in that time."""
    moves = [move for move in record.moves if move.host == span.host]
    ends_s = [*(move.at_s for move in moves[1:]), record.ended_s]
    return sum(
        max(0.0, min(end_s, span.ended_s) - max(move.at_s, span.began_s))
        for move, end_s in zip(moves, ends_s, strict=False)
        if move.is_master
    )
