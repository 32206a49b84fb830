"""A simulated network segment with partitions, loss, duplication, delay and reordering.

Hosts are identified by number.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from carp_protocol.packets.messages import Origin


@dataclass(frozen=True, slots=True)
class Impairments:
    """What the network does to packets.

    Each receiver's copy is affected independently. ``loss``, ``duplication`` and ``reordering`` are
    probabilities.
    """

    loss: float = 0.0
    duplication: float = 0.0
    reordering: float = 0.0
    """The fraction of packets that take ``reorder_s`` longer than the others."""
    delay_s: float = 0.0002
    jitter_s: float = 0.0002
    reorder_s: float = 0.05

    @property
    def worst_delay_s(self) -> float:
        """The longest time that a packet can take."""
        return self.delay_s + self.jitter_s + (self.reorder_s if self.reordering else 0.0)


@dataclass(slots=True)
class Network:
    """Decides the fate of every packet with the seeded random number generator ``dice``."""

    dice: random.Random
    weather: Impairments = Impairments()
    """The current loss, duplication, reordering and delay."""
    cut: set[tuple[int, int]] = field(default_factory=set)
    """The (sender, receiver) pairs between which nothing arrives."""
    recorded: list[tuple[int, bytes]] = field(default_factory=list)
    """Every packet with its sender, for tests of replay attacks."""

    def reaches(self, sender: int, receiver: int) -> bool:
        """Return whether no partition blocks this direction."""
        return (sender, receiver) not in self.cut

    def survives(self) -> bool:
        """Decide at random whether one packet is delivered instead of lost."""
        return self.dice.random() >= self.weather.loss

    def delay_s(self) -> float:
        """Return a random delay for one packet."""
        late = self.weather.reorder_s if self.dice.random() < self.weather.reordering else 0.0
        return self.weather.delay_s + self.dice.random() * self.weather.jitter_s + late

    def copies(self, sender: int, receiver: int) -> Iterator[float]:
        """Yield the delay of each copy of a packet that arrives: none, one or two."""
        if not self.reaches(sender, receiver):
            return
        for _ in range(1 + (self.dice.random() < self.weather.duplication)):
            if self.survives():
                yield self.delay_s()

    def partition(self, *sides: set[int]) -> None:
        """Block all traffic between the given sets of hosts."""
        self.cut = {
            (a, b)
            for side in sides
            for other in sides
            if side is not other
            for a in side
            for b in other
        }

    def heal(self) -> None:
        """Remove all partitions, and reset the impairments to their defaults."""
        self.cut.clear()
        self.weather = Impairments()


def address_of(number: int) -> str:
    """Return the IP address of the host with this number."""
    return f"10.0.0.{number}"


def origin_of(number: int, **fields: Any) -> Origin:
    """Return the IP header fields of an advert from this host. ``fields`` overrides them."""
    return Origin(address_of(number), "224.0.0.18", 255)._replace(**fields)
