"""The objects of MetalLB, Cilium and kube-vip.

The specs of the custom resources are complete, because the import reports every field that is not
declared here.
"""

from collections.abc import Mapping

from msgspec import field

from carp_common.documents.json_types import Json
from carp_common.documents.schema import Document
from carp_common.objects import k8s

# ---- MetalLB -------------------------------------------------------------------------------------


class ServiceAllocation(Document):
    priority: int = 0
    namespaces: tuple[str, ...] = ()
    namespace_selectors: tuple[k8s.LabelSelector, ...] = ()
    service_selectors: tuple[k8s.LabelSelector, ...] = ()


class IPAddressPoolSpec(Document):
    addresses: tuple[str, ...]
    auto_assign: bool = True
    avoid_buggy_ips: bool = field(default=False, name="avoidBuggyIPs")
    service_allocation: ServiceAllocation | None = None
    """Even an empty one puts the pool before those that have none."""


class IPAddressPool(k8s.Object):
    spec: IPAddressPoolSpec


class NodePreference(Document):
    weight: int
    preference: k8s.LabelSelector


class L2AdvertisementSpec(Document):
    ip_address_pools: tuple[str, ...] = ()
    ip_address_pool_selectors: tuple[k8s.LabelSelector, ...] = ()
    node_selectors: tuple[k8s.LabelSelector, ...] = ()
    service_selectors: tuple[k8s.LabelSelector, ...] = ()
    preferred_node_selectors: tuple[NodePreference, ...] = ()
    interfaces: tuple[str, ...] = ()


class L2Advertisement(k8s.Object):
    spec: L2AdvertisementSpec = L2AdvertisementSpec()


# ---- Cilium --------------------------------------------------------------------------------------


class Block(Document):
    cidr: str = ""
    start: str = ""
    stop: str = ""


class CiliumPoolSpec(Document):
    blocks: tuple[Block, ...] = ()
    cidrs: tuple[Block, ...] = ()
    """The former name of ``blocks``."""
    allow_first_last_ips: str = field(default="", name="allowFirstLastIPs")
    disabled: bool = False
    service_selector: k8s.LabelSelector = k8s.LabelSelector()


class CiliumLoadBalancerIPPool(k8s.Object):
    spec: CiliumPoolSpec


class CiliumPolicySpec(Document):
    service_selector: k8s.LabelSelector = k8s.LabelSelector()
    node_selector: k8s.LabelSelector = k8s.LabelSelector()
    interfaces: tuple[str, ...] = ()
    """Regular expressions."""
    external_ips: bool = field(default=False, name="externalIPs")
    load_balancer_ips: bool = field(default=False, name="loadBalancerIPs")


class CiliumL2AnnouncementPolicy(k8s.Object):
    spec: CiliumPolicySpec = CiliumPolicySpec()


# ---- the pods of these programs ------------------------------------------------------------------


class NodeTerms(Document):
    node_selector_terms: tuple[k8s.LabelSelector, ...] = ()


class NodeAffinity(Document):
    required: NodeTerms = field(
        default=NodeTerms(), name="requiredDuringSchedulingIgnoredDuringExecution"
    )


class Affinity(Document):
    node_affinity: NodeAffinity = NodeAffinity()


class Variable(Document):
    name: str
    value: str = ""
    value_from: Json | None = None


class Container(Document):
    name: str = ""
    image: str = ""
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()
    env_from: tuple[Json, ...] = ()


class PodSpec(Document):
    containers: tuple[Container, ...] = ()
    node_selector: Mapping[str, str] = {}
    affinity: Affinity = Affinity()


class Pod(k8s.Object):
    spec: PodSpec = PodSpec()


class WorkloadSpec(Document):
    template: Pod = Pod()


class Workload(k8s.Object):
    spec: WorkloadSpec = WorkloadSpec()
