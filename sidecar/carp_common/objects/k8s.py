"""Declares the fields of Kubernetes' own objects that we read. The names are those of its API.

Import the module, and write ``k8s.Node``, because our programs have classes of the same names.
Kubernetes omits most empty fields, so nearly every attribute has a default.
"""

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, TypeVar

from msgspec import Meta, field

from carp_common.documents.json_types import Json
from carp_common.documents.schema import REQUIRED, Document, Time, at_most, read, salvage

_TYPE_PATTERN = (
    r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?"
    r"(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
)
_REASON_PATTERN = "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
_KEYED_BY_TYPE = Meta(
    extra_json_schema={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]}
)

# ---- all objects ---------------------------------------------------------------------------------


class Reference(Document):
    """Names another object, or an entry of a list."""

    name: str = ""
    namespace: str = ""
    uid: str = ""


class ManagedFields(Document):
    """The fields that one client has written. ``time`` is by the clock of the API server."""

    manager: str = ""
    operation: str = ""
    subresource: str = ""
    time: str = ""
    fields_v1: Json = {}

    def owned(self, *path: str) -> Mapping[str, Any]:
        """Return the manager's fields below a path such as ``"metadata", "labels"``."""
        fields = self.fields_v1
        for name in path:
            fields = fields.get(f"f:{name}") or {}
        return fields


class Metadata(Document):
    """The metadata of an object, or of a list."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    generation: int = 0
    creation_timestamp: str = ""
    deletion_timestamp: str = ""
    deletion_grace_period_seconds: int = 0
    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}
    finalizers: tuple[str, ...] = ()
    owner_references: tuple[Reference, ...] = ()
    managed_fields: tuple[ManagedFields, ...] = ()
    continue_token: str = field(default="", name="continue")
    remaining_item_count: int = 0

    @property
    def owner_uid(self) -> str:
        """The UID of the first owner, or "". Our own objects have a single one."""
        return self.owner_references[0].uid if self.owner_references else ""


def metadata_of(body: Mapping[str, Any]) -> Metadata:
    """Return the metadata of any object, without its malformed fields."""
    return salvage(Metadata, body.get("metadata"))


class Object(Document, kw_only=True):
    """The base of all kinds of objects."""

    metadata: Metadata = Metadata()


_Object = TypeVar("_Object", bound=Object)


def read_object(kind: type[_Object], body: object) -> _Object:
    """Parse a stored object. Raise ValueError if it is malformed or has no name."""
    parsed = read(kind, body)
    if not parsed.metadata.name:
        raise ValueError("it has no name")
    return parsed


def read_all(kind: type[_Object], bodies: Iterable[object]) -> list[_Object]:
    """Parse the items of a list, without their malformed fields."""
    return [salvage(kind, body) for body in bodies]


class CustomObject(Object):
    """An object of one of our own kinds, whose spec and status are parsed separately.

    An error in one of the two must leave the other usable.
    """

    spec: Json = {}
    status: Json = {}


class Page(Object):
    """One page of a list. Each item is parsed separately, so that a bad one stops no other."""

    items: tuple[Any, ...] | None = None


class WatchEvent(Document):
    """One line of a watch."""

    object: Json
    type: str = ""


class Condition(Document):
    """A standard Kubernetes condition (metav1.Condition).

    ``Condition()`` stands for a missing one, and is false.
    """

    type: Annotated[str, at_most(316, pattern=_TYPE_PATTERN), REQUIRED] = ""
    """The type of the condition."""
    status: Annotated[str, at_most(7, enum=["True", "False", "Unknown"]), REQUIRED] = ""
    """True, False or Unknown."""
    observed_generation: int | None = None
    """The generation of the object that the condition describes."""
    last_transition_time: Annotated[Time, REQUIRED] = ""
    """When the status of the condition last changed."""
    reason: Annotated[str, at_most(1024, minLength=1, pattern=_REASON_PATTERN), REQUIRED] = ""
    """A machine-readable reason code."""
    message: Annotated[str, at_most(32768), REQUIRED] = ""
    """A human-readable message."""

    def __bool__(self) -> bool:
        return bool(self.type)


NO_CONDITION = Condition()


class Status(Document, kw_only=True):
    """The base of the statuses that have conditions."""

    conditions: Annotated[tuple[Condition, ...], at_most(16), _KEYED_BY_TYPE] = ()
    """The current conditions of the object."""

    def condition(self, kind: str) -> Condition:
        """Return the condition of this type, or ``NO_CONDITION``."""
        for condition in self.conditions:
            if condition.type == kind:
                return condition
        return NO_CONDITION


class LabelRequirement(Document):
    key: str = ""
    operator: str = ""
    values: tuple[str, ...] = ()


class LabelSelector(Document):
    match_labels: Mapping[str, str] = {}
    match_expressions: tuple[LabelRequirement, ...] = ()


# ---- nodes ---------------------------------------------------------------------------------------


class NodeSpec(Document):
    unschedulable: bool = False
    pod_cidr: str = field(default="", name="podCIDR")
    pod_cidrs: tuple[str, ...] = field(default=(), name="podCIDRs")
    provider_id: str = field(default="", name="providerID")


class NodeAddress(Document):
    address: str
    type: str = ""


class NodeInfo(Document):
    os_image: str = ""
    kubelet_version: str = ""


class NodeStatus(Status):
    addresses: tuple[NodeAddress, ...] = ()
    node_info: NodeInfo = NodeInfo()

    @property
    def internal_ips(self) -> list[str]:
        """The InternalIPs. Kubernetes accepts any text as an address."""
        return [entry.address for entry in self.addresses if entry.type == "InternalIP"]


class Node(Object):
    spec: NodeSpec = NodeSpec()
    status: NodeStatus = NodeStatus()


# ---- Services ------------------------------------------------------------------------------------


PROXY_NAME_LABEL = "service.kubernetes.io/service-proxy-name"
"""kube-proxy ignores a Service with this label, because another proxy serves it."""


class Port(Document):
    """A port of a Service or of an EndpointSlice."""

    name: str = ""
    protocol: str = "TCP"
    port: int = 0
    node_port: int = 0


class ServiceSpec(Document):
    type: str = ""
    selector: Mapping[str, str] = {}
    ports: tuple[Port, ...] = ()
    cluster_ips: tuple[str, ...] = field(default=(), name="clusterIPs")
    external_ips: tuple[str, ...] = field(default=(), name="externalIPs")
    ip_families: tuple[str, ...] = ()
    ip_family_policy: str = ""
    internal_traffic_policy: str = ""
    external_traffic_policy: str = ""
    health_check_node_port: int = 0
    session_affinity: str = ""
    publish_not_ready_addresses: bool = False
    load_balancer_class: str = ""
    load_balancer_ip: str = field(default="", name="loadBalancerIP")
    load_balancer_source_ranges: tuple[str, ...] = ()


class Ingress(Document):
    """An address of a load balancer. ``ip`` is empty if it has a host name instead."""

    ip: str = ""
    ip_mode: str = "VIP"


class LoadBalancerStatus(Document):
    ingress: tuple[Ingress, ...] = ()


class ServiceStatus(Status):
    load_balancer: LoadBalancerStatus = LoadBalancerStatus()


class Service(Object):
    spec: ServiceSpec = ServiceSpec()
    status: ServiceStatus = ServiceStatus()


class EndpointConditions(Document):
    ready: bool = True
    serving: bool = True
    terminating: bool = False


class EndpointHints(Document):
    for_nodes: tuple[Reference, ...] = ()
    for_zones: tuple[Reference, ...] = ()


class Endpoint(Document):
    addresses: tuple[str, ...] = ()
    conditions: EndpointConditions = EndpointConditions()
    hints: EndpointHints = EndpointHints()
    hostname: str = ""
    node_name: str = ""
    zone: str = ""
    target_ref: Reference = Reference()


class EndpointSlice(Object):
    address_type: str = ""
    endpoints: tuple[Endpoint, ...] = ()
    ports: tuple[Port, ...] = ()

    @property
    def service(self) -> str:
        """The name of its Service, or "" if it belongs to none."""
        return self.metadata.labels.get("kubernetes.io/service-name", "")


# ---- pods and their workloads --------------------------------------------------------------------


class Variable(Document):
    name: str
    value: str = ""


class Container(Document):
    name: str = ""
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()


class PodSpec(Document):
    node_name: str = ""
    host_network: bool = False
    containers: tuple[Container, ...] = ()


class Waiting(Document):
    reason: str = ""
    message: str = ""


class Running(Document):
    started_at: str = ""


class ContainerState(Document):
    waiting: Waiting = Waiting()
    running: Running | None = None


class ContainerStatus(Document):
    name: str = ""
    image: str = ""
    ready: bool = False
    restart_count: int = 0
    state: ContainerState = ContainerState()


class PodIp(Document):
    ip: str = ""


class PodStatus(Status):
    phase: str = ""
    pod_ips: tuple[PodIp, ...] = field(default=(), name="podIPs")
    container_statuses: tuple[ContainerStatus, ...] = ()


class Pod(Object):
    """A pod, or the template of a workload's pods."""

    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()


class WorkloadSpec(Document):
    replicas: int | None = None
    template: Pod = Pod()
    running: bool | None = None
    run_strategy: str = ""


class WorkloadStatus(Document):
    replicas: int = 0
    ready_replicas: int = 0
    desired_number_scheduled: int = 0
    current_number_scheduled: int = 0
    number_ready: int = 0
    printable_status: str = ""


class Workload(Object):
    """A Deployment, a StatefulSet, a DaemonSet, or a VirtualMachine of KubeVirt.

    The items of a list do not name their kind, so this class has the fields of all of them.
    """

    spec: WorkloadSpec = WorkloadSpec()
    status: WorkloadStatus = WorkloadStatus()


# ---- other kinds ---------------------------------------------------------------------------------


class DataObject(Object):
    """A ConfigMap, or a Secret, whose values are in base64."""

    type: str = ""
    data: Mapping[str, str] = {}


class Discovery(Document):
    """The API groups that the server has, or the resources of one group."""

    groups: tuple[Reference, ...] = ()
    resources: tuple[Reference, ...] = ()


class LeaseSpec(Document):
    holder_identity: str = ""
    lease_duration_seconds: int = 0
    acquire_time: str = ""
    renew_time: str = ""
    lease_transitions: int = 0


class Lease(Object):
    spec: LeaseSpec = LeaseSpec()


class Event(Object):
    """An Event of events.k8s.io/v1."""

    type: str = ""
    reason: str = ""
    note: str = ""
    event_time: str = ""
    deprecated_last_timestamp: str = ""
    regarding: Reference = Reference()
    related: Reference = Reference()


class NetworkPolicySpec(Document):
    pod_selector: LabelSelector = LabelSelector()
    policy_types: tuple[str, ...] = ()


class NetworkPolicy(Object):
    spec: NetworkPolicySpec = NetworkPolicySpec()


class HostEndpointSpec(Document):
    node: str = ""
    interface_name: str = ""


class HostEndpoint(Object):
    """An interface of a node to which Calico applies its policies."""

    spec: HostEndpointSpec = HostEndpointSpec()
