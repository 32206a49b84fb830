"""The condition types and reason codes that users see in statuses and Events.

Documentation, alerts and scripts rely on these values, so they must not change.
"""

__all__ = ["ConditionType", "EventReason", "PoolReason", "Reason", "ServiceReason", "SpreadReason"]

from enum import StrEnum


class ConditionType(StrEnum):
    """The types of the conditions of a CarpGroup."""

    ACCEPTED = "Accepted"
    """The group can run as its spec says. If it cannot, the previous version keeps running."""
    PROGRAMMED = "Programmed"
    """Every member runs the current version of the group."""
    READY = "Ready"
    """The group has exactly one master, and all addresses are configured on it."""
    DEGRADED = "Degraded"
    """The group works, but something needs your attention before the next failure."""
    SPLIT_BRAIN = "SplitBrain"
    """More than one node is master at the same time."""
    UNSERVED = "Unserved"
    """Present while clients get no answer at the group's addresses, or from one of its Services."""
    RECONCILING = "Reconciling"
    """Present while the newest generation does not run yet. A CarpPool has it too."""
    STALLED = "Stalled"
    """Present while the newest generation is refused. A CarpPool has it too."""


class Reason(StrEnum):
    """The reasons in the conditions of a CarpGroup."""

    # Accepted
    ACCEPTED = "Accepted"
    VHID_CONFLICT = "VhidConflict"
    """Another group on the same network has the VHID."""
    VHIDS_EXHAUSTED = "VhidsExhausted"
    """Every VHID of the network is taken."""
    VHID_CHANGED = "VhidChanged"
    """``spec.vhid`` differs from the VHID that the group runs with."""
    ADDRESS_CONFLICT = "AddressConflict"
    """Another group has the address."""
    NODE_ADDRESS = "NodeAddress"
    """The address belongs to a node."""
    NO_ELIGIBLE_NODE = "NoEligibleNode"
    """No node can be a member."""
    INTERFACE_NOT_FOUND = "InterfaceNotFound"
    """The selected nodes have no suitable interface."""
    SECRET_NOT_FOUND = "SecretNotFound"  # noqa: S105  a reason code, not a secret
    """``authentication.secretRef`` refers to a Secret that does not exist."""
    SECRET_TAKEN = "SecretTaken"  # noqa: S105
    """A user's Secret has the name under which the operator stores the group's keys."""
    KEY_MISSING = "KeyMissing"
    """The Secret has no key or password in it."""
    KEY_INVALID = "KeyInvalid"
    """The value in the Secret is not a valid key for the authentication mode."""
    KEY_TOO_LONG = "KeyTooLong"
    """The password is longer than 19 bytes."""
    INVALID = "Invalid"
    """The configuration is invalid, so the nodes would reject it."""
    UNREADABLE = "Unreadable"
    """This release of the operator cannot read the group or its keys. The running version keeps
    running."""

    # Programmed
    PROGRAMMED = "Programmed"
    NOT_ACCEPTED = "NotAccepted"
    PENDING = "Pending"
    """Some nodes do not run the newest version yet."""
    REFUSED = "Refused"
    """A node has rejected the newest version."""
    NOT_STORED = "NotStored"
    """The API server dropped or refused a field, because the CustomResourceDefinitions are older
    than the operator."""
    KEY_ROTATION = "KeyRotation"
    """A key is being rotated, and some node has not completed the current step."""

    # Ready
    MASTER_ELECTED = "MasterElected"
    PARKED = "Parked"
    """The master's CARP daemon is being replaced, and its kernel serves the addresses for up to 60
    s meanwhile."""
    MASTER_OUTSIDE = "MasterOutside"
    """The master is a host outside the cluster, such as an OpenBSD router."""
    NO_MASTER = "NoMaster"
    """No node has the addresses. The message gives the reason for each member."""
    NO_MEMBER = "NoMember"
    """No node runs the group."""
    NO_READY_NODE = "NoReadyNode"
    """No node of the group is ready, so no report confirms that the last master still has the
    addresses."""
    ADDRESS_NOT_HELD = "AddressNotHeld"
    """An address is missing from the master's kernel."""
    SEVERAL_MASTERS = "SeveralMasters"
    """Several nodes have the addresses, because they cannot reach each other."""

    # Degraded
    HEALTHY = "Healthy"
    NO_BACKUP = "NoBackup"
    """If the master fails now, no other node can take over."""
    MEMBER_NOT_READY = "MemberNotReady"
    """A node could not take over now."""
    ADDRESS_TAKEN = "AddressTaken"
    """A host without CARP answers for an address."""
    USED_AS_NODE_ADDRESS = "UsedAsNodeAddress"
    """A CNI plugin or the kubelet has mistaken an address of the group for that of a node, or a
    node really has it as its own."""
    HOST_PORTS_NOT_CLOSED = "HostPortsNotClosed"
    """The group has ``hostPorts: Closed``, but a member has hostPorts in the rules of
    iptables-legacy."""
    AUTHENTICATION_FAILED = "AuthenticationFailed"
    """A member has received adverts with a wrong signature during the last minute."""
    PODS_UNREACHABLE = "PodsUnreachable"
    """A node cannot pass packets on to the pods of the group's Services."""
    HEALTH_CHECK_FAILED = "HealthCheckFailed"
    """A health check fails on a node."""
    HEALTH_CHECK_NOT_ALLOWED = "HealthCheckNotAllowed"
    """Nodes skip an exec check, because ``sidecar.allowExecChecks`` is not set in the chart's
    values."""

    # Unserved. The condition of a group or a Service can also have the reason NoMaster.
    NO_LOCAL_POD = "NoLocalPod"
    """The Service has ``externalTrafficPolicy: Local``, and no member that could be master has a
    ready pod."""
    NO_READY_POD = "NoReadyPod"
    """The Service has no ready pod on any node."""
    MASTER_CANNOT_SERVE = "MasterCannotServe"
    """The master fails its health checks, is unreachable for clients or cannot reach the pods,
    and no other member has taken over."""

    # SplitBrain
    ONE_MASTER = "OneMaster"


class PoolReason(StrEnum):
    """The reasons in the conditions of a CarpPool."""

    SERVING = "Serving"
    PENDING = "Pending"
    """A CarpGroup of the pool does not run its newest version yet."""
    GROUP_REFUSED = "GroupRefused"
    """The newest version of a CarpGroup of the pool cannot run."""
    OVERLAPS = "Overlaps"
    """An older pool has some of its addresses too."""
    RESERVED = "Reserved"
    """All of its addresses are reserved, for example because they belong to nodes."""
    NO_NETWORK = "NoNetwork"
    """No node has an interface in the subnet of its addresses."""


class ServiceReason(StrEnum):
    """The reasons in the condition kubecarp.io/AddressAssigned of a Service."""

    ASSIGNED = "Assigned"
    REASSIGN = "Reassign"
    """`kubectl carp reassign` has asked for an address from a pool that the Service may use."""
    KEPT = "Kept"
    """`kubectl carp reassign` found no other address, so the Service keeps its current one."""
    POOL_EXHAUSTED = "PoolExhausted"
    NO_POOL = "NoPool"
    """No pool selects the Service, or the pool that it requests does not exist."""
    NOT_ALLOWED = "NotAllowed"
    """The selectors of the pool exclude this Service or its namespace."""
    NOT_IN_POOL = "NotInPool"
    ADDRESS_TAKEN = "AddressTaken"
    INVALID_REQUEST = "InvalidRequest"
    NO_NETWORK = "NoNetwork"
    """No node has an interface in the subnet of the address."""
    GROUP_REFUSED = "GroupRefused"
    """The CarpGroup with the address cannot run."""
    RESTORING = "Restoring"
    """The Service was restored from a backup, and is waiting for the rest of that backup."""
    SHARING_CONFLICT = "SharingConflict"
    """Another Service has the same address, and the two are incompatible."""
    ADDRESS_IN_USE = "AddressInUse"
    """A node or a router also has the address of the Service."""
    HOST_PORT_CONFLICT = "HostPortConflict"
    """The pool has ``hostPorts: Open``, and a pod uses a port of the Service as its hostPort."""
    NOT_SHARED = "NotShared"
    """The Service works, but another Service with the same ``kubecarp.io/share`` annotation has a
    different address."""
    REQUEST_IGNORED = "RequestIgnored"
    """The Service works, but not at the address that its externalIPs or an annotation of Cilium or
    MetalLB request."""
    CONTROL_PLANE_ADDRESS = "ControlPlaneAddress"
    """The Service works, but its address may be that of the control plane."""


class SpreadReason(StrEnum):
    """The reasons in the condition kubecarp.io/Spread of a Service.

    An address is *spread* if several nodes serve it at once. With every reason but ``Spread``, the
    master serves the address alone. The *detour* is the component on each node that forwards a
    share of the clients to other nodes.
    """

    SPREAD = "Spread"
    """Two or more nodes serve the address."""
    PENDING = "Pending"
    """The address has no master yet, or the master has not reported the shares."""
    ONE_NODE = "OneNode"
    """No other node qualifies. It would have to be ready, be no more demoted than the best member,
    and, with the traffic policy ``Local``, have a ready pod."""
    INVALID_REQUEST = "InvalidRequest"
    """The annotation ``kubecarp.io/spread`` is neither ``Nodes`` nor ``None``."""
    SHARED_ADDRESS = "SharedAddress"
    """Another Service with the same address does not want it spread."""
    OTHER_NETWORK = "OtherNetwork"
    """Clients reach the address through a different network than that of the InternalIPs."""
    DETOUR_OFF = "DetourOff"
    """The detour of the master is disabled or cannot work, as with Cilium or IPVS."""
    DETOUR_PROBLEM = "DetourProblem"
    """The detour of the master reports a failure."""
    FILTERED = "Filtered"
    """The network drops the packets that a node forwards with a client's source address."""
    NO_DETOUR = "NoDetour"
    """The other nodes run no detour of this version, answer no ping, or are behind a router."""
    AVOIDED = "Avoided"
    """The other nodes have stopped answering pings."""


class EventReason(StrEnum):
    """The reasons of the Events that the operator writes."""

    MASTER_ELECTED = "MasterElected"
    MASTER_LOST = "MasterLost"
    HANDOVER = "Handover"
    HANDOVER_REFUSED = "HandoverRefused"
    SPLIT_BRAIN = "SplitBrain"
    SPLIT_BRAIN_HEALED = "SplitBrainHealed"
    ADDRESS_CONFLICT = "AddressConflict"
    AUTHENTICATION_FAILED = "AuthenticationFailed"
    HEALTH_CHECK_FAILED = "HealthCheckFailed"
    PODS_UNREACHABLE = "PodsUnreachable"
    NOT_ACCEPTED = "NotAccepted"
    ACCEPTED = "Accepted"
    KEY_CREATED = "KeyCreated"
    KEY_ROTATED = "KeyRotated"
    ADDRESS_NOT_ASSIGNED = "AddressNotAssigned"
    ADDRESS_SERVED = "AddressServed"
    UNSERVED = "Unserved"
    HOST_AVOIDED = "HostAvoided"
    HOST_USED_AGAIN = "HostUsedAgain"
    PODS_MARKED = "PodsMarked"
    NODE_PORT_EXPOSED = "NodePortExposed"
    WRITE_UNDONE = "WriteUndone"
