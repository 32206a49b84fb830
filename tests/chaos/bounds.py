"""The time limits that the checker applies, derived from the constants of the product and of a scene.

Pure.
"""

from dataclasses import dataclass, replace
from ipaddress import ip_address

from carp_protocol.election.timing import HANDOVER_LIMIT_S, timing_of, widest_rank_delay_s
from carp_protocol.settings.config import Authentication, GroupConfig, Mode
from carp_sidecar.guardian.supervisor import LINGER_S

REACTION_S = 0.15
"""From a packet to an address that is there or gone, on a machine that does other things: an attach takes 0.3 ms alone,
a device that is set down 15 ms, an interpreter that collects 10 ms.

What the machine itself pauses is measured and comes on top.
"""
RETRY_S = 1.0
"""``runner._RETRY_S``: a device that could not be made, or a socket that could not be opened, is tried again after
this.
"""


@dataclass(frozen=True, slots=True)
class Bounds:
    """In seconds."""

    stopped_s: float
    """Two hosts answer after a sidecar was stopped or starved: its fence silences it before a successor sends."""
    orphaned_s: float
    """Two hosts answer after a sidecar and its guardian were killed: the successor notices before the lease ends."""
    killed_s: float
    """Two hosts answer after a sidecar was killed: its guardian removes the addresses once the successor announces."""
    peace_s: float
    """Two answer in any other case: a handover, a race of two backups, two masters that have just heard each other."""
    nobody_s: float
    """Nobody answers after the last thing that was done, though a host could."""
    healed_s: float
    """After the last thing that was done: from then on exactly one answers."""
    hold_s: float
    """After a takeover: for so long, the former master may come back and continue."""


def bounds_of(*, interval_s: float, worst_advskew: int, mode: str, remade: bool) -> Bounds:
    """The bounds for a group whose members have at most this advskew and this interval.

    ``remade`` says that a device may need a second attempt.
    """
    group = GroupConfig(name="web", vhid=1, addresses=(ip_address("10.77.0.100"),), advskew=worst_advskew)
    group = replace(group, advertisement_interval_s=interval_s, authentication=Authentication(mode=Mode(mode)))
    timing = timing_of(group)
    advert_s = timing.advert_interval_s(worst_advskew)
    # A member that was told of a death waits for better ranks.
    nobody_s = (
        timing.dead_time_s(interval_s) + widest_rank_delay_s(interval_s) + REACTION_S + (RETRY_S if remade else 0.0)
    )
    peace_s = max(HANDOVER_LIMIT_S, advert_s) + REACTION_S
    return Bounds(
        stopped_s=REACTION_S,
        orphaned_s=timing.lease_s() + REACTION_S,
        killed_s=LINGER_S + REACTION_S,
        peace_s=peace_s,
        nobody_s=nobody_s,
        healed_s=2 * nobody_s + peace_s,
        hold_s=group.hold_s + REACTION_S,
    )
