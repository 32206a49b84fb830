"""Decides which hosts can take packets from this node, from the replies to its pings.

Each ping carries a word, its *call*. The rules of a detour replace that word before the kernel replies (``kernel/call_rules``). So a reply
with the answer proves more than that the host lives. A host that has just booted, or runs an older kubecarp, returns the call as it was.

    RING    every ping of the prober: do you pass packets on?
    TRIAL   only where an address is spread: do you receive a packet that has left me with a foreign source, as those of clients will?
"""

__all__ = ["ANSWER", "RING", "TRIAL", "Call", "Calls"]

from typing import NamedTuple

from carp_detour.plan.verdicts import Answers
from carp_detour.plan.view import View, size_of

RING, TRIAL, ANSWER = b"ring", b"slot", b"here"

_SHORTEST_INTERVAL_S = 0.2
_CALLS_PER_S = 100
_ATTEMPTS = 5
"""An address counts as filtered after five calls in a row without a reply."""


class Call(NamedTuple):
    address: str
    word: bytes


class Calls:
    """Give it all replies. It asks only what the pings that search for dead hosts do not."""

    def __init__(self) -> None:
        self._nodes: dict[str, str] = {}
        """By address."""
        self._further: list[Call] = []
        self._in_ring: set[str] = set()
        self._reached: set[str] = set()
        self._missed: dict[Call, int] = {}
        """How often each call was sent since its last reply."""
        self._ask_at = 0.0
        self.answers = Answers()

    def follow(self, view: View) -> None:
        probed = {host.addresses[0] for host in view.hosts if host.addresses}
        self._nodes, self._further = {}, []
        for size in view.sizes():
            nodes = view.node_addresses(size)
            nodes.pop(view.node, None)
            self._nodes |= {address: node for node, address in nodes.items()}
            self._further += [Call(address, RING) for address in nodes.values() if address not in probed]
            if any(size in map(size_of, spread.addresses) for spread in view.spread):
                self._further += [Call(address, TRIAL) for address in nodes.values()]  # A node without slots is in the ring too.
        self._in_ring.intersection_update(self._nodes)

    def forget(self, dead: frozenset[str]) -> None:
        """A dead host comes back without rules. Its first address shows that at once, but its second one is asked less often."""
        self._in_ring = {address for address in self._in_ring if self._nodes[address] not in dead}

    def receive(self, call: Call, *, is_answered: bool) -> None:
        """A trial without the answer has left with its real source, because our own rules are missing. It proves nothing."""
        self._missed.pop(call, None)
        if call.word == TRIAL:
            if is_answered:
                self._reached.add(call.address)
        elif not is_answered:
            self._in_ring.discard(call.address)
        elif call.address in self._nodes:
            self._in_ring.add(call.address)

    def step(self, now: float) -> list[Call]:
        """Bring ``answers`` up to date. Returns the calls to send now."""
        due = []
        if now >= self._ask_at:
            self._ask_at = now + max(_SHORTEST_INTERVAL_S, len(self._further) / _CALLS_PER_S)
            # A host without the rules would reply to the foreign source, so it gets no trial.
            due = [call for call in self._further if call.word == RING or call.address in self._in_ring]
            # What is known from a call that is no longer sent would become out of date, so it is forgotten.
            self._missed = {call: self._missed.get(call, 0) + 1 for call in due}
            self._reached.intersection_update(call.address for call in due if call.word == TRIAL)
        filtered = frozenset(call.address for call, count in self._missed.items() if count > _ATTEMPTS)
        self._reached -= filtered
        answers = Answers(frozenset(self._in_ring), frozenset(self._reached), filtered)
        if answers != self.answers:
            self.answers = answers
        return due
