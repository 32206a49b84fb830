"""The report of one node about one group, which is an item of a CarpNode's ``status.groups``.

``carp_agent.report`` fills it from the sidecar's status.
"""

from enum import StrEnum
from itertools import zip_longest
from typing import Annotated

from msgspec import field

from carp_common.documents.schema import (
    KEEP_EMPTY,
    ONLY_FOR_BACKUPS,
    REQUIRED,
    Document,
    Message,
    Time,
    about,
    at_most,
    between,
)
from carp_common.status.codes import Code
from carp_common.status.sidecar import HEALTH_DEMOTION
from carp_protocol.fitness import Fitness

MAX_OUTAGES = 128
"""The maximum number of outages in the status of a group. A group has up to 32 addresses, and
several Services may share each."""

# The status of a CarpGroup repeats these three fields for each member.
Since = Annotated[Time, about("When the member entered its state.")]
FitnessName = Annotated[
    str,
    at_most(16),
    about(
        "`Failing` if its health checks fail, `Unreachable` if clients cannot reach its host, "
        "or `Recovering`. Absent if the member is healthy."
    ),
]
InterfaceMac = Annotated[
    bool,
    about(
        "True if the member answers from the MAC address of the interface. Absent if it uses "
        "a virtual MAC."
    ),
]
GroupName = Annotated[str, at_most(63, minLength=1), about("Name of the CarpGroup.")]
_STATES = ["Init", "Backup", "Master", "Handover"]
_Address = Annotated[str, at_most(64), about("An address.")]
_Service = Annotated[str, about("The Service, as namespace/name.")]
_Code = Annotated[str, at_most(32), about("A code.")]


class ClientListState(StrEnum):
    """The state of a member's list of the clients that have to be woken after a failover."""

    WORKING = "Working"
    FAILING = "Failing"
    ALONE = "Alone"
    OFF = "Off"


class DemotionCause(Document):
    """One cause."""

    name: Annotated[str, at_most(128)]
    """The name of the cause, such as that of a health check."""
    amount: Annotated[int | None, between(0, 65535)] = None
    """How much it adds to the demotion. Absent if it excludes the member."""


class Demotion(Document):
    """The member's penalty in the election, and its causes."""

    total: Annotated[int, between(0, 65535), KEEP_EMPTY] = 0
    """The sum of all demotions."""
    excluded: Annotated[bool, KEEP_EMPTY] = False
    """Whether the member is excluded from the election."""
    reasons: Annotated[tuple[DemotionCause, ...], at_most(32), KEEP_EMPTY] = ()
    """The causes of the demotion."""

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the causes."""
        return tuple(cause.name for cause in self.reasons)


class UnclaimedAddress(Document):
    """One address."""

    address: Annotated[str, at_most(64)]
    """The address."""
    mac: Annotated[str, at_most(32)] = ""
    """The MAC address of the machine that has it.

    It is empty during the probes.
    """


class _HeldAddress(Document):
    """One address."""

    address: str = ""
    """The address."""
    held: bool = False
    """Whether it was held."""


class SeenMaster(Document):
    """The current master, as this member sees it. A backup omits it for the groups in
    spec.omitMasterOf.
    """

    source: Annotated[str, at_most(64), KEEP_EMPTY] = ""
    """The source address of the master's adverts."""
    local: Annotated[bool, KEEP_EMPTY] = False
    """Whether this node is the master."""


class AddressConflict(Document):
    """Present if a host without CARP has answered for an address during the last minute."""

    mac: Annotated[str, at_most(32)] = ""
    """The MAC address of that host."""
    at: Time = ""
    """When the conflict was last seen."""


class CheckResult(Document):
    """One check."""

    name: Annotated[str, at_most(63)]
    """Its name."""
    passing: bool | None = None
    """Whether the check passes. Absent until it has a result."""
    message: Message | None = None
    """The error message, if the check fails."""
    http_status: Annotated[int | None, between(0, 999)] = None
    """The HTTP status with which the check failed, or 0 if it failed without one."""
    standby: bool = False
    """Whether the check tests a role, and fails as it does on a healthy server in another role."""


class FenceReport(Document):
    """The mechanism that stops this node from answering if its sidecar hangs while it is master."""

    active: Annotated[str, at_most(8), REQUIRED] = ""
    """`Nftables` (firewall rules block the node's traffic) or `Lifetime` (the addresses expire)."""
    reason: Message = ""
    """Why nftables is not used."""
    code: _Code = ""
    """The code of that reason."""


class ClientListReport(Document):
    """The list with which a new master tells waiting clients that their connection is gone."""

    state: Annotated[str, at_most(16)] = ""
    """Working, Failing, Off, or Alone if no other member shares the list."""
    reason: Message = ""
    """Why the list fails or is off."""


class DrainingReport(Document):
    """The connections that this node has kept since it was master. Only with drainFor."""

    state: Annotated[str, at_most(16)] = ""
    """Serving on the master, Draining, Idle or Off."""
    connections: Annotated[int, KEEP_EMPTY] = 0
    """How many are still open, rounded up to one significant digit."""
    reset: Annotated[int, KEEP_EMPTY] = 0
    """How many could not be finished."""
    reason: Message = ""
    """Why they could not, or why a move would reset them."""


class HandoverResult(Document):
    """The result of the last handover request."""

    id: Annotated[str, at_most(63), KEEP_EMPTY] = ""
    """The ID of the request."""
    result: Annotated[str, at_most(8)] = ""
    """Started or Refused."""
    message: Message = ""
    """Why it was refused."""

    @property
    def refusal(self) -> str:
        """Why the request was refused, or "" if it was not."""
        return self.message if self.result == "Refused" else ""


class GroupReport(Document):
    """The state of one group on this node."""

    name: GroupName
    version: Annotated[str, at_most(63)] = ""
    """The version of the group's configuration that the sidecar runs."""
    vhid: Annotated[int | None, between(1, 255)] = None
    """Virtual host ID."""
    state: Annotated[str, at_most(8, enum=_STATES), REQUIRED] = "Init"
    """Init, Backup, Master or Handover."""
    since: Since = ""
    reason: Annotated[str, at_most(64), KEEP_EMPTY] = ""
    """The reason code for the last change of state."""
    interface: Annotated[str, at_most(15)] = ""
    """The interface that the group uses."""
    interface_state: Annotated[str, at_most(7, enum=["Up", "Down", "Missing"])] = ""
    """Up, Down or Missing."""
    source: Annotated[str, at_most(64)] = ""
    """The source address of the member's adverts, or its ID if it has no address."""
    advskew: Annotated[int | None, between(0, 255)] = None
    """The member's rank in the election. The lowest one wins."""
    demotion: Demotion = Demotion()
    fitness_name: FitnessName = field(default="", name="fitness")
    parked: bool = False
    """True while the kernel keeps serving the addresses because the sidecar is being replaced."""
    interface_mac: InterfaceMac = False
    missing_addresses: Annotated[tuple[_Address, ...], at_most(32)] = ()
    """The addresses that are missing from the kernel although this node is master."""
    unclaimed_addresses: Annotated[tuple[UnclaimedAddress, ...], at_most(32)] = ()
    """The addresses that this node does not claim, because another machine has them. A master also
    lists those for which it is still probing."""
    probed: bool = False
    """True if this node has found all addresses free, but has not joined the election yet."""
    # An agent of 0.11.0 writes this field, and would repeat each report if the server dropped it.
    addresses: Annotated[tuple[_HeldAddress, ...], at_most(32), ONLY_FOR_BACKUPS] = ()
    master: SeenMaster = SeenMaster()
    masters_seen: Annotated[int | None, between(0, 255)] = None
    """The number of masters that this member sees, including itself. More than one is a split
    brain."""
    transitions: int | None = None
    """The number of state changes since the sidecar started."""
    split_brains: int | None = None
    """How often this member has met another master since the sidecar started."""
    authentication_failed: bool = False
    """Whether adverts with a wrong signature arrived during the last minute."""
    address_conflict: AddressConflict = AddressConflict()
    health_checks: Annotated[tuple[CheckResult, ...], at_most(8)] = ()
    """The results of the health checks."""
    fence: FenceReport = FenceReport()
    client_list: ClientListReport = ClientListReport()
    draining: DrainingReport = DrainingReport()
    forwarding_fault: Message = ""
    """Why this node cannot pass packets on to the pods of the group's Services."""
    terminating_pods_serve: bool = False
    """True if the master passes clients to terminating pods, because it has no ready one."""
    services_without_pods: Annotated[tuple[_Service, ...], at_most(MAX_OUTAGES)] = ()
    """The Services that use one of the master's addresses and have no ready pod."""
    warnings: Annotated[tuple[Message, ...], at_most(16)] = ()
    """Warnings about this member."""
    warning_codes: Annotated[tuple[_Code, ...], at_most(16)] = ()
    """The code of each warning."""
    handover: HandoverResult = HandoverResult()

    @property
    def fitness(self) -> Fitness:
        return Fitness.named(self.fitness_name) if self.fitness_name else Fitness.ABLE

    @property
    def unclaimed(self) -> dict[str, str]:
        """The MAC of each unclaimed address, or "" during the probes."""
        return {entry.address: entry.mac for entry in self.unclaimed_addresses}

    @property
    def checks(self) -> dict[str, bool | None]:
        """Whether each running health check passes. None means that it has no result yet."""
        return {check.name: check.passing for check in self.health_checks}

    @property
    def failing_checks(self) -> dict[str, str]:
        """The error message of each failing check. That of a standby does not count."""
        failing = (one for one in self.health_checks if one.passing is False and not one.standby)
        return {one.name: one.message or "" for one in failing}

    @property
    def is_standby(self) -> bool:
        """Whether only the role of its server keeps this member out of the election."""
        roles = {HEALTH_DEMOTION + one.name for one in self.health_checks if one.standby}
        exclusions = {one.name for one in self.demotion.reasons if one.amount is None}
        return bool(exclusions) and exclusions <= roles

    @property
    def coded_warnings(self) -> list[tuple[str, str]]:
        """Each warning with its code."""
        pairs = zip_longest(self.warnings, self.warning_codes[: len(self.warnings)])
        return [(message, code or Code.OTHER) for message, code in pairs]

    @property
    def is_unfenced_by_choice(self) -> bool:
        """Whether the user has switched the fence off."""
        return self.fence.code == Code.CONFIGURED

    def passes(self, check: str) -> bool:
        """Return whether the check passes. A check without a result neither passes nor fails."""
        return bool(self.checks.get(check))
