"""The CustomResourceDefinition of CarpNode, through which the operator and a node communicate.

The operator writes the spec, which lists the groups that the node should run. The *agent* on the
node writes the status, with reports from the *sidecar* (the CARP daemon) and from the *detour* (the
component that steers the connections of Services around dead hosts). Users read the descriptions in
``kubectl explain``.

A *demotion* is a penalty in the election. A *spread* address is served by several nodes at once:
the master forwards a share of the clients to each of them. In a *roll call*, the operator raises a
counter in a CarpNode to make the node send a fresh report.
"""

__all__ = ["node_crd"]

from carp_protocol.config_kinds import Scope
from carp_protocol.config_table import GROUP

from .names import MAX_GROUPS_OF_A_NODE
from .outages import MAX_OUTAGES
from .schema import (
    IS_ADDRESS,
    MAX_CIDR_LENGTH,
    RULES,
    Schema,
    atomic_list,
    boolean,
    definition,
    integer,
    items,
    record,
    text,
    time,
)
from .settings_schema import fields_of, old_field

_NAME = text("Name of the CarpGroup.", longest=63, minLength=1)


_KEY_REFERENCES = {
    "secretName": text("The Secret in the operator's namespace that contains the group's keys."),
    "owner": text(
        "The UID of the CarpGroup that owns the keys. If a group is deleted and created again, it "
        "gets new keys under the old names.",
        longest=63,
    ),
    "sign": text("The name of the key that signs adverts.", longest=63),
    "accept": items(
        "The names of further keys that are accepted during a key rotation.",
        text("The name of a key.", longest=63),
        most=8,
    ),
}
_HANDOVER = record(
    "A handover to carry out once, if this node is the master.",
    {
        "id": text("Identifies the request, so that it is never carried out twice.", longest=63),
        "to": text(
            "The address of the member that should take over. By default, the best backup does.",
            longest=64,
        ),
        "force": boolean("If true, the handover may go to a member that cannot serve."),
        "requestedAt": time("When the handover was requested. An old request is ignored."),
    },
    required=("id", "requestedAt"),
)
_CHECK_DEMOTION = {
    "description": (
        "A failure adds this much to the demotion, or takes the member out of the election "
        "(Exclude)."
    ),
    "x-kubernetes-int-or-string": True,
    "anyOf": [{"type": "integer"}, {"type": "string"}],
    "maxLength": 7,
}


def _entry() -> Schema:
    """Return the schema of one group in the spec. It refers to keys by name and contains none."""
    fields = fields_of(GROUP, Scope.CARP_NODE) | {"name": _NAME, "handover": _HANDOVER}
    fields["addresses"]["minItems"] = 1
    fields["addresses"]["items"][RULES] = [IS_ADDRESS]
    fields["authentication"]["properties"] |= _KEY_REFERENCES
    fields["authentication"]["required"] = ["mode", "sign"]
    fields["healthChecks"]["x-kubernetes-list-type"] = "atomic"
    check = fields["healthChecks"]["items"]["properties"]
    check["demotion"] = _CHECK_DEMOTION
    del check["httpGet"]["properties"]["headers"]["items"]["required"]
    return record(
        "The configuration of one group, in the format of the sidecar's configuration file.",
        fields,
        required=("name", "vhid", "addresses", "authentication"),
    )


_SPEC = record(
    "What the node should run. The operator writes it, and reverts manual changes.",
    {
        "rollCall": integer(
            "A counter that the operator raises to make the node send a fresh report.", 0, 2**53
        ),
        "groups": atomic_list(
            "The groups of which this node is a member.", _entry(), most=MAX_GROUPS_OF_A_NODE
        ),
        "keys": record(
            "The keys of these groups, encrypted for this node alone (HPKE, RFC 9180).",
            {
                "version": text(
                    "Changes whenever the keys or the node's key pair change.", longest=63
                ),
                "sealed": text("The encrypted keys, in base64.", longest=1 << 20),
            },
            required=("version", "sealed"),
        ),
    },
)

_DEMOTION = record(
    "The member's penalty in the election, and its causes.",
    {
        "total": integer("The sum of all demotions.", 0, 65535),
        "excluded": boolean("Whether the member is excluded from the election."),
        "reasons": items(
            "The causes of the demotion.",
            record(
                "One cause.",
                {
                    "name": text(
                        "The name of the cause, such as that of a health check.", longest=128
                    ),
                    "amount": integer(
                        "How much it adds to the demotion. Absent if it excludes the member.",
                        0,
                        65535,
                    ),
                },
                required=("name",),
            ),
            most=32,
        ),
    },
)
_STATUS_GROUP = record(
    "The state of one group on this node.",
    {
        "name": _NAME,
        "version": text(
            "The version of the group's configuration that the sidecar runs.", longest=63
        ),
        "vhid": integer("Virtual host ID.", 1, 255),
        "state": text(
            "Init, Backup, Master or Handover.",
            longest=8,
            enum=["Init", "Backup", "Master", "Handover"],
        ),
        "since": time("When the member entered its state."),
        "reason": text("The reason code for the last change of state.", longest=64),
        "interface": text("The interface that the group uses.", longest=15),
        "interfaceState": text("Up, Down or Missing.", longest=7, enum=["Up", "Down", "Missing"]),
        "source": text(
            "The source address of the member's adverts, or its ID if it has no address.",
            longest=64,
        ),
        "advskew": integer("The member's rank in the election. The lowest one wins.", 0, 255),
        "demotion": _DEMOTION,
        "fitness": text(
            "`Failing` if its health checks fail, `Unreachable` if clients cannot reach its host, "
            "or `Recovering`. Absent if the member is healthy.",
            longest=16,
        ),
        "parked": boolean(
            "True while the kernel keeps serving the addresses because the sidecar is being "
            "replaced."
        ),
        "interfaceMac": boolean(
            "True if the member answers from the MAC address of the interface. Absent if it uses "
            "a virtual MAC."
        ),
        "missingAddresses": items(
            "The addresses that are missing from the kernel although this node is master.",
            text("An address.", longest=64),
            most=32,
        ),
        "addresses": items(
            old_field("missingAddresses"),
            record(
                "One address.",
                {
                    "address": text("The address.", longest=MAX_CIDR_LENGTH),
                    "held": boolean("Whether the address is configured in the kernel."),
                },
                required=("address", "held"),
            ),
            most=32,
        ),
        "master": record(
            "The current master, as this member sees it.",
            {
                "source": text("The source address of the master's adverts.", longest=64),
                "local": boolean("Whether this node is the master."),
            },
        ),
        "mastersSeen": integer(
            "The number of masters that this member sees, including itself. More than one is a "
            "split brain.",
            0,
            255,
        ),
        "transitions": integer("The number of state changes since the sidecar started.", 0, 2**53),
        "splitBrains": integer(
            "How often this member has met another master since the sidecar started.", 0, 2**53
        ),
        "authenticationFailed": boolean(
            "Whether adverts with a wrong signature arrived during the last minute."
        ),
        "addressConflict": record(
            "Present if a host without CARP has answered for an address during the last minute.",
            {
                "mac": text("The MAC address of that host.", longest=32),
                "at": time("When the conflict was last seen."),
            },
        ),
        "healthChecks": items(
            "The results of the health checks.",
            record(
                "One check.",
                {
                    "name": text("Its name.", longest=63),
                    "passing": boolean("Whether the check passes. Absent until it has a result."),
                    "message": text("The error message, if the check fails.", longest=1024),
                    "httpStatus": integer(
                        "The HTTP status with which the check failed, or 0 if it failed without "
                        "one.",
                        0,
                        999,
                    ),
                },
                required=("name",),
            ),
            most=8,
        ),
        "fence": record(
            "The mechanism that stops this node from answering if its sidecar hangs while it is "
            "master.",
            {
                "active": text(
                    "`Nftables` (firewall rules block the node's traffic) or `Lifetime` (the "
                    "addresses expire).",
                    longest=8,
                ),
                "reason": text("Why nftables is not used.", longest=1024),
            },
            required=("active",),
        ),
        "forwardingFault": text(
            "Why this node cannot pass packets on to the pods of the group's Services.",
            longest=1024,
        ),
        "terminatingPodsServe": boolean(
            "True if the master passes clients to terminating pods, because it has no ready one."
        ),
        "servicesWithoutPods": items(
            "The Services that use one of the master's addresses and have no ready pod.",
            text("The Service, as namespace/name."),
            most=MAX_OUTAGES,
        ),
        "warnings": items(
            "Warnings about this member.", text("A human-readable message.", longest=1024), most=16
        ),
        "handover": record(
            "The result of the last handover request.",
            {
                "id": text("The ID of the request.", longest=63),
                "result": text("Started or Refused.", longest=8),
                "message": text("Why it was refused.", longest=1024),
            },
        ),
    },
    required=("name", "state"),
)
# One node's share of the clients of a spread address.
_SHARE = record(
    "One node.",
    {
        "name": text("The name of the Node."),
        "slots": integer(
            "How many of the 512 slots the node has. A slot is a fixed share of the clients.",
            0,
            512,
        ),
        "reason": text("Why the node has no slots: Avoided, NoDetour or Filtered.", longest=64),
    },
    required=("name", "slots"),
)
_SPREAD = record(
    "Addresses whose clients are divided among the nodes in the same way.",
    {
        "addresses": items(
            "The addresses.", text("An address.", longest=MAX_CIDR_LENGTH), most=1024
        ),
        "nodes": items(
            "The nodes that may serve the addresses. With externalTrafficPolicy Local, these are "
            "the nodes with a ready pod.",
            _SHARE,
            most=255,
        ),
        "problem": text("Why this node serves the addresses alone.", longest=1024),
    },
)
_DETOUR = record(
    "The state of the detour, which steers the connections of Services around dead hosts.",
    {
        "active": boolean("Whether the detour works on this node."),
        "reason": text("Why the detour is not active.", longest=1024),
        "probing": boolean(
            "Whether the node probes for dead hosts. That works without kube-proxy too."
        ),
        "problems": items(
            "The current errors of the detour.",
            text("A human-readable message.", longest=1024),
            most=8,
        ),
        "isolated": boolean(
            "True if most hosts do not answer, so that this node suspects its own network."
        ),
        "avoidedHosts": items(
            "The hosts that have stopped answering. If the detour is active, their pods get no "
            "new connections from this node.",
            record(
                "One host.",
                {
                    "name": text("The name of the Node."),
                    "state": text("Silent, Dead or Returning.", longest=16),
                    "since": time("When the host stopped answering."),
                },
                required=("name", "since"),
            ),
            most=64,
        ),
        "unknownHosts": items(
            "Hosts that answer no ping and are not avoided.", text("A Node."), most=64
        ),
        "translatedServices": integer(
            "The number of Services whose connections are redirected away from the avoided hosts.",
            0,
            2**53,
        ),
        "skippedServices": items(
            "The Services with pods on avoided hosts that the detour leaves to kube-proxy.",
            record(
                "One Service.",
                {
                    "name": text("The Service, as namespace/name."),
                    "reason": text("Why the Service is skipped.", longest=1024),
                },
            ),
            most=16,
        ),
        "olderConnections": integer(
            "The number of connections that are still draining at addresses that this node has "
            "handed over.",
            0,
            2**53,
        ),
        "hasAddresses": boolean(
            "Whether the node still had addresses of Services when it counted those connections."
        ),
        "neighbors": items(
            "For each address family, the next node in address order whose detour answers.",
            text("The address of a node."),
            most=2,
        ),
        "handoverWarnings": items(
            "Why a planned move would reset open connections.",
            text("A human-readable message.", longest=1024),
            most=8,
        ),
        "spread": items(
            "How the clients are divided for the spread addresses of which this node is master.",
            _SPREAD,
            most=256,
        ),
    },
)
_STATUS = record(
    "The observed state of the node. Only its agent writes it, whenever something changes.",
    {
        "observedGeneration": integer(
            "The generation of this object that the sidecar runs.", 0, 2**53
        ),
        "problems": items(
            "The errors that keep parts of the newest generation from running.",
            text("A human-readable message.", longest=1024),
            most=32,
        ),
        "agent": record(
            "The agent, which connects this node to the Kubernetes API.",
            {
                "version": text("Its version.", longest=32),
                "publicKey": text(
                    "The public key with which the operator encrypts the keys of the groups "
                    "(X25519, in base64).",
                    longest=64,
                ),
            },
        ),
        "sidecar": record(
            "The sidecar, which is the CARP daemon of this node.",
            {
                "running": boolean("Whether the sidecar responds."),
                "version": text("Its version.", longest=32),
                "started": time("When it started."),
            },
        ),
        "interfaces": atomic_list(
            "The interfaces of the node that a group could use.",
            record(
                "One interface.",
                {
                    "name": text("Its name.", longest=15),
                    "state": text("Up or Down.", longest=4),
                    "addresses": items(
                        "The node's own addresses on the interface.",
                        text("An address.", longest=MAX_CIDR_LENGTH),
                        most=64,
                    ),
                    "vhidsInUse": items(
                        "The VHIDs that foreign VRRP routers and CARP groups advertise on the "
                        "interface.",
                        integer("A VHID.", 1, 255),
                        most=255,
                    ),
                },
                required=("name",),
            ),
            most=64,
        ),
        "detour": _DETOUR,
        "outdatedView": text(
            "Why the agent's view of Services and their pods is stale. Absent if it is up to date.",
            longest=1024,
        ),
        "hostPorts": items(
            "The hostPorts that the CNI plugin portmap has opened at every address of the node.",
            record(
                "One port.",
                {
                    "port": integer("The port number.", 0, 65535),
                    "protocol": text("TCP, UDP or SCTP.", longest=4),
                    "legacy": boolean(
                        "True if the port is in the rules of iptables-legacy, where the sidecar "
                        "cannot close it."
                    ),
                },
                required=("port", "protocol"),
            ),
            most=128,
        ),
        "rollCall": integer("The last value of spec.rollCall that the agent has seen.", 0, 2**53),
        "kubeProxyPort": integer(
            "The port at which kube-proxy has answered since the agent started.", 1, 65535
        ),
        "gateways": items(
            "The gateways of the node's default routes.",
            text("An address.", longest=MAX_CIDR_LENGTH),
            most=16,
        ),
        "groups": atomic_list(
            "The state of each group on this node.", _STATUS_GROUP, most=MAX_GROUPS_OF_A_NODE
        ),
    },
)
_COLUMNS: list[Schema] = [
    {
        "name": "Sidecar",
        "type": "boolean",
        "jsonPath": ".status.sidecar.running",
        "description": "Whether the sidecar responds",
    },
    {
        "name": "Generation",
        "type": "integer",
        "jsonPath": ".metadata.generation",
        "description": "The generation that the node should run",
    },
    {
        "name": "Running",
        "type": "integer",
        "jsonPath": ".status.observedGeneration",
        "description": "The generation that the node runs",
    },
    {
        "name": "Version",
        "type": "string",
        "jsonPath": ".status.sidecar.version",
        "description": "Version of the sidecar",
    },
    {
        "name": "Problem",
        "type": "string",
        "jsonPath": ".status.problems[0]",
        "description": "Why the newest generation does not run",
        "priority": 1,
    },
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
]


def node_crd() -> Schema:
    """Return the CustomResourceDefinition of CarpNode."""
    schema = {
        "type": "object",
        "description": (
            "The groups that one node should run, and their state there. The operator creates a "
            "CarpNode for every Node."
        ),
        "properties": {
            "spec": _SPEC,
            "status": _STATUS,
        },
    }
    return definition("CarpNode", None, schema, _COLUMNS)
