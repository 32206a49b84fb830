"""Decides when the pods of a host are marked: most other nodes have found it silent for a second, and their reports are recent.

Each entry of ``avoidedHosts`` is a vote. A vote is spent on one verdict, so a silence is marked once, and the operator does not fight
with a living kubelet that sets its pods to ready again. The votes that a replica finds when it starts count as spent, because it cannot
know what its predecessor did with them.
"""

__all__ = ["MarkDecision", "Quorum", "SilenceTracker", "Vote", "votes_of"]

import math
from collections.abc import Collection, Mapping
from typing import NamedTuple

from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode

_WAIT_S = 1.0
"""Rollouts, disruption budgets and database operators react to readiness, so a short stall must not reach them."""
_OLD_S = 60.0
"""By then Kubernetes has judged the host itself. Only this limit compares the clocks of two hosts, so it is generous."""
_RECOVERY_S = 15.0
"""A living kubelet sets its marked pods to ready again within ten seconds."""


class Vote(NamedTuple):
    """One node avoids one host. ``since`` is the same from the first missed pings until it uses the host again."""

    voter: str
    host: str
    since: str


class Quorum(NamedTuple):
    """The nodes that are ready, and the votes of each node that has a detour. A vote is False while its host answers again."""

    ready: Collection[str]
    votes: Mapping[str, Mapping[Vote, bool]]

    def silent_hosts(self) -> dict[str, set[Vote]]:
        """The ready hosts that most other nodes find silent, with these votes. A node that is not ready may have left an old report."""
        against: dict[str, set[Vote]] = {}
        for voter in self._voters():
            for vote, is_silent in self.votes[voter].items():
                if is_silent and vote.host in self.ready:
                    against.setdefault(vote.host, set()).add(vote)
        return {host: votes for host, votes in against.items() if self.is_majority(host, votes)}

    def living_hosts(self) -> set[str]:
        """The ready hosts that most other nodes use. One that answers again and is still avoided may have lost its pods in a boot."""
        against: dict[str, set[Vote]] = {}
        for voter in self._voters():
            for vote in self.votes[voter]:
                against.setdefault(vote.host, set()).add(vote)
        avoided = {host for host, votes in against.items() if self.is_majority(host, votes)}
        return set(self.ready) - avoided

    def is_majority(self, host: str, votes: Collection[Vote]) -> bool:
        return 2 * len(votes) > len(self._voters() - {host})

    def _voters(self) -> set[str]:
        return {name for name in self.votes if name in self.ready}


class MarkDecision(NamedTuple):
    """The pods of this host are to be marked."""

    host: str
    votes: frozenset[Vote]

    @property
    def since(self) -> str:
        return min(vote.since for vote in self.votes)


def votes_of(node: CarpNode) -> dict[Vote, bool] | None:
    """None if the node has no detour, and so no vote."""
    detour = node.detour
    if not detour.reported:
        return None
    return {
        Vote(node.name, host, since): detour.host_states[host] in ("Silent", "Dead")
        for host, since in detour.avoided.items()
    }


class SilenceTracker:
    """Call ``judge`` after each change of the jury, and after ``wait_s``. ``now_s`` is monotonic, and ``unix_s`` is the time of day."""

    def __init__(self) -> None:
        self._has_begun = False
        self._spent: set[Vote] = set()
        self._due_s: dict[str, float] = {}
        self._settled: dict[MarkDecision, set[str]] = {}
        self._recovered_s: dict[str, float] = {}
        """For each host with a verdict, when its pods can be ready again."""

    def judge(self, jury: Quorum | None, now_s: float, unix_s: float) -> dict[str, MarkDecision]:
        """The verdicts that hold now, by host. Each is repeated until it is closed.

        There is no jury while reports do not arrive. Afterwards the nodes have a new second to take back what is no longer true.
        """
        accused = {}
        if jury is not None:
            present = _all_votes(jury)
            if not self._has_begun:
                self._spent = present
            self._has_begun = True
            self._forget(present, unix_s)
            self._follow_recoveries(jury, now_s)
            accused = self._accused(jury, unix_s)
        self._due_s = {host: self._due_s.get(host, now_s + _WAIT_S) for host in accused}
        verdicts = {
            host: MarkDecision(host, votes)
            for host, votes in accused.items()
            if self._due_s[host] <= now_s
        }
        self._recovered_s |= dict.fromkeys(verdicts, math.inf)
        return verdicts

    def living_hosts(self, jury: Quorum, now_s: float) -> set[str]:
        """The hosts whose pods can stand in for marked ones.

        EndpointSlices follow a mark late, and not at all while no controller manager leads. So they may still list the pods of a host
        that we have just marked, and a second false alarm would take the last pods of a Service.
        """
        recovering = {
            host for host, recovered_s in self._recovered_s.items() if recovered_s > now_s
        }
        return jury.living_hosts() - recovering

    def wait_s(self, now_s: float) -> float | None:
        """Until time alone brings the next verdict; None if it will not."""
        return min((due_s - now_s for due_s in self._due_s.values() if due_s > now_s), default=None)

    def settled_pods(self, verdict: MarkDecision) -> set[str]:
        """For the caller to fill: the uids of pods that get no further write in this silence, if marking takes several attempts."""
        for earlier, pods in self._settled.items():
            if earlier.votes & verdict.votes:
                return pods
        return self._settled.setdefault(verdict, set())

    def close(self, verdict: MarkDecision) -> None:
        """Its pods are marked."""
        self._spent |= verdict.votes

    def _forget(self, present: set[Vote], unix_s: float) -> None:
        """A vote that is missing comes back if only the agent of its node has restarted, so we remember it while it could count."""

        def matters(vote: Vote) -> bool:
            return vote in present or _is_recent(vote, unix_s)

        self._spent = set(filter(matters, self._spent))
        self._settled = {
            verdict: pods
            for verdict, pods in self._settled.items()
            if any(map(matters, verdict.votes))
        }

    def _follow_recoveries(self, jury: Quorum, now_s: float) -> None:
        """The time of a recovery begins when the silence ends."""
        silent = jury.silent_hosts()
        for host, recovered_s in list(self._recovered_s.items()):
            if recovered_s <= now_s:
                del self._recovered_s[host]
            elif host not in silent:
                self._recovered_s[host] = min(recovered_s, now_s + _RECOVERY_S)

    def _accused(self, jury: Quorum, unix_s: float) -> dict[str, frozenset[Vote]]:
        silent = jury.silent_hosts()
        if 2 * len(silent) > len(
            jury.ready
        ):  # The network has failed, as when the two nodes of a cluster accuse each other.
            return {}
        usable = {
            host: frozenset(vote for vote in votes - self._spent if _is_recent(vote, unix_s))
            for host, votes in silent.items()
        }
        return {host: votes for host, votes in usable.items() if jury.is_majority(host, votes)}


def _all_votes(jury: Quorum) -> set[Vote]:
    return {vote for votes in jury.votes.values() for vote in votes}


def _is_recent(vote: Vote, unix_s: float) -> bool:
    since_s = parse_time(vote.since)
    return since_s is not None and unix_s - since_s < _OLD_S
