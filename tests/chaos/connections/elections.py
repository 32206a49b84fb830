"""Decides from the record of a round whether the masters and their hooks behaved. It does no I/O.

One master. Between the faults, no backup takes a running master for dead.

Return. A master returns at most twice in a minute, and never after it has been away for ``reset_after``.

Hook. A brief fault runs no hook. A running master gets its call before its successor does, and does not return after
its hook has stopped the server. In the end, the last call on each host matches its state, and the last call to MASTER
on any host ran on the master.
"""

import math

from chaos.connections.rules import DUE_S, MAX_RETURNS, RACE_S, RETURN_WINDOW_S, Violation

STALL_S = 0.2
"""A backup may replace a master that the machine has kept from running for longer than this within a second."""
_REASONS_OF_SILENCE = ("master-timed-out", "master-host-dead", "nobody-there")
_NOTICED_BY_MASTER = ("link-down", "flap", "handover", "demotion", "drain", "restart")
_RESTARTS = ("restart", "crash", "reboot")


def check(record):
    """Return the violations of a round. Both groups often have the same one, which is returned once."""
    found = []
    for moves in (record.moves, record.twin_moves):
        found += [Violation("One master", what) for what in _needless_takeovers(record, moves)]
        found += [Violation("Return", what) for what in _wrong_returns(record, moves)]
    for group, states in record.states.items() if record.has_hook else ():
        calls = sorted((one for one in record.calls if one.group == group), key=lambda one: one.at_s)
        for evaluate in (_needless_calls, _late_stops, _returns_after_stop):
            found += [Violation("Hook", what) for what in evaluate(record, calls)]
        found += [Violation("Hook", what) for what in _wrong_last_calls(calls, states)]
    return list(dict.fromkeys(found))


def _needless_takeovers(record, moves):
    for move in moves:
        earlier = [fault for fault in record.faults if fault.began_s <= move.at_s + 0.001]  # A log has milliseconds.
        is_quiet = move.at_s > (earlier[-1].settled_s + RACE_S if earlier else record.elected_s)
        is_stalled = record.stalled_s(move.at_s - 1, move.at_s) > STALL_S
        if move.is_master and move.reason in _REASONS_OF_SILENCE and is_quiet and not is_stalled:
            yield f"{move.host} took over without a fault ({move.reason})"


def _wrong_returns(record, moves):
    returns = [move for move in moves if move.reason == "returned"]
    for move in returns:
        # A new process does not know how often its predecessor has returned.
        starts_s = [one.began_s for one in record.faults if one.name in _RESTARTS and one.victim == move.host]
        since_s = max([move.at_s - RETURN_WINDOW_S, *(at_s for at_s in starts_s if at_s < move.at_s)])
        if sum(one.host == move.host and since_s < one.at_s <= move.at_s for one in returns) > MAX_RETURNS:
            yield f"{move.host} returned more than {MAX_RETURNS} times within {RETURN_WINDOW_S:g} s"
        for fault in record.faults:
            was_away = fault.victim == move.host and fault.name in ("pause", "hang", "cut", "link-down")
            if (
                was_away
                and fault.began_s + DUE_S + record.stalled_s(fault.began_s, fault.ended_s)
                < move.at_s
                <= fault.settled_s
            ):
                yield f"{move.host} returned after a {fault.name} that was longer than reset_after"


def _changes(calls, fault):
    """Return the calls during a fault. One without a change of state may belong to the previous fault."""
    return [one for one in calls if fault.began_s <= one.at_s <= fault.settled_s and one.former_state != one.state]


def _needless_calls(record, calls):
    for fault in filter(record.is_sat_out, record.faults):
        for call in _changes(calls, fault)[:1]:
            yield f"a brief {fault.name} of {fault.victim} ran the hook of {call.host} ({call.state}, {call.reason})"


def _late_stops(record, calls):
    for fault in record.faults:
        own = [one for one in calls if one.host == fault.victim]
        before = [one.state for one in own if one.at_s < fault.began_s]
        if fault.name not in _NOTICED_BY_MASTER or before[-1:] != ["MASTER"]:
            continue
        told_s = next((one.at_s for one in own if one.at_s >= fault.began_s and one.state != "MASTER"), math.inf)
        starts = [one for one in _changes(calls, fault) if one.state == "MASTER" and one.host != fault.victim]
        if starts and record.after(starts[0].at_s, RACE_S) < told_s:
            yield f"in a {fault.name}, {starts[0].host} got MASTER before {fault.victim} got its call"


def _returns_after_stop(_record, calls):
    last = {}
    for call in calls:
        if call.reason == "returned" and call.host in last and last[call.host].stops:
            yield f"{call.host} returned after its hook was told to stop"
        last[call.host] = call


def _wrong_last_calls(calls, states):
    last = {call.host: call.state for call in calls}
    for host, state in states.items():
        if last.get(host) != state:
            yield f"{host} is {state}, but its last call was {last.get(host)}"
    for host in [call.host for call in calls if call.state == "MASTER"][-1:]:
        if states.get(host) != "MASTER":
            yield f"the last call to MASTER ran on {host}, which is not the master"
