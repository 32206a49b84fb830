"""Defines what a fault costs the clients, and when one play of a cell is worse than another. It does no I/O."""

from typing import NamedTuple

from chaos.writes.strays import NOISE

PLAYS = {"virtual": 3, "real": 5, "spread": 3, "writes": 3}
"""A cell counts as worse if the same cost is higher in this many plays in a row. Real kernels have more races."""
PHASES = (0.5, 0.15, 0.85, 0.3, 0.7)
"""For each play: the share of the advertisement interval that has passed when the fault begins."""


class Costs(NamedTuple):
    """The result of one play."""

    outage_s: float = 0.0
    """The time in which a new client got no answer."""
    lost_older: int = 0
    """The lost connections that were open before the fault."""
    lost_newer: int = 0
    """The lost connections that a server accepted during or after the fault."""
    hang_s: float = 0.0
    """The longest time from a request to its answer or reset."""
    silent_hang_s: float = 0.0
    """The longest time from the fault to the reset of a silent client whose connection was lost."""
    unfit_s: float = 0.0
    """The time in which the address was on a host that lacked its service or its routes."""
    hook_calls: int = 0
    broken_flows: int = 0
    """The UDP flows that got an error, or were silent at the end."""
    stray_writes: int = 0
    """The writes that a host has confirmed while it was not the master."""

    def rounded(self):
        return Costs(*(round(value, 2) for value in self))


_NOISE = {
    "virtual": Costs(outage_s=0.075, lost_newer=1, hang_s=0.125, silent_hang_s=0.6, unfit_s=0.125),
    "real": Costs(outage_s=0.6, lost_newer=3, hang_s=1.0, silent_hang_s=1.0, unfit_s=1.0, broken_flows=1),
    "spread": Costs(outage_s=0.1),
    "writes": Costs(stray_writes=NOISE),
}
"""The differences that do not count. On the virtual clock, each is one step of the client or timer that ends it."""


def higher_costs(layer, ours, theirs, allowances=()):
    """Return the names of the costs that are higher in each of our plays than in their play with the same number.

    Each of the ``allowances`` says by how much some costs may be higher.
    """
    names = []
    for place, name in enumerate(Costs._fields):
        margin = _NOISE[layer][place] + max((one[place] for one in allowances), default=0)
        if all(our[place] > their[place] + margin for our, their in zip(ours, theirs, strict=False)):
            names.append(name)
    return names
