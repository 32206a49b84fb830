"""Decides from the record of a round whether a client hung, or lost its connection without need. It does no I/O.

A connection *depends on* the host that has its socket or its pod, and on the host that holds its NAT entry.

No hang. When such a host has been gone for ``reset_after``, or has given up the connection for good, the client is
reset. A client whose only pod is on that host has nowhere to go, and is reset after a minute or when the host boots.

No false alarm. No client is reset before that. If no such time comes, a connection survives whenever it also survives
at an address that never moves. That is the *fixed twin*: the same client at the master's own address. So the rule
covers short interruptions of any host, and those of any length that hit only other hosts, only the adverts, or all
members together.

No harm. Every other connection that survives with ``Never`` also survives with the default. A second group on the same
hosts, the *twin*, has ``Never``, the same clients and the same faults. Nothing may reset a silent client of
the twin, or the comparison would prove nothing. Its other clients must not suffer from a false alarm either.

Spread. A connection from outside to a spread address depends only on the node of its pod.

The egress connection of a pod needs no comparison. It survives every fault that leaves its own node running.

Besides the clients that connect between the faults, a *stream* of short and long connections begins all the time. These
have no twins. Those that a stand-in accepts may be lost in a long fault, but none may hang.

Brief fault. With a hook, a pause, a cut or a hung sidecar of up to 2 s costs no connection, whenever it was opened.

Pause. Without a hook, a server on plain hosts loses no connection that opens during a pause of up to 2 s.

Draining. With ``drain_for``, planned moves cost no connection of a client outside the group. Whatever fault follows,
the rules above still apply. A former master whose health check excludes it stops answering with errors. ``compare.py``
counts the failed requests beside those without the setting.

``elections.py`` has the rules for masters and hooks.
"""

import math
from dataclasses import dataclass, field
from typing import NamedTuple

RESET_AFTER_S = 3.0
DUE_S = RESET_AFTER_S + 2.0
"""When a client has to be reset. Noticing a death can take an advertisement interval, and ARP retries after 1 s."""
NOWHERE_S = 60.0
"""How long a client waits for the host of its only pod."""
RETURN_S = 0.5
"""How long the others may need to notice that a host is back."""
EARLY_S = 0.5
"""The others count an absence from the host's last answer, which may be this much older than the fault."""
HOOK_INTERVAL_S = 1.0
"""The default interval of a group with a hook. Its last advert may be this much older still."""
BUSY_S = 0.5
"""A machine that keeps the programs waiting for longer in a move can make a former master miss the hold."""
SICK_DUE_S = 3.0
"""When a sick host has to stop serving. Its health check runs every second."""
BRIEF_S = 2.0
"""A group with a hook sits out an interruption of this length."""
RELAY_S = 30.0
"""For how long after a pause the stand-in keeps its connections."""
MAX_RETURNS = 2
RETURN_WINDOW_S = 60.0
SHARE_S = 1.0
"""How long the other hosts may need to learn of a new connection."""
RACE_S = 0.15
"""The time around a change of state in which a packet may reach either host."""
RETRY_S = 0.2
"""When TCP first repeats a request."""
RESTART = "restart-server"
"""Stands in place of the reason in the call of a script that restarts the server."""


@dataclass(slots=True)
class Connection:
    """What one client saw. All times are those of the monotonic clock."""

    kind: str
    origin: str
    version: int
    opened_s: float
    is_twin: bool = False
    is_fixed: bool = False
    """Whether it is a fixed twin."""
    is_incoming: bool = True
    """False if it leaves through NAT. Nobody is a client of the virtual IP then."""
    is_egress: bool = False
    """Whether a pod on the host ``origin`` has opened it."""
    is_spread: bool = False
    """Whether it came from outside to a spread address, while the nodes of all pods could have slots."""
    is_of_stream: bool = False
    source: str = ""
    port: int = 0
    depends_on: frozenset[str] = frozenset()
    server: str = ""
    """The host that has its socket or its pod."""
    answered_s: float = math.inf
    reset_s: float = math.inf
    asked_s: float = math.inf
    """When the client sent the oldest request that has got neither an answer nor a reset."""
    longest_wait_s: float = 0.0
    """The longest time from a request to its answer or reset."""
    hangs: bool = False
    """Whether the client got neither a reset nor the message that each living server sends at the end."""
    survived: bool = False
    """Whether a request after that message was answered."""
    errors: int = 0
    """How many of its requests a sick host has answered."""
    last_error_s: float = -math.inf

    @property
    def is_tested(self):
        """Whether it leads to the group with the default settings."""
        return not (self.is_twin or self.is_fixed)

    @property
    def is_busy(self):
        """Whether it carries data during the faults."""
        return self.kind in ("downloading", "active")

    @property
    def is_silent(self):
        """Whether it carries no data until the end of the round."""
        return self.kind in ("idle", "waiting")


class Absence(NamedTuple):
    """A time in which a host did not serve its connections. It never ends if the host lost or gave up their state."""

    host: str
    began_s: float
    ended_s: float = math.inf
    only_for: frozenset[str] | None = None
    """Those who could not use the host although it was on the network. None if it was gone altogether."""
    booted_s: float = math.inf
    """From this time on, the others can know that the host has lost its connections."""
    has_only_pod: bool = False


class StepDown(NamedTuple):
    """A time in which a plain host lacked the addresses of a group, and so could not serve their connections."""

    host: str
    began_s: float
    ended_s: float = math.inf
    is_twin: bool = False
    is_intended: bool = True
    """False if the master lost the addresses through an interruption."""
    was_stand_in: bool = False
    """Whether the host was master only while another one was interrupted."""
    forgoes_return: bool = False
    """Whether it was interrupted, and need not return: it has done so too often, or its hook stops the server."""


class Move(NamedTuple):
    """A host became master of a group, or stopped being master."""

    host: str
    at_s: float
    is_master: bool
    reason: str = ""


class Call(NamedTuple):
    """A hook ran."""

    host: str
    at_s: float
    group: str
    former_state: str
    state: str
    reason: str = ""

    @property
    def stops(self):
        """Whether the hook stops the server. A restart does that too."""
        return self.state in ("BACKUP", "INIT") or self.reason == RESTART


class Fault(NamedTuple):
    """A fault as it happened."""

    name: str
    victim: str
    began_s: float
    ended_s: float
    settled_s: float = math.inf
    """When each group had one master again."""


@dataclass(slots=True)
class Record:
    """Everything that the rules need to know of a round."""

    connections: list[Connection] = field(default_factory=list)
    absences: list[Absence] = field(default_factory=list)
    step_downs: list[StepDown] = field(default_factory=list)
    splits: list[tuple[float, float]] = field(default_factory=list)
    """The start and the end of each time in which the master and a backup reached the clients, but not each other."""
    faults: list[Fault] = field(default_factory=list)
    has_hook: bool = False
    drains: bool = False
    relays: bool = False
    """Whether a stand-in has to keep the connections that it has accepted."""
    calls: list[Call] = field(default_factory=list)
    states: dict[str, dict[str, str]] = field(default_factory=dict)
    """The state of each running member at the end, by group."""
    moves: list[Move] = field(default_factory=list)
    twin_moves: list[Move] = field(default_factory=list)
    stalls: list[tuple[float, float]] = field(default_factory=list)
    """When a program had to wait for a processor, as the start and the length of each wait."""
    elected_s: float = math.inf
    """When the groups had their first masters."""
    ended_s: float = math.inf
    """When the servers sent their last message."""

    def after(self, start_s, length_s):
        """Return the moment at which the programs have been able to run for ``length_s`` since ``start_s``."""
        end_s = start_s + length_s
        for began_s, stall_s in sorted(self.stalls):
            if began_s <= end_s:
                end_s += max(0.0, began_s + stall_s - max(began_s, start_s))
        return end_s

    def stalled_s(self, start_s, end_s):
        """Return for how long the programs were kept from running in this time."""
        return self.after(start_s, end_s - start_s) - end_s

    def is_sat_out(self, fault):
        """Return whether nothing at all may happen because of this fault."""
        length_s = fault.ended_s - fault.began_s + self.stalled_s(fault.began_s - HOOK_INTERVAL_S, fault.ended_s + 0.5)
        return self.has_hook and fault.name in ("pause", "cut", "hang") and length_s <= BRIEF_S

    def culprit(self, connection):
        """Return the index of the last fault that began before a client noticed its loss.

        A client that noticed it only at the end has lost its connection in the first fault that moved the address.
        """
        if connection.answered_s < self.ended_s <= connection.reset_s:
            for place, fault in enumerate(self.faults):
                since_s = max(fault.began_s - RACE_S, connection.opened_s)
                if any(since_s <= move.at_s <= fault.settled_s for move in self.moves):
                    return place
        was_unanswered = connection.answered_s == connection.reset_s == math.inf
        noticed_s = connection.opened_s if was_unanswered else connection.reset_s
        return max((place for place, one in enumerate(self.faults) if one.began_s <= noticed_s), default=0)


class Violation(NamedTuple):
    rule: str
    what: str
    connection: Connection | None = None


def check(record):
    """Return the violations of a round."""
    return [
        Violation(rule, what, connection)
        for connection in record.connections
        for rule, evaluate in _rules_for(connection)
        if (what := evaluate(record, connection))
    ]


def _rules_for(connection):
    if connection.is_fixed:
        return []
    if connection.is_twin:
        return [("Never", _woken), ("Never", _false_alarm)]
    draining = [("Draining", _lost_in_move), ("Draining", _kept_on_sick_host)]
    if connection.is_of_stream:
        return [
            ("No hang", _hang_in_stream),
            ("Brief fault", _lost_in_brief_fault),
            ("Pause", _lost_in_pause),
            *draining,
        ]
    return [
        ("No hang", _hang),
        ("No false alarm", _false_alarm),
        ("No harm", _harm),
        ("Spread", _lost_with_living_pod),
        *draining,
    ]


def _lost_in_move(record, connection):
    """A program on the successor is exempt, and so is a move in which a busy host may have missed the hold."""
    is_planned = all(fault.name in ("handover", "demotion", "sick") for fault in record.faults)
    is_on_sick_host = any(
        fault.name == "sick" and fault.victim == connection.server and fault.began_s <= connection.reset_s
        for fault in record.faults
    )
    is_prompt = all(record.stalled_s(fault.began_s, fault.settled_s + 1) < BUSY_S for fault in record.faults)
    is_outside = connection.origin == "client" and connection.is_incoming
    is_promised = record.drains and is_planned and is_prompt and is_outside and not is_on_sick_host
    return "lost in a planned move" if is_promised and not connection.survived else ""


def _kept_on_sick_host(record, connection):
    sick = (fault for fault in record.faults if fault.name == "sick")
    is_late = any(record.after(one.began_s, SICK_DUE_S) < connection.last_error_s <= one.ended_s for one in sick)
    return "still served by a sick host" if is_late else ""


def failed_requests(record):
    """Return how many requests got an error. A connection that is reset or hangs counts as one more."""
    return sum(one.errors + (not one.survived) for one in record.connections if one.is_tested)


def _hang_in_stream(record, connection):
    """A host that loses power takes the knowledge of its newest connections with it."""
    shared_s = record.after(connection.answered_s, SHARE_S)
    is_unknown = any(
        one.host in connection.depends_on and one.ended_s == math.inf and connection.opened_s <= one.began_s < shared_s
        for one in record.absences
    )
    return "lost, but never reset" if connection.hangs and not is_unknown else ""


def _lost_in_brief_fault(record, connection):
    if connection.survived or not record.faults:
        return ""
    place = record.culprit(connection)
    fault = record.faults[place]
    # The reset of an older connection may be a late effect of the previous fault.
    is_recent = place == 0 or connection.opened_s > record.faults[place - 1].settled_s + SHARE_S
    return f"lost in a {fault.name} of {fault.victim}" if is_recent and record.is_sat_out(fault) else ""


def _lost_in_pause(record, connection):
    """A later fault may end the connection, and so may the limit of the relay, or a master that does not return."""
    if connection.survived or not record.relays or any(one.forgoes_return for one in record.step_downs):
        return ""
    for fault, next_s in zip(record.faults, [*(one.began_s for one in record.faults[1:]), math.inf], strict=False):
        is_brief = fault.name == "pause" and fault.ended_s - fault.began_s <= BRIEF_S
        is_prompt = record.stalled_s(fault.began_s, fault.ended_s + 1) < BUSY_S
        has_opened_in_it = fault.began_s <= connection.opened_s <= fault.ended_s
        if is_brief and is_prompt and has_opened_in_it and connection.reset_s < min(next_s, fault.ended_s + RELAY_S):
            return f"opened in a pause of {fault.victim}, and lost"
    return ""


def _woken(record, connection):
    calls = (one for one in record.calls if one.host == connection.server and one.stops)
    is_closed_by_server = any(connection.opened_s < one.at_s <= connection.reset_s for one in calls)
    is_woken = connection.is_silent and connection.reset_s < record.ended_s and not is_closed_by_server
    return "reset although it was silent" if is_woken else ""


def _since_opened(connection, times, hosts):
    """Return those absences or step-downs of ``hosts`` that began after the connection was opened."""
    return [one for one in times if one.host in hosts and one.began_s >= connection.opened_s]


def _step_downs(record, connection, hosts):
    return [one for one in _since_opened(connection, record.step_downs, hosts) if one.is_twin == connection.is_twin]


def _absences_on_path(record, connection, hosts):
    """Return the absences of ``hosts`` that kept the packets of the connection from arriving."""
    path = {connection.origin, *hosts}
    return [
        absence
        for absence in _since_opened(connection, record.absences, hosts)
        if (len(path) > 1 if absence.only_for is None else absence.only_for & path)
    ]


def _hang(record, connection):
    if not connection.is_incoming:
        return ""
    if connection.hangs:
        return "lost, but never reset"
    others = connection.depends_on - {connection.origin}
    for absence in _since_opened(connection, record.absences, others):
        start_s = absence.began_s
        if absence.has_only_pod:
            start_s = min(absence.booted_s, start_s + NOWHERE_S)
        if absence.only_for is None and record.after(start_s, DUE_S) < min(absence.ended_s, connection.reset_s):
            return f"not reset within {DUE_S:g} s after {absence.host} had gone"
    # A connection that drains outlives the step-down of its host.
    for step_down in () if record.drains else _step_downs(record, connection, others):
        due_s = record.after(step_down.began_s, DUE_S)
        # A flapping carrier is one fault with several absences.
        is_disturbed = any(step_down.began_s < one.began_s < due_s for one in (*record.faults, *record.absences))
        is_late = due_s < min(step_down.ended_s, connection.reset_s) and not connection.survived
        if step_down.is_intended and is_late and not is_disturbed:
            return f"not reset within {DUE_S:g} s after {step_down.host} had stepped down"
    return ""


def _lasts(record, began_s, ended_s, length_s=RESET_AFTER_S):
    """Return whether the other hosts can have seen an interruption last for ``length_s``."""
    return record.after(ended_s, RETURN_S) - began_s >= length_s


def _may_be_reset(record, connection, hosts):
    """Return whether one of ``hosts`` had been away for long enough, or had given up, when the client was reset."""
    # A master that was away for too long stays without the address, so its own clients lose it too.
    replaced = {one.host for one in _step_downs(record, connection, hosts) if one.began_s <= connection.reset_s}
    of_replaced = [one for one in _since_opened(connection, record.absences, replaced) if one.only_for is None]
    for absence in _absences_on_path(record, connection, hosts) + of_replaced:
        wait_s = NOWHERE_S if absence.has_only_pod and not connection.is_twin else RESET_AFTER_S
        early_s = EARLY_S + (HOOK_INTERVAL_S if record.has_hook else 0.0)
        allowed_s = min(absence.booted_s, absence.began_s + wait_s - early_s)
        if _lasts(record, absence.began_s, absence.ended_s, wait_s) and allowed_s <= connection.reset_s:
            return True
    for began_s, ended_s in record.splits:
        if connection.opened_s <= ended_s and began_s <= connection.reset_s and _lasts(record, began_s, ended_s):
            return True
    # A stand-in loses the connections that it has accepted, but has to pass back those that any gateway can carry.
    step_downs = [
        one for one in _step_downs(record, connection, hosts) if connection.depends_on or not one.was_stand_in
    ]
    return any(
        (one.is_intended or one.forgoes_return) and one.began_s - RACE_S <= connection.reset_s for one in step_downs
    )


def _false_alarm(record, connection):
    # The round does not wait for the last answer to a twin, so only a reset shows that a twin is lost.
    if connection.survived or connection.is_egress or (connection.is_twin and connection.reset_s == math.inf):
        return ""
    # An outgoing connection can use any gateway, so each of them can lose it.
    hosts = connection.depends_on or {one.host for one in (*record.absences, *record.step_downs)}
    if _may_be_reset(record, connection, hosts):
        return ""
    twins = fixed_twins_of(record, connection)
    if twins and all(twin.survived for twin in twins):
        return "lost, but kept at an address that never moves"
    for absence in _absences_on_path(record, connection, connection.depends_on):
        if absence.began_s <= connection.reset_s < absence.ended_s:
            return f"reset too soon after {absence.host} had gone"
    return ""


def _lost_with_living_pod(record, connection):
    if connection.survived or not connection.is_spread:
        return ""
    absences = _absences_on_path(record, connection, {connection.server})
    is_gone = any(_lasts(record, absence.began_s, absence.ended_s) for absence in absences)
    return "" if is_gone or _may_be_reset(record, connection, ()) else "lost, although its pod lives"


def _harm(record, connection):
    hosts = connection.depends_on
    times = [*_absences_on_path(record, connection, hosts), *_step_downs(record, connection, hosts)]
    is_lost_anyway = any(
        _lasts(record, one.began_s, one.ended_s) and one.began_s - RACE_S <= connection.reset_s for one in times
    )
    is_given_up = any(one.forgoes_return for one in _step_downs(record, connection, hosts))
    if connection.survived or is_lost_anyway or is_given_up:
        return ""
    if connection.is_egress:
        return "lost, although its pod lives"
    twins = twins_of(record, connection)
    return "lost, but kept with Never" if twins and all(twin.survived for twin in twins) else ""


def losses(record):
    """Return for each fault how many connections it has cost: those opened before it, and those opened since."""
    counts = [{"before": 0, "during": 0} for _ in record.faults]
    for connection in record.connections:
        if connection.is_tested and not connection.survived:
            place = record.culprit(connection)
            counts[place]["before" if connection.opened_s < record.faults[place].began_s else "during"] += 1
    return counts


def _traits(one):
    return one.kind, one.origin, one.version, one.opened_s, one.is_incoming, one.depends_on


def fixed_twins_of(record, connection):
    """Return the connections that differ from this one in nothing but an address that never moves."""
    return [one for one in record.connections if one.is_fixed and _traits(one) == _traits(connection)]


def twins_of(record, connection):
    """Return the connections of the twin that differ from this one in nothing but ``reset_after``.

    The groups hold separate elections. If these went differently, or if chance decided which host got a packet, a
    different outcome says nothing about the setting.
    """

    def history(moves):
        return [(move.host, move.is_master) for move in sorted(moves) if move.at_s >= connection.opened_s]

    if history(record.moves) != history(record.twin_moves):
        return []
    # If the answer to an outgoing request misses its gateway, the server is reset. Only a retry tells the client.
    delays_s = (0,) if connection.is_incoming else (0, RETRY_S)
    if connection.is_busy and any(_is_race(record, connection.reset_s - delay_s) for delay_s in delays_s):
        return []
    return [one for one in record.connections if one.is_twin and _traits(one) == _traits(connection)]


def _is_race(record, at_s):
    """Return whether more than one host was master of either group at about this moment."""
    masters = set()
    for moves in (record.moves, record.twin_moves):
        before = {move.host: move.is_master for move in sorted(moves) if move.at_s < at_s - RACE_S}
        masters |= {host for host, is_master in before.items() if is_master}
        masters |= {move.host for move in moves if abs(move.at_s - at_s) <= RACE_S}
    return len(masters) > 1
