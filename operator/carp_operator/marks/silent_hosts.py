"""Decides when a host has stopped answering pings for long enough to mark its pods as not ready.

A *vote* is one node's report that a host does not answer. The *voters* are the ready nodes that run
a detour. The pods of a host are marked if both of these hold::

    2 * (recent, unused votes that the host is dead) > voters other than the host
    2 * (hosts that a majority finds silent) <= ready nodes

The second condition prevents marks when the network itself has failed. Only the kubelet can undo a
mark, and clients lose their sessions by it. So a node votes that a host is dead only after
``resetAfter``, the same delay as for resetting connections.

A vote is used for only one decision. So the pods are marked once per outage, and the operator does
not fight with a live kubelet that sets them to ready again. The votes that exist when an operator
replica starts count as used, because it cannot know what its predecessor did with them.
"""

import math
from collections.abc import Collection, Mapping
from typing import NamedTuple

from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode

_RESUME_S = 1.0
"""After an interruption of the nodes' reports, marking waits this long for stale votes to go."""
_MAX_VOTE_AGE_S = 60.0
"""The age after which a node's report of a silent host is ignored.

Kubernetes has noticed the failure itself by then. This is the only limit that compares the clocks
of two hosts, so it is generous.
"""
_RECOVERY_S = 15.0
"""How long after an outage a host's pods may still be marked as not ready.

A live kubelet sets them to ready again within ten seconds.
"""
_IS_DEAD = {"Silent": None, "Dead": True}


class Vote(NamedTuple):
    """The report of one node, the voter, that it avoids a host because the host missed its pings.

    ``since`` stays the same from the first missed pings until the voter uses the host again.
    """

    voter: str
    host: str
    since: str


class Quorum(NamedTuple):
    """A snapshot of the ready nodes, and of their reports (votes) about hosts that miss pings."""

    ready: Collection[str]
    votes: Mapping[str, Mapping[Vote, bool | None]]
    """The votes of each node that runs a detour, each with the voter's view of the host.

    The value is None while the host may only be pausing, True once it counts as dead, and False if
    it answers again.
    """

    def silent_hosts(self) -> dict[str, set[Vote]]:
        """Return the ready hosts that most nodes report as silent or dead, with those reports.

        Only the ready nodes that run a detour count, because a node that is not ready may have left
        a stale report.
        """
        against: dict[str, set[Vote]] = {}
        for voter in self._voters():
            for vote, is_dead in self.votes[voter].items():
                if is_dead is not False and vote.host in self.ready:
                    against.setdefault(vote.host, set()).add(vote)
        return {host: votes for host, votes in against.items() if self.is_majority(host, votes)}

    def living_hosts(self) -> set[str]:
        """Return the ready hosts, except those whose pods most other nodes' detours avoid.

        A detour avoids the pods of a host that misses its pings. It may go on avoiding them after
        the host answers again, because the host may have lost its pods in a reboot.
        """
        against: dict[str, set[Vote]] = {}
        for voter in self._voters():
            for vote in self.votes[voter]:
                against.setdefault(vote.host, set()).add(vote)
        avoided = {host for host, votes in against.items() if self.is_majority(host, votes)}
        return set(self.ready) - avoided

    def is_majority(self, host: str, votes: Collection[Vote]) -> bool:
        """Return whether ``votes``, the nodes' reports that ``host`` misses pings, are a majority.

        A majority is more than half of the ready nodes that run a detour, not counting ``host``.
        """
        return 2 * len(votes) > len(self._voters() - {host})

    def _voters(self) -> set[str]:
        return {name for name in self.votes if name in self.ready}


class MarkDecision(NamedTuple):
    """The decision to mark a host's pods as not ready, with the nodes' reports that it is dead."""

    host: str
    votes: frozenset[Vote]

    @property
    def since(self) -> str:
        """The earliest time at which a node that reports the host as dead found it silent."""
        return min(vote.since for vote in self.votes)


def votes_of(node: CarpNode) -> dict[Vote, bool | None] | None:
    """Return a node's reports about hosts that miss pings, or None if the node runs no detour.

    The values are those of ``Quorum.votes``.
    """
    detour = node.detour
    if not detour.reported:
        return None
    return {
        Vote(node.name, host, since): _IS_DEAD.get(detour.host_states[host], False)
        for host, since in detour.avoided.items()
    }


class SilenceTracker:
    """Decides whose pods to mark as not ready, from the nodes' reports of hosts that miss pings.

    Call ``evaluate`` whenever those reports (the votes) change, and when the delay from ``wait_s``
    has passed. In all methods, ``now_s`` is a monotonic time and ``unix_s`` is the wall-clock time.
    """

    def __init__(self) -> None:
        self._has_started = False
        self._used_votes: set[Vote] = set()
        self._resume_s: float | None = -math.inf
        """From when the votes count. It is None while the reports are interrupted."""
        self._settled_pods: dict[MarkDecision, set[str]] = {}
        self._recovered_s: dict[str, float] = {}
        """For each host whose pods were marked, when they can be expected to be ready again."""

    def evaluate(
        self, quorum: Quorum | None, now_s: float, unix_s: float
    ) -> dict[str, MarkDecision]:
        """Return the hosts whose pods should be marked as not ready now, each with its decision.

        A decision is returned again by each call until it is passed to ``close``. ``quorum`` has
        the nodes' current reports of hosts that miss pings. Pass None while those reports do not
        arrive.
        """
        if quorum is None:
            self._resume_s = None
            return {}
        current_votes = _all_votes(quorum)
        if not self._has_started:
            self._used_votes = current_votes
        if self._resume_s is None:
            self._resume_s = now_s + _RESUME_S if self._has_started else -math.inf
        self._has_started = True
        self._forget(current_votes, unix_s)
        self._update_recoveries(quorum, now_s)
        dead = self._hosts_to_mark(quorum, unix_s) if now_s >= self._resume_s else {}
        decisions = {host: MarkDecision(host, votes) for host, votes in dead.items()}
        self._recovered_s |= dict.fromkeys(decisions, math.inf)
        return decisions

    def living_hosts(self, quorum: Quorum, now_s: float) -> set[str]:
        """Return the hosts whose pods can serve the clients of the pods that are to be marked.

        ``quorum`` has the nodes' current reports of hosts that miss pings. Hosts whose own pods
        were recently marked are left out. EndpointSlices reflect a mark late, and not at all while
        no controller manager is the leader, so they may still list those pods. If we counted them,
        a second false alarm would take away the last pods of a Service.
        """
        recovering = {
            host for host, recovered_s in self._recovered_s.items() if recovered_s > now_s
        }
        return quorum.living_hosts() - recovering

    def wait_s(self, now_s: float) -> float | None:
        """Return the seconds until ``evaluate`` may mark pods again, or None if it is not paused.

        Marking pauses briefly after an interruption of the nodes' reports, which may be stale.
        """
        return self._resume_s - now_s if self._resume_s and self._resume_s > now_s else None

    def settled_pods(self, decision: MarkDecision) -> set[str]:
        """Return the UIDs of the pods that are already dealt with for the decision ``decision``.

        Marking a host's pods may take several attempts. The caller adds each pod that needs no
        further write to the returned set.
        """
        for earlier, pods in self._settled_pods.items():
            if earlier.votes & decision.votes:
                return pods
        return self._settled_pods.setdefault(decision, set())

    def close(self, decision: MarkDecision) -> None:
        """Record that a host's pods are marked, so that the same reports cause no second mark."""
        self._used_votes |= decision.votes

    def _forget(self, current_votes: set[Vote], unix_s: float) -> None:
        """Forget the reports of silent hosts (votes) that are both withdrawn and too old to count.

        A vote disappears briefly when its node restarts kubecarp, so a missing vote is remembered
        as long as it is recent.
        """

        def matters(vote: Vote) -> bool:
            return vote in current_votes or _is_recent(vote, unix_s)

        self._used_votes = set(filter(matters, self._used_votes))
        self._settled_pods = {
            decision: pods
            for decision, pods in self._settled_pods.items()
            if any(map(matters, decision.votes))
        }

    def _update_recoveries(self, quorum: Quorum, now_s: float) -> None:
        """Set when the marked pods of each host that answers again are expected to be ready.

        That is ``_RECOVERY_S`` after most nodes have stopped reporting the host as silent. Until
        then, ``living_hosts`` leaves the host out.
        """
        silent = quorum.silent_hosts()
        for host, recovered_s in list(self._recovered_s.items()):
            if recovered_s <= now_s:
                del self._recovered_s[host]
            elif host not in silent:
                self._recovered_s[host] = min(recovered_s, now_s + _RECOVERY_S)

    def _hosts_to_mark(self, quorum: Quorum, unix_s: float) -> dict[str, frozenset[Vote]]:
        """Return the hosts that most nodes report as dead, each with those reports.

        A report does not count if it is old, or has already caused a mark. The result is empty if
        most hosts are silent, because the network itself has then failed.
        """
        silent = quorum.silent_hosts()
        # If most hosts are silent, the network has failed. An example is a cluster of two nodes
        # that vote against each other.
        if 2 * len(silent) > len(quorum.ready):
            return {}
        usable = {
            host: frozenset(
                vote
                for vote in votes - self._used_votes
                if quorum.votes[vote.voter][vote] and _is_recent(vote, unix_s)
            )
            for host, votes in silent.items()
        }
        return {host: votes for host, votes in usable.items() if quorum.is_majority(host, votes)}


def _all_votes(quorum: Quorum) -> set[Vote]:
    return {vote for votes in quorum.votes.values() for vote in votes}


def _is_recent(vote: Vote, unix_s: float) -> bool:
    since_s = parse_time(vote.since)
    return since_s is not None and unix_s - since_s < _MAX_VOTE_AGE_S
