"""Decides from the replies to pings which hosts of the cluster are dead.

These are the main transitions between the states of a host::

    ALIVE, RETURNING ──five missed pings──► SILENT
    SILENT ──no reply to pings or ARP for resetAfter──► DEAD
    SILENT ──replies only to ARP for resetAfter──► UNKNOWN
    SILENT ──most hosts are silent──► OUT_OF_REACH
    SILENT, DEAD ──a reply──► RETURNING ──its pods can be trusted──► ALIVE
    UNKNOWN, OUT_OF_REACH ──a reply──► ALIVE

The rule behind them is that an action which cannot be undone needs more evidence. As soon as a host
is SILENT, new connections avoid its pods, which does no harm if the host is in fact alive. Its
connections are reset only when it is DEAD. That needs silence for the setting ``resetAfter``, and
no reply to a neighbor probe such as ARP, which firewalls let through. A group can set another
``resetAfter`` for its addresses, and ``gone_for_s`` reports which of those timeouts have expired.

If most hosts fall silent together, the fault is probably on this node, so they are ``OUT_OF_REACH``
and not dead. The timeouts run only while this node has contact with the network, and that time is
how long a host has been *away*. So a restart of the switch, or a fault of this node's own port,
ends no connection, unless it outlasts the doubt that ``bystanders.py`` allows.

The kernel of a host answers pings, so a host whose kubelet or kubecarp pod has died still counts as
alive. Pings prove nothing about a host that has never answered one, so that host is left to
Kubernetes.

This module does no input or output. ``prober.py`` sends the probes that it requests, and passes in
the replies. The module reuses the failure detector of the CARP election, and feeds it each reply as
if the reply were an advert. When a reply is missing, the detector requests four more pings in quick
succession.
"""

import math
from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple

from carp_common.documents.detour_view import Host, View
from carp_detour.liveness.snapshot import (
    MAX_STRANDED_S,
    HostSnapshot,
    HostState,
    HostStatus,
    Silence,
)
from carp_protocol.election.failure_detector import FailureDetector

RESET_AFTER_S = 3.0
"""The default of ``resetAfter``: how long a host is silent before its connections are reset."""
_MIN_INTERVAL_S = 0.1
_MAX_PINGS_PER_S = 400
"""The rate limit for all pings together, which saves processor time.

With more than 40 hosts, each is pinged less often.
"""
_STALL_S = 0.5
"""The longest silence that may be only a brief pause, counted from the fifth missed ping.

A virtual machine pauses for less than this during a snapshot. Waiting costs clients little, because
TCP retransmits its SYN only after a second.
"""
_RETURN_NOTICED_S = 2.0
"""How long all nodes need to notice that a host is back after more than a brief pause.

Linux repeats an ARP request only once a second.
"""
_MIN_NEIGHBOR_PROBES = 3
"""A silent host gets at least this many neighbor probes within ``resetAfter``."""
_MIN_NEIGHBOR_WAIT_S = 0.2
"""How long a host has to answer a neighbor probe, even if ``resetAfter`` is shorter."""
_MIN_LIMIT_S = 0.001
"""The timeout that is used for a ``resetAfter`` of 0.

With a timeout of exactly 0, a host that answers would count as having reached it.
"""
_OUT_OF_REACH_PROBE_GAP_S = 0.5
"""The time between two neighbor probes to any of the hosts that are out of reach.

The hosts share this limit, because each probe is a broadcast.
"""
_MIN_REBOOT_S = 1.0
"""The shortest time in which a host can reboot. After a shorter silence it still has its pods."""
_STABLE_S = 0.3
"""A host that still has its pods is used again after it has answered for this long."""
_PROXY_SYNC_S = 1.0
"""The time allowed for kube-proxy to catch up. It writes its rules at most once a second."""
_MAX_RETURNING_S = 60.0
"""How long a rebooted host is avoided at most.

By then the kubelet has reported its pods, or Kubernetes has given up on the node.
"""

# Some firewalls rate-limit pings, so a host that flaps gets a longer timeout.
_FLAP_THRESHOLD = 3
_FLAP_WINDOW_S = 600.0
_FLAPPING_TIMEOUT_S = 2.0


def hold_s(limit_s: float | None, default_s: float = RESET_AFTER_S) -> float:
    """Return how long to drop, instead of reset, packets whose connection may be on a silent host.

    ``limit_s`` is the ``resetAfter`` of an address from ``View.reset_limits``, or None for the
    default. The result is finite with ``Never`` too. Otherwise a client that sends would hang for
    as long as a dead node stays in the cluster.
    """
    limit_s = default_s if limit_s is None else limit_s
    return RESET_AFTER_S if math.isinf(limit_s) else limit_s


class DueProbes(NamedTuple):
    """The IP addresses to probe now."""

    pings: list[str]
    """The addresses that get a ping."""
    neighbors: list[str]
    """The addresses that get a neighbor probe."""


class SteadyRound(NamedTuple):
    """The pings that are needed while all hosts answer."""

    addresses: list[str]
    due_at: float
    interval_s: float


class _Outage:
    """The timers and ARP results of one outage, which begins when a host stops answering pings."""

    def __init__(self, began_at: float, pods: frozenset[bytes], wait_s: float = _STALL_S) -> None:
        self.began_at = began_at
        self.probe_at = began_at
        """When the next neighbor probe is due."""
        self.evaluate_at = began_at + wait_s
        self.neighbor_probes_sent = 0
        self.neighbor_answered = False
        self.is_given_up = False
        self.old_pods = pods
        """The pods that may have died with the host, but that Kubernetes still lists."""
        self.has_rebooted = False
        self.use_again_at = math.inf


class _MonitoredHost:
    """The state of one pinged host, with its failure detector and its timers."""

    def __init__(self, node: Host) -> None:
        self.node = node
        self.address = node.addresses[0]
        self.state = HostState.UNKNOWN
        self.silence = Silence.NONE
        self.detector = FailureDetector(self.address)
        self.avoid_at = math.inf
        self.outage = _Outage(0.0, frozenset())
        self.false_alarms: list[float] = []
        self.had_rules = False
        """Whether its last reply showed that it has the nftables rules of a detour."""
        self.missing_s: float | None = None
        """The time since the host's fifth missed ping, or None while it answers."""
        self.answered_at = 0.0
        self.away_s = 0.0
        """The time since the host's last reply, minus the time in which this node was cut off."""
        self.return_noticed_at = 0.0
        self.passed_limit_s = 0.0
        self.gone_for_s = 0.0

    def status(self) -> HostStatus:
        return HostStatus(
            self.state,
            self.silence,
            has_rebooted=self.state is HostState.RETURNING and self.outage.has_rebooted,
            is_given_up=self.state is HostState.OUT_OF_REACH and self.outage.is_given_up,
            gone_for_s=self.gone_for_s,
            away_s=self.passed_limit_s,
        )

    @property
    def shows_contact(self) -> bool:
        """Whether the host answers pings or neighbor probes."""
        if self.missing_s is None:
            return self.state is not HostState.UNKNOWN
        return self.state is not HostState.ALIVE and self.outage.neighbor_answered

    def ignores_neighbor_probes(self, now: float) -> bool:
        """Return whether the host has had time to answer a neighbor probe (ARP), and has not."""
        outage = self.outage
        if outage.neighbor_answered or now < outage.evaluate_at:
            return False
        if self.state is HostState.OUT_OF_REACH:
            # One probe is not enough, because it may have been sent only just now.
            return outage.neighbor_probes_sent > 1
        if self.state is HostState.SILENT:
            return outage.neighbor_probes_sent > 0
        return self.state is HostState.DEAD

    def note_false_alarm(self, now: float) -> None:
        self.false_alarms = [*self.false_alarms, now][-_FLAP_THRESHOLD:]

    def is_flapping(self, now: float) -> bool:
        return sum(now - at < _FLAP_WINDOW_S for at in self.false_alarms) >= _FLAP_THRESHOLD


class HostMonitor:
    """Decides from the replies to pings whether each other host is alive, silent or dead.

    The result is in ``snapshot``. Pass in all replies that have arrived, and then call ``step()``.
    Do so again at the time ``next_step``.
    """

    def __init__(self, reset_after_s: float = RESET_AFTER_S) -> None:
        # With ``Never``, the status and the operator still need to know which hosts are dead.
        self._reset_after_s = hold_s(reset_after_s)
        self._limits_s: list[float] = []
        """All timeouts that apply to a silent host, such as each ``resetAfter``, shortest first."""
        self.hears_others = True
        """Whether a host outside the cluster answers, which shows that this node is not cut off.

        The caller sets it while ``needs_bystander`` is true.
        """
        self._view = View("")
        self._hosts: dict[str, _MonitoredHost] = {}
        """The monitored hosts, by IP address."""
        self._interval_s = _MIN_INTERVAL_S
        self._ping_at = 0.0
        self._stepped_at = 0.0
        self._probe_out_of_reach_at = 0.0
        self._has_changed = False
        self.next_step = 0.0
        self.snapshot = HostSnapshot()
        """The current result.

        Its field ``probes`` stays empty, and is filled in by ``prober.py``.
        """

    @property
    def needs_bystander(self) -> bool:
        """Whether to probe a host outside the cluster, to learn if this node itself is cut off.

        That is needed while no host of the cluster answers, and a silent host has not yet been away
        for the longest ``resetAfter``.
        """
        hosts = self._hosts.values()
        if any(host.shows_contact for host in hosts):
            return False
        return any(0 < host.away_s < self._limits_s[-1] for host in hosts)

    def follow(self, view: View, now: float) -> None:
        """Update the set of monitored hosts and their timeouts from a new view of the cluster."""
        self._view = view
        limits_s = {self._reset_after_s, RESET_AFTER_S, MAX_STRANDED_S}
        limits_s.update(limit_s for _, limit_s in view.reset_after if math.isfinite(limit_s))
        self._limits_s = sorted(max(limit_s, _MIN_LIMIT_S) for limit_s in limits_s)
        self._has_changed = True
        previous = self._hosts
        self._hosts = {}
        # A new node may have the address of a lost one. Ready nodes come last, so the new one wins.
        for node in sorted(view.hosts, key=lambda node: node.ready):
            if node.name == view.node or not node.addresses:
                continue
            host = previous.get(node.addresses[0])
            if host is None or host.node.name != node.name:
                host = _MonitoredHost(node)
            host.node = node
            self._hosts[host.address] = host
            outage = host.outage
            if outage.old_pods:
                outage.old_pods &= view.pods_on(node.name)
                if not outage.old_pods:
                    outage.use_again_at = min(outage.use_again_at, now + _PROXY_SYNC_S)
        self._interval_s = max(_MIN_INTERVAL_S, len(self._hosts) / _MAX_PINGS_PER_S)

    def receive_echo(self, address: str, now: float, *, has_rules: bool = False) -> None:
        """Record a reply to a ping. ``has_rules`` says whether the host has the detour's rules."""
        host = self._hosts.get(address)
        if host is None:
            return
        host.detector.receive_advert(self._interval_s, now)
        host.detector.host_answers = True
        host.answered_at = now
        host.away_s = 0.0
        if host.avoid_at < now + _FLAPPING_TIMEOUT_S:
            host.note_false_alarm(now)
        host.avoid_at = math.inf
        if host.missing_s is not None:
            was_overdue = host.missing_s >= _STALL_S
            host.return_noticed_at = now + (_RETURN_NOTICED_S if was_overdue else _STABLE_S)
            host.missing_s = None
        if host.state in (HostState.SILENT, HostState.DEAD):
            self._handle_return(host, now, has_lost_rules=host.had_rules and not has_rules)
        elif host.state is not HostState.ALIVE:
            must_wait = host.state is HostState.RETURNING and now < host.outage.use_again_at
            if not must_wait:
                host.outage.old_pods = frozenset()
                self._set_state(host, HostState.ALIVE)
        host.had_rules = has_rules

    def steady_round(self) -> SteadyRound | None:
        """Return the next round of pings if its usual replies would change nothing, or else None.

        The caller may then repeat that round on its own, and calls ``resume`` afterwards.
        """
        is_steady = all(
            host.state is HostState.ALIVE
            and host.silence is Silence.NONE
            and host.answered_at + self._interval_s > self._ping_at
            for host in self._hosts.values()
        )
        return SteadyRound([*self._hosts], self._ping_at, self._interval_s) if is_steady else None

    def resume(self, rounds: int, answered_at: float, next_ping_at: float) -> None:
        """Continue after so many ``rounds`` in which every host has answered, last at that time."""
        self._ping_at = next_ping_at
        if not rounds:
            return
        self._stepped_at = answered_at
        for host in self._hosts.values():
            host.detector.skip_adverts(rounds)
            self.receive_echo(host.address, answered_at, has_rules=host.had_rules)

    def asked_neighbor(self, address: str) -> None:
        """Record that a neighbor probe was sent. None can be sent without a route to the host."""
        self._hosts[address].outage.neighbor_probes_sent += 1

    def receive_neighbor_answer(self, address: str, now: float) -> None:
        """Record a reply to a neighbor probe."""
        host = self._hosts.get(address)
        if host and host.state in (HostState.SILENT, HostState.OUT_OF_REACH):
            host.outage.neighbor_answered = True
            if now - host.outage.began_at < _MIN_REBOOT_S:
                host.outage.old_pods = frozenset()

    def step(self, now: float) -> DueProbes:
        """Update ``snapshot`` and ``next_step``, and return the probes to send now."""
        probes = DueProbes([], [])
        pings_all = now >= self._ping_at
        if pings_all:
            self._ping_at = now + self._interval_s
        self.next_step = self._ping_at
        # Time in which this process was paused does not count as silence.
        elapsed_s = min(now - self._stepped_at, 2 * self._interval_s)
        self._stepped_at = now
        has_contact = self.hears_others or not self.needs_bystander
        for address, host in self._hosts.items():
            if host.missing_s is not None:
                host.missing_s += elapsed_s
                host.away_s += elapsed_s if has_contact else 0.0
            if self._run_detector(host, now) or pings_all:
                probes.pings.append(address)
            if now >= host.avoid_at:
                self._begin_outage(host, now)
            self._measure_silence(host, now, has_contact=has_contact)
        # Isolation is checked first, so that a node that is cut off does not broadcast a neighbor
        # probe for every host.
        self._update_snapshot()
        probes.neighbors.extend(self._examine_silent_hosts(now))
        probes.neighbors.extend(self._examine_hosts_out_of_reach(now))
        self._update_snapshot()
        return probes

    def _run_detector(self, host: _MonitoredHost, now: float) -> bool:
        """Run the host's failure detector if it is due, and return whether it requests a ping."""
        should_ping = False
        due = host.detector.next_timer()
        if due is not None and due <= now:
            should_ping, failure = host.detector.handle_timer(now)
            due = host.detector.next_timer()
            if failure:
                host.missing_s = 0.0
                # Count from the last reply, so that the detour stops dropping the host's packets no
                # later than the sidecar, which then sends keep-alives to the clients. A client's
                # reply must get through, because Linux would not reply to a second keep-alive
                # within half a second.
                host.away_s = min(now - host.answered_at, 2 * self._interval_s)
                host.avoid_at = now + _FLAPPING_TIMEOUT_S if host.is_flapping(now) else now
        if due is not None and due < self.next_step:
            self.next_step = due
        return should_ping

    def _silence_of(self, host: _MonitoredHost, now: float) -> Silence:
        if host.missing_s is None:
            return Silence.ENDED if now < host.return_noticed_at else Silence.NONE
        if host.away_s >= self._reset_after_s:
            return Silence.EXPIRED
        return Silence.OVERDUE if host.missing_s >= _STALL_S else Silence.MISSING

    def _measure_silence(self, host: _MonitoredHost, now: float, *, has_contact: bool) -> None:
        """Record which of the ``resetAfter`` timeouts a silent host has exceeded.

        ``next_step`` is moved up to the expiry of the next timeout.
        """
        passed = bisect_right(self._limits_s, host.away_s)
        passed_limit_s = self._limits_s[passed - 1] if passed else 0.0
        gone_for_s = passed_limit_s if passed and host.ignores_neighbor_probes(now) else 0.0
        measured = self._silence_of(host, now), passed_limit_s, gone_for_s
        if measured != (host.silence, host.passed_limit_s, host.gone_for_s):
            host.silence, host.passed_limit_s, host.gone_for_s = measured
            self._has_changed = True
        if has_contact and host.away_s and passed < len(self._limits_s):
            remaining_s = self._limits_s[passed] - host.away_s
            self.next_step = min(self.next_step, now + remaining_s + _MIN_LIMIT_S)

    def _begin_outage(self, host: _MonitoredHost, now: float) -> None:
        previous = host.outage
        wait_s = min(_STALL_S, max(self._limits_s[0], _MIN_NEIGHBOR_WAIT_S))
        host.outage = _Outage(now, self._view.pods_on(host.node.name), wait_s)
        if previous.old_pods:
            # The link of a booting host may go down once more. That is still the same outage.
            host.outage.began_at = previous.began_at
            host.outage.has_rebooted = previous.has_rebooted
        host.avoid_at = math.inf
        self._set_state(host, HostState.SILENT)

    def _handle_return(self, host: _MonitoredHost, now: float, *, has_lost_rules: bool) -> None:
        """Decide for how long a host that answers again is still avoided.

        The only proof of a reboot is that the host has lost its nftables rules. Without that proof,
        its pods are soon used again, as kube-proxy would use them.
        """
        outage = host.outage
        if now - outage.began_at < _MIN_REBOOT_S:
            host.note_false_alarm(now)
        elif has_lost_rules:
            outage.has_rebooted = True
        if outage.has_rebooted:
            outage.use_again_at = now + (_MAX_RETURNING_S if outage.old_pods else _PROXY_SYNC_S)
        else:
            outage.old_pods = frozenset()
            outage.use_again_at = now + _STABLE_S
        self._set_state(host, HostState.RETURNING)

    def _examine_silent_hosts(self, now: float) -> Iterator[str]:
        """Yield the addresses of the silent hosts that are due for an ARP or NDP probe.

        A host that has been silent for ``resetAfter`` may also become DEAD or UNKNOWN here.
        """
        for address, host in self._hosts.items():
            if host.state is not HostState.SILENT:
                continue
            if now >= host.outage.probe_at:
                gap_s = max(self._limits_s[0] / _MIN_NEIGHBOR_PROBES, _MIN_NEIGHBOR_WAIT_S)
                host.outage.probe_at = now + min(1.0, gap_s)
                yield address
            # A flapping host becomes SILENT late, and still needs time to answer a neighbor probe.
            if host.silence is Silence.EXPIRED and now >= host.outage.evaluate_at:
                self._evaluate_expired(host)

    def _evaluate_expired(self, host: _MonitoredHost) -> None:
        """Decide whether a host that has been silent for ``resetAfter`` is dead.

        If no neighbor probe could be sent, the host counts as dead only if its Node is not ready
        either.
        """
        if host.outage.neighbor_answered:
            self._set_state(host, HostState.UNKNOWN)
        elif host.outage.neighbor_probes_sent or not host.node.ready:
            self._set_state(host, HostState.DEAD)

    def _examine_hosts_out_of_reach(self, now: float) -> Iterator[str]:
        """Yield the address of at most one OUT_OF_REACH host, for an ARP or NDP probe.

        Hosts are OUT_OF_REACH if most of them fell silent together. A reply from one shows that
        only the pings are lost, so all of them become UNKNOWN after ``resetAfter``.
        """
        hosts = [
            host
            for host in self._hosts.values()
            if host.state is HostState.OUT_OF_REACH and not host.outage.is_given_up
        ]
        # One answer ends the avoidance of all these hosts. If it ended for one host after another,
        # the first hosts would get the connections of the whole cluster.
        only_pings_are_lost = any(
            host.outage.neighbor_answered and host.silence is Silence.EXPIRED for host in hosts
        )
        candidates = []
        for host in hosts:
            outage = host.outage
            if only_pings_are_lost:
                self._set_state(host, HostState.UNKNOWN)
            elif host.silence is Silence.EXPIRED and outage.neighbor_probes_sent > 1:
                # One probe is not enough, because it may have been sent only just now.
                outage.is_given_up = True
                self._has_changed = True
            elif host.silence >= Silence.OVERDUE and not outage.neighbor_answered:
                candidates.append(host)
        if candidates and now >= self._probe_out_of_reach_at:
            self._probe_out_of_reach_at = now + _OUT_OF_REACH_PROBE_GAP_S
            chosen = min(candidates, key=lambda host: host.outage.probe_at)
            chosen.outage.probe_at = now
            yield chosen.address

    def _set_state(self, host: _MonitoredHost, state: HostState) -> None:
        host.state = state
        self._has_changed = True

    def _update_snapshot(self) -> None:
        """Check whether this node is cut off, and publish the result if anything has changed.

        If most hosts are silent, the fault is probably here. A single silent host never counts as
        most, or the nodes of a two-node cluster could never declare each other dead.
        """
        if not self._has_changed:
            return
        self._has_changed = False
        hosts = self._hosts.values()
        responsive = sum(host.state in (HostState.ALIVE, HostState.RETURNING) for host in hosts)
        # If Kubernetes reports a host as not ready too, its silence is no sign of a fault here.
        silent = [
            host
            for host in hosts
            if host.state in (HostState.SILENT, HostState.OUT_OF_REACH) and host.node.ready
        ]
        is_isolated = len(silent) > max(1, responsive)
        if is_isolated:
            for host in silent:
                host.state = HostState.OUT_OF_REACH
        snapshot = HostSnapshot({host.node.name: host.status() for host in hosts}, is_isolated)
        if snapshot != self.snapshot:
            self.snapshot = snapshot
