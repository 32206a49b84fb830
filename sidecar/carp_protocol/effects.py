"""What a member asks of the world around it. Frozen, comparable, without behaviour.

``carp_sidecar`` carries them out in the order given. Packets are not effects: they come from ``packets_to_send``. ``TakeAddresses`` and
``ReleaseAddresses`` are what the election wants; ``ownership`` turns them into requests to the kernel.
"""

__all__ = [
    "AddAddresses",
    "AddressConflict",
    "AddressesFree",
    "AddressesHeld",
    "Announce",
    "DemotionChanged",
    "Effect",
    "IdentityChanged",
    "LeaveToSuccessor",
    "MasterDead",
    "PacketRejected",
    "Prepare",
    "ProbeAddress",
    "ProbeMaster",
    "Reason",
    "ReleaseAddresses",
    "RemoveAddresses",
    "ReportProblem",
    "SplitBrain",
    "State",
    "StateChanged",
    "SuccessorReady",
    "TakeAddresses",
]

from dataclasses import dataclass
from enum import Enum

from .reason import Reason


class State(Enum):
    """The states of carp(4), and the one kubecarp adds for leaving without a gap."""

    INIT = "INIT"
    BACKUP = "BACKUP"
    MASTER = "MASTER"
    HANDOVER = "HANDOVER"
    """It has bowed out, but answers packets until its successor advertises or a short time has passed."""

    @property
    def holds_addresses(self) -> bool:
        return self in (State.MASTER, State.HANDOVER)


@dataclass(frozen=True, slots=True)
class StateChanged:
    old: State
    new: State
    reason: Reason


@dataclass(frozen=True, slots=True)
class TakeAddresses:
    """This member is master, so its host should have the addresses."""


@dataclass(frozen=True, slots=True)
class ReleaseAddresses:
    """This member is not master any more, so its host should not have the addresses."""


@dataclass(frozen=True, slots=True)
class AddAddresses:
    """Ask the kernel to add the addresses, and set the device of the virtual MAC up. ``Ownership.added`` gets the answer."""

    request: int
    limit_s: float
    """After this time, the answer does not count any more."""


@dataclass(frozen=True, slots=True)
class AddressesHeld:
    """The kernel answers for the addresses: announce those that are new. ``took_s``: how long a takeover lasted; None: it was none."""

    took_s: float | None = None


@dataclass(frozen=True, slots=True)
class LeaveToSuccessor:
    """Go on answering packets, but neither ARP requests nor neighbor solicitations, and announce nothing: the successor does."""


@dataclass(frozen=True, slots=True)
class RemoveAddresses:
    """Ask the kernel to remove the addresses. ``Ownership.removed`` gets the answer."""

    request: int


@dataclass(frozen=True, slots=True)
class AddressesFree:
    """The kernel has removed the addresses."""


@dataclass(frozen=True, slots=True)
class ReportProblem:
    """Something that a person should know: a sentence. ``severe``: this member stops serving."""

    sentence: str
    severe: bool = False


@dataclass(frozen=True, slots=True)
class DemotionChanged:
    """The member is demoted by ``total`` from now on, or ``excluded`` from the election."""

    total: int
    excluded: bool


@dataclass(frozen=True, slots=True)
class Announce:
    """Announce the addresses again, by gratuitous ARP and unsolicited neighbor advertisements."""


@dataclass(frozen=True, slots=True)
class ProbeAddress:
    """Ask by ARP or neighbor solicitation whether another host has the addresses of the group."""


@dataclass(frozen=True, slots=True)
class ProbeMaster:
    """Ask the host at ``source`` whether it lives (ARP or NS) and whether its sidecar does (UDP)."""

    source: str


@dataclass(frozen=True, slots=True)
class MasterDead:
    """The host at ``source``, or its sidecar, has not answered since ``silent_since``: news for other groups that follow it."""

    source: str
    reason: Reason
    silent_since: float


@dataclass(frozen=True, slots=True)
class PacketRejected:
    """A packet that changed nothing, and why. ``source`` is what the packet claims."""

    reason: str
    source: str
    detail: str = ""


@dataclass(frozen=True, slots=True)
class SplitBrain:
    """Another master advertised while this member was master, too. ``won``: this member stays master."""

    source: str
    won: bool
    race: bool = False
    """The other member was master only for a moment, after this one. Its hook may have run last."""


@dataclass(frozen=True, slots=True)
class AddressConflict:
    """A host that sends no adverts answers for an address of the group. ``owner``: its MAC."""

    owner: str


@dataclass(frozen=True, slots=True)
class Prepare:
    """The master is about to leave, and this member is the successor: run ``prepare``. ``Engine.prepared`` gets the result."""


@dataclass(frozen=True, slots=True)
class SuccessorReady:
    """A planned handover may go on, to this member; 0: the best backup. ``problem``: why the successor is not ready, a phrase."""

    successor_id: int
    problem: str = ""


@dataclass(frozen=True, slots=True)
class IdentityChanged:
    """This member has a new epoch, or (``twin``) a new sender id because a cloned machine uses the old one. ``carp_sidecar`` stores it."""

    epoch: int
    twin: bool


Effect = (
    StateChanged
    | TakeAddresses
    | ReleaseAddresses
    | AddAddresses
    | AddressesHeld
    | LeaveToSuccessor
    | RemoveAddresses
    | AddressesFree
    | ReportProblem
    | DemotionChanged
    | Announce
    | ProbeAddress
    | ProbeMaster
    | MasterDead
    | PacketRejected
    | SplitBrain
    | AddressConflict
    | Prepare
    | SuccessorReady
    | IdentityChanged
)
