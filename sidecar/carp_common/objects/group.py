"""The CarpGroup: the fields of its spec that we read by name, and its status.

``carp_protocol.settings.table`` defines the settings in the spec, and
``carp_operator.groups.status`` computes the status.
"""

from collections.abc import Iterable
from typing import Annotated

from msgspec import field

from carp_common.documents.schema import (
    ATOMIC,
    KEEP_EMPTY,
    ONLY_FOR_BACKUPS,
    REQUIRED,
    Address,
    Document,
    Message,
    Time,
    about,
    at_most,
    between,
)
from carp_common.objects import k8s
from carp_common.objects.group_report import MAX_OUTAGES, FitnessName, InterfaceMac, Since
from carp_common.objects.prefix import NO_PREFIX, PrefixStatus
from carp_protocol.fitness import Fitness

MAX_LISTED_MEMBERS = 64
"""How many members the status lists. Further members are only counted, so that a large group stays
a small object."""
MAX_TIERS = 8
"""How many selectors ``preferredNodes`` can have."""
FALLBACK_TIER = MAX_TIERS + 1
"""The tier of a node that matches no selector of ``preferredNodes``. It sorts last."""
SUMMARY_BYTES = 320
"""The limit for ``summary.message``, which has to fit into a row of ``kubectl get``."""

_Count = Annotated[int, between(0, 65535), KEEP_EMPTY]
_NodeName = Annotated[str, about("Name of a Node.")]


class Authentication(Document):
    mode: str = "Strict"
    dialect: str = ""
    secret_ref: k8s.Reference | None = None


class Peers(Document):
    mode: str = "Multicast"


class Preemption(Document):
    enabled: bool = False


class NodePriority(Document):
    node: str
    priority: int


class CheckTarget(Document):
    port: int = 0


class HealthCheck(Document):
    name: str
    http_get: CheckTarget | None = None


class Network(Document):
    subnets: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()


class InterfaceChoice(Document):
    name: str | None = None
    pattern: str | None = None


class GroupSpec(Document):
    """The spec of a CarpGroup with today's field names, or ``spec.group`` of a CarpPool.

    Enums are texts here, because a newer release may have added values.
    """

    addresses: tuple[str, ...] = ()
    vhid: int | None = None
    interface: InterfaceChoice = InterfaceChoice()
    advertisement_interval: str = ""
    authentication: Authentication = Authentication()
    mac_address: str = ""
    network: Network = Network()
    peers: Peers = Peers()
    preemption: Preemption = Preemption()
    sync_group: str = ""
    reset_after: str = ""
    host_ports: str = ""
    health_checks: tuple[HealthCheck, ...] = ()
    node_selector: k8s.LabelSelector = k8s.LabelSelector()
    preferred_nodes: tuple[k8s.LabelSelector, ...] = ()
    priorities: tuple[NodePriority, ...] = ()
    on_cordon: str = "HandOver"


class ServiceRecord(Document, omit_defaults=True):
    """One item of ``ServiceRecords``. ``carp_operator.services.records`` explains the fields."""

    address: str
    service: str
    share: str = ""
    kept_until: str = ""
    ports: str = ""
    role: str = ""
    probed: bool = False


class ServiceRecords(Document):
    """The annotation in which a generated group lists the Services at its addresses."""

    uid: str
    services: tuple[ServiceRecord, ...]


class MemberStatus(Document):
    """The state of one member, as its node reports it."""

    node: str
    """Name of the Node."""
    state: Annotated[str, at_most(8), REQUIRED] = "Unknown"
    """Master, Backup, Handover (stepping down, but still answering), Init, or Unknown (the node
    does not report)."""
    ready: Annotated[bool, KEEP_EMPTY] = False
    """Whether the member could take the addresses now."""
    priority: Annotated[int, between(0, 255), KEEP_EMPTY] = 0
    """The member's priority. The highest one wins."""
    advskew: Annotated[int, ONLY_FOR_BACKUPS] = 0
    preference: Annotated[int, between(1, MAX_TIERS)] = 0
    """The position of the first selector in preferredNodes that the node matches, counted from 1.
    Absent if it matches none."""
    fitness_name: FitnessName = field(default="", name="fitness")
    demotion: _Count = 0
    """The member's penalty in the election. Among equally healthy members, the lowest demotion
    wins, and the priority decides only a tie."""
    interface: Annotated[str, at_most(15)] = ""
    """The interface that the group uses on this node."""
    interface_mac: InterfaceMac = False
    since: Since = ""
    reason: Annotated[str, at_most(64)] = ""
    """A reason code that says why the member is in this state, or why it is not ready."""
    message: Annotated[str, at_most(512)] = ""
    """The details, as a human-readable message."""

    @property
    def fitness(self) -> Fitness:
        return Fitness.named(self.fitness_name)


class Master(Document):
    """The node that has the addresses."""

    node: str
    """Name of the Node."""
    since: Time = ""
    """When the node became master."""
    interface: Annotated[str, at_most(15)] = ""
    """The interface that has the addresses."""


class Summary(Document):
    """Short texts for the columns of kubectl get."""

    addresses: Annotated[str, at_most(128), KEEP_EMPTY] = ""
    """The first address, and the number of further ones."""
    members: Annotated[str, at_most(16)] = ""
    """The numbers of ready members and of all members, such as 2/3."""
    services: Annotated[str, at_most(160)] = ""
    """The first Service of the group, and the number of further ones."""
    message: Annotated[str, at_most(SUMMARY_BYTES)] = ""
    """The most urgent problem in the conditions. Absent if there is none."""


class GroupSpread(Document):
    """Present while several nodes should serve an address of a Service, as requested by its
    CarpPool or its annotation.
    """

    addresses: Annotated[tuple[Address, ...], at_most(32)] = ()
    """The addresses that several nodes should serve."""
    tcp_addresses: Annotated[tuple[Address, ...], at_most(32)] = ()
    """Further addresses, at which only TCP without session affinity is spread."""
    nodes: Annotated[tuple[_NodeName, ...], at_most(255), KEEP_EMPTY] = ()
    """The members that may get a share of the clients. They are ready, have the lowest demotion,
    and have their InternalIP on the group's interface."""

    @property
    def all_addresses(self) -> tuple[str, ...]:
        return self.addresses + self.tcp_addresses


NO_SPREAD = GroupSpread()


class Outage(Document, kw_only=True):
    """One reason why clients get no answer."""

    service: str = ""
    """The affected Service, as namespace/name. Absent if all addresses of the group are
    affected."""
    reason: Annotated[str, at_most(64), REQUIRED] = ""
    """NoLocalPod, NoReadyPod, MasterCannotServe or NoMaster."""
    message: Annotated[Message, REQUIRED] = ""
    """What is wrong, and what to do."""


def outage_of(service: str, outages: Iterable[Outage]) -> Outage | None:
    """Return the first of a group's outages that affects this Service."""
    return next((outage for outage in outages if outage.service in ("", service)), None)


class GroupStatus(k8s.Status):
    """The observed state, as the nodes report it."""

    observed_generation: int | None = None
    """The newest generation the operator has seen."""
    vhid: Annotated[int | None, between(1, 255)] = None
    """The VHID that the group uses. It stays reserved while no node can run the group."""
    advertisement_interval: Annotated[str, at_most(32)] = ""
    """The interval between two adverts that is in effect."""
    interval: Annotated[str, ONLY_FOR_BACKUPS] = ""
    addresses: Annotated[tuple[Address, ...], at_most(32)] = ()
    """The addresses that are in effect, which are those of the last accepted version."""
    prefix: PrefixStatus = NO_PREFIX
    master: Master | None = None
    successor: str = ""
    """The member that would take over if the master failed now."""
    next: Annotated[str, ONLY_FOR_BACKUPS] = ""
    transitions: Annotated[int, KEEP_EMPTY] = 0
    """How often the master has changed."""
    member_count: _Count = 0
    """The number of members."""
    ready_count: _Count = 0
    """The number of members that could take the addresses now."""
    summary: Summary = Summary()
    members: Annotated[
        tuple[MemberStatus, ...], at_most(MAX_LISTED_MEMBERS), ATOMIC, KEEP_EMPTY
    ] = ()
    """The members, highest priority first. At most 64 are listed, and ready backups are the first
    to be left out."""
    spread: GroupSpread = NO_SPREAD
    api_address_unchecked: bool = False
    """True if the group has the address of the Kubernetes API, but lacks the annotation
    kubecarp.io/api-address-checked."""
    unserved: Annotated[tuple[Outage, ...], at_most(MAX_OUTAGES), ATOMIC] = ()
    """The reasons why clients get no answer. Absent if none is known."""

    @property
    def master_node(self) -> str:
        """The name of the master, or "" if there is none."""
        return self.master.node if self.master else ""
