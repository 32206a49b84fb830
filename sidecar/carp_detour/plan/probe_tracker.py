"""Decides which hosts can take packets from this node, from the replies to its pings.

Each ping carries a word, its *call*. The rules of a detour replace that word before the kernel
replies (``kernel/call_rules``). So a reply with the answer proves more than that the host lives. A
host that has just booted, or runs no detour, returns the call as it was.

    RING    every ping of the prober: do you pass packets on, and which addresses do you claim?
    TRIAL   only to hosts that may get packets: does one with a foreign source reach you, and can you answer in the network of the clients?
"""

__all__ = ["PATH_PROBE", "PROBE_ACK", "RING_PROBE", "Probe", "ProbeTracker"]

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from carp_common.detour_view import View, address_length, packed
from carp_detour.plan.claims import EVERYTHING, Claims, bit_of
from carp_detour.plan.snapshot import PathResults, ProbeResults

RING_PROBE = b"ring"
PATH_PROBE = b"slot"
PROBE_ACK = b"here"

_SHORTEST_INTERVAL_S = 0.1
_CALLS_PER_S = 100
_ATTEMPTS_ON_ONE_CARD = 15
"""Here the other pings notice a lost cable, and a trial only finds filters.

A few lost packets must not cost a node its connections.
"""
_ATTEMPTS_ON_TWO_CARDS = 3
"""Here only a trial notices that a host has lost its cable to the clients, who wait meanwhile."""
_FILTERED_EVERY = 10
"""Switches log what they filter, so a call that has failed is repeated only in every tenth
round.
"""


class Probe(NamedTuple):
    address: str
    word: bytes
    source: str = ""
    """Where the reply should go, as in ``View.sources``."""


class ProbeTracker:
    """Give it all replies. It asks only what the pings that search for dead hosts do not."""

    def __init__(self) -> None:
        self._nodes: dict[str, str] = {}
        """By address."""
        self._further_addresses: list[str] = []
        self._networks: dict[tuple[int, str], int] = {}
        """The bits of the addresses of Services, by their size and our source in their network."""
        self._spread_sizes: set[int] = set()
        self._claims: dict[str, Claims] = {}
        """Of each address that is in the ring."""
        self._reached: set[Probe] = set()
        self._missed: dict[Probe, int] = {}
        """The rounds since the last reply to each call."""
        self._ask_at = 0.0
        self._has_changed = False
        self.answers = ProbeResults()

    def follow(self, view: View) -> None:
        self._nodes = {}
        for size in view.sizes():
            self._nodes |= {
                address: node
                for node, address in view.node_addresses(size).items()
                if node != view.node
            }
        # The search for dead hosts already calls the first address of each. The ring of the other
        # IP version needs calls of its own.
        probed = {host.addresses[0] for host in view.hosts if host.addresses}
        self._further_addresses = [address for address in self._nodes if address not in probed]
        self._networks = defaultdict(int)
        for address, source in view.sources().items():
            self._networks[len(address), source] |= bit_of(address)
        self._spread_sizes = {
            len(packed(address)) for spread in view.spread for address in spread.addresses
        }
        self.forget(frozenset())  # This drops the claims of nodes that have left the view.

    def forget(self, dead: frozenset[str]) -> None:
        """A dead host may come back without rules.

        Its first address shows that at once, but its second one is asked less often.
        """
        living = {address for address, node in self._nodes.items() if node not in dead}
        self._claims = {
            address: claims for address, claims in self._claims.items() if address in living
        }
        self._has_changed = True

    def receive(self, call: Probe, *, is_answered: bool, claims: Claims = EVERYTHING) -> None:
        """A trial without the answer has left with its real source, because our own rules are
        missing.

        It proves nothing.
        """
        self._missed.pop(call, None)
        if call.word == PATH_PROBE:
            if is_answered and call not in self._reached:
                self._reached.add(call)
                self._has_changed = True
        elif not is_answered:
            self._has_changed |= self._claims.pop(call.address, None) is not None
        elif call.address in self._nodes and self._claims.get(call.address) != claims:
            self._claims[call.address] = claims
            self._ask_at = 0.0  # A new master needs its trial before it can hand over again.
            self._has_changed = True

    def step(self, now: float, missing: frozenset[str] = frozenset()) -> list[Probe]:
        """Bring ``answers`` up to date.

        Returns the calls to send now. The ``missing`` hosts reply to nothing, so they fail no
        trial.
        """
        due = []
        if now >= self._ask_at:
            wanted = list(self._wanted())
            self._ask_at = now + max(_SHORTEST_INTERVAL_S, len(wanted) / _CALLS_PER_S)
            # What is known from a call that is no longer sent would become out of date, so it is
            # forgotten.
            self._reached.intersection_update(wanted)
            self._missed = {
                call: self._missed.get(call, 0) + 1
                for call in wanted
                if self._nodes[call.address] not in missing
            }
            due = [
                call
                for call, rounds in self._missed.items()
                if not self._has_failed(call) or rounds % _FILTERED_EVERY == 0
            ]
            self._has_changed = True
        if self._has_changed:
            self._conclude()
        return due

    def _wanted(self) -> Iterator[Probe]:
        """A host without the rules would reply to the foreign source, so only those of the ring get
        a trial.
        """
        yield from (Probe(address, RING_PROBE) for address in self._further_addresses)
        for address, claims in self._claims.items():
            for (size, source), bits in self._networks.items():
                may_get_slots = not source and size in self._spread_sizes
                if size == address_length(address) and (claims.connections & bits or may_get_slots):
                    yield Probe(address, PATH_PROBE, source)

    def _has_failed(self, call: Probe) -> bool:
        return self._missed[call] > (
            _ATTEMPTS_ON_TWO_CARDS if call.source else _ATTEMPTS_ON_ONE_CARD
        )

    def _conclude(self) -> None:
        failed = set(filter(self._has_failed, self._missed))
        self._reached -= failed

        def trials(source: str) -> PathResults:
            reached = frozenset(call.address for call in self._reached if call.source == source)
            return PathResults(
                reached, frozenset(call.address for call in failed if call.source == source)
            )

        other_networks = {source: trials(source) for _, source in self._networks if source}
        answers = ProbeResults(
            frozenset(self._claims), *trials(""), other_networks, dict(self._claims)
        )
        if answers != self.answers:
            self.answers = answers
        self._has_changed = False
