"""Every name that kubecarp uses in a cluster: one place, because users' scripts and RBAC rules depend on them."""

__all__ = [
    "ADDRESSES_ANNOTATION",
    "ADDRESS_LABEL_PREFIX",
    "ASSIGNED_CONDITION",
    "CATEGORY",
    "CONTROLLER",
    "CORDON_DEMOTION",
    "ENDPOINT_CHECK",
    "EXCLUDED_DEMOTION",
    "EXCLUDE_LABEL",
    "FIELD_MANAGER",
    "GROUP",
    "GROUP_LABEL",
    "HANDOVER_ANNOTATION",
    "HANDOVER_FORCE_ANNOTATION",
    "HANDOVER_TO_ANNOTATION",
    "KEY_RING_TYPE",
    "KUBE_PROXY_CHECK",
    "LAST_ADDRESSES_ANNOTATION",
    "LEASE_NAME",
    "LOAD_BALANCER_CLASS",
    "MAINTENANCE_ANNOTATION",
    "MAINTENANCE_DEMOTION",
    "MANAGED_BY",
    "MARKS_PODS_ANNOTATION",
    "MARK_LABEL",
    "MAX_GROUPS_OF_A_NODE",
    "POOL_ANNOTATION",
    "POOL_LABEL",
    "ROTATE_KEY_ANNOTATION",
    "SERVICES_ANNOTATION",
    "SHARE_ANNOTATION",
    "SPREAD_ADDRESSES_ANNOTATION",
    "SPREAD_ANNOTATION",
    "SPREAD_CONDITION",
    "SPREAD_LABEL",
    "SPREAD_OFF",
    "SPREAD_ON",
    "UNSERVED_CONDITION",
    "VERSION",
    "address_label",
    "key_ring_name",
]

GROUP = "kubecarp.io"
VERSION = "v1alpha1"
CATEGORY = "kubecarp"
"""``kubectl get kubecarp`` shows groups and nodes. Not ``carp``: a category of that name would hide the short name of CarpGroup."""

CONTROLLER = "kubecarp-operator"
"""The name of the operator in Events, and in a label of each object that it makes."""
FIELD_MANAGER = "kubecarp-operator"
"""Of everything that it applies."""
LEASE_NAME = "kubecarp-operator"
"""The Lease of the replica that is the leader."""
MANAGED_BY = {"app.kubernetes.io/managed-by": CONTROLLER}

MAINTENANCE_ANNOTATION = f"{GROUP}/maintenance"
"""On a Node, ``"true"``: the node hands over what it has and takes nothing while another member can."""
ROTATE_KEY_ANNOTATION = f"{GROUP}/rotate-key"
"""On a CarpGroup: every new text makes a new key, once."""
HANDOVER_ANNOTATION = f"{GROUP}/handover"
"""On a CarpGroup, the time now (RFC 3339): its master hands over, once for each new text."""
HANDOVER_TO_ANNOTATION = f"{GROUP}/handover-to"
"""The node that should take over then; without it, the best of the others does."""
HANDOVER_FORCE_ANNOTATION = f"{GROUP}/handover-force"
"""The same time again: that handover also goes to a member that cannot serve. A later one does not inherit this."""

LOAD_BALANCER_CLASS = f"{GROUP}/carp"
"""In ``spec.loadBalancerClass`` of a Service: it gets its address from kubecarp and from no other program."""
ADDRESSES_ANNOTATION = f"{GROUP}/addresses"
"""On a Service: the address that it asks for, or one of each IP version with a comma."""
POOL_ANNOTATION = f"{GROUP}/pool"
"""On a Service: the CarpPool from which it wants its address."""
SHARE_ANNOTATION = f"{GROUP}/share"
"""On Services of one namespace: those with the same text may share an address."""
LAST_ADDRESSES_ANNOTATION = f"status.{GROUP}/addresses"
"""On a Service, by the operator: its addresses, for a restore without statuses. 0.2.0 rejects unknown names that begin with the group."""
SERVICES_ANNOTATION = f"{GROUP}/services"
"""On a CarpGroup that the operator makes: which Services have its addresses, as JSON."""
ASSIGNED_CONDITION = f"{GROUP}/AddressAssigned"
"""In the status of a Service: whether it has its address, and why not."""
UNSERVED_CONDITION = f"{GROUP}/Unserved"
"""In the status of a Service, only while clients get no answer at its address."""
POOL_LABEL = f"{GROUP}/pool"
"""On a CarpGroup that the operator makes for Services: the CarpPool of its addresses."""
GROUP_LABEL = f"{GROUP}/group"
"""On a CarpGroup or a Secret that the operator makes: the name of the group. A user's copy has the label too, but another name."""
ADDRESS_LABEL_PREFIX = f"address.{GROUP}/"
"""Of the labels on a Node that name the virtual addresses that it has."""

SPREAD_ON, SPREAD_OFF = "Nodes", "None"
"""Several nodes serve an address, or its master alone."""
SPREAD_ANNOTATION = f"{GROUP}/spread"
"""On a Service: one of these two words, which overrides ``spec.spread`` of its CarpPool."""
SPREAD_CONDITION = f"{GROUP}/Spread"
"""In the status of a Service that wants it: whether several nodes serve its address, and why not."""
SPREAD_LABEL = f"{GROUP}/spread"
"""On a CarpGroup that the operator makes, while it has a spread address. Agents watch only these groups."""
SPREAD_ADDRESSES_ANNOTATION = f"{GROUP}/spread-addresses"
"""On the same groups: these addresses, with commas. They are not in the spec, because a change there would reach every sidecar."""

MARK_LABEL = f"{GROUP}/mark"
"""On a pod, ``"false"``: the operator never sets it to not ready."""
MARKS_PODS_ANNOTATION = f"{GROUP}/marks-pods"
"""On the Lease: the last leader that marked pods. It names the holder, because a version that does not know it leaves it in place."""

ENDPOINT_CHECK = "endpoint"
"""The health check of a group for a Service with ``externalTrafficPolicy: Local``. That it fails on most nodes is no fault."""
KUBE_PROXY_CHECK = "kube-proxy"
"""The health check of a group for Services with ``externalTrafficPolicy: Cluster``."""

KEY_RING_TYPE = f"{GROUP}/key-ring"

MAINTENANCE_DEMOTION = 200
"""More than a failing health check (128): a user who asks for maintenance wants the node left alone."""
EXCLUDED_DEMOTION = 50
"""For groups that are made for Services, of nodes with this label: the last choice, and still better than none."""
EXCLUDE_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"
CORDON_DEMOTION = 100
"""Less than a failing health check: a cordoned node is still better than a broken one."""

MAX_GROUPS_OF_A_NODE = 1024
"""A list in an object needs a bound; four interfaces full of VHIDs are beyond what one host carries."""


def key_ring_name(group: str) -> str:
    """The Secret that holds the keys of a group."""
    return f"kubecarp-key-{group}"


def address_label(address: str) -> str:
    """The label of the Node that has the address. A label cannot have a colon, or a hyphen at one of its ends."""
    if address.startswith(":"):
        address = "0" + address
    if address.endswith(":"):
        address += "0"
    return ADDRESS_LABEL_PREFIX + address.replace(":", "-")
