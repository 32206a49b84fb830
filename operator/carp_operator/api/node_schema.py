"""The CustomResourceDefinition of CarpNode: what one node should run (spec, by the operator) and what it sees (status, by its agent)."""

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


_NAMES_OF_KEYS = {
    "secretName": text("The Secret with the key ring, in the operator's namespace."),
    "owner": text(
        "UID of the CarpGroup that has the keys. A group that was deleted and created again has new keys with the old names.",
        longest=63,
    ),
    "sign": text("Entry of the Secret whose key signs.", longest=63),
    "accept": items(
        "Further entries whose keys are accepted while a key is rotated.",
        text("An entry.", longest=63),
        most=8,
    ),
}
_HANDOVER = record(
    "A handover to carry out once, if this node is the master.",
    {
        "id": text("Identifies the request: it is never carried out twice.", longest=63),
        "to": text("Address of the member that should take over; left out: the best.", longest=64),
        "force": boolean("Also to a member that cannot serve."),
        "requestedAt": time("When it was asked for; an old request is ignored."),
    },
    required=("id", "requestedAt"),
)
_CHECK_DEMOTION = {
    "description": "A failure adds this much to the demotion, or takes the member out of the election (Exclude).",
    "x-kubernetes-int-or-string": True,
    "anyOf": [{"type": "integer"}, {"type": "string"}],
    "maxLength": 7,
}


def _entry() -> Schema:
    """The fields from the table of settings. Keys are named, never written here."""
    fields = fields_of(GROUP, Scope.CARP_NODE) | {"name": _NAME, "handover": _HANDOVER}
    fields["addresses"]["minItems"] = 1
    fields["addresses"]["items"][RULES] = [IS_ADDRESS]
    fields["authentication"]["properties"] |= _NAMES_OF_KEYS
    fields["authentication"]["required"] = ["mode", "sign"]
    fields["healthChecks"]["x-kubernetes-list-type"] = "atomic"
    check = fields["healthChecks"]["items"]["properties"]
    check["demotion"] = _CHECK_DEMOTION
    del check["httpGet"]["properties"]["headers"]["items"]["required"]
    return record(
        "One group, in the sidecar's terms (docs/reference/configuration.md).",
        fields,
        required=("name", "vhid", "addresses", "authentication"),
    )


_SPEC = record(
    "What the node should run. Written by the operator; changes by hand are undone.",
    {
        "rollCall": integer("Raised by the operator to get a fresh report.", 0, 2**53),
        "groups": atomic_list(
            "The groups of which this node is a member.", _entry(), most=MAX_GROUPS_OF_A_NODE
        ),
        "keys": record(
            "The keys of these groups, encrypted for this node alone (HPKE, RFC 9180).",
            {
                "version": text(
                    "Changes with the keys and with the key pair of the node.", longest=63
                ),
                "sealed": text("The encrypted keys, in base64.", longest=1 << 20),
            },
            required=("version", "sealed"),
        ),
    },
)

_DEMOTION = record(
    "How far the member is demoted and why.",
    {
        "total": integer("The sum.", 0, 65535),
        "excluded": boolean("Out of the election."),
        "reasons": items(
            "Parts of the sum.",
            record(
                "One part.",
                {
                    "name": text("Whose.", longest=128),
                    "amount": integer("How much; absent: it excludes.", 0, 65535),
                },
                required=("name",),
            ),
            most=32,
        ),
    },
)
_STATUS_GROUP = record(
    "One group, as this node's sidecar sees it.",
    {
        "name": _NAME,
        "version": text("Version of the entry of the spec that the sidecar runs.", longest=63),
        "vhid": integer("Virtual host ID.", 1, 255),
        "state": text(
            "Init, Backup, Master or Handover.",
            longest=8,
            enum=["Init", "Backup", "Master", "Handover"],
        ),
        "since": time("When it entered the state."),
        "reason": text("Why (docs/reference/control-socket.md).", longest=64),
        "interface": text("The interface.", longest=15),
        "interfaceState": text("Up, Down or Missing.", longest=7, enum=["Up", "Down", "Missing"]),
        "source": text(
            "The address that its adverts come from, or its id if it has no address.", longest=64
        ),
        "advskew": integer("Its rank.", 0, 255),
        "demotion": _DEMOTION,
        "fitness": text(
            "Recovering, or why it cannot serve: Failing (health checks) or Unreachable (its host). Left out: it can serve.",
            longest=16,
        ),
        "parked": boolean(
            "The addresses stay in the kernel of the node while its sidecar is replaced."
        ),
        "interfaceMac": boolean(
            "The addresses answer from the MAC of the interface. Left out: from a virtual MAC."
        ),
        "missingAddresses": items(
            "Addresses that the master's kernel does not hold.",
            text("An address.", longest=64),
            most=32,
        ),
        "addresses": items(
            old_field("missingAddresses"),
            record(
                "One address.",
                {
                    "address": text("The address.", longest=MAX_CIDR_LENGTH),
                    "held": boolean("The kernel holds it."),
                },
                required=("address", "held"),
            ),
            most=32,
        ),
        "master": record(
            "The master whose adverts it receives, or itself.",
            {
                "source": text("Address its adverts come from.", longest=64),
                "local": boolean("It is this node."),
            },
        ),
        "mastersSeen": integer(
            "Masters seen now, itself included; more than one is a split brain.", 0, 255
        ),
        "transitions": integer("State changes since the sidecar started.", 0, 2**53),
        "splitBrains": integer("Other masters met since the sidecar started.", 0, 2**53),
        "authenticationFailed": boolean(
            "Adverts with a wrong signature were heard during the last minute."
        ),
        "addressConflict": record(
            "A host without CARP answered for an address during the last minute.",
            {"mac": text("Its MAC.", longest=32), "at": time("When it was seen.")},
        ),
        "healthChecks": items(
            "Health checks.",
            record(
                "One check.",
                {
                    "name": text("Its name.", longest=63),
                    "passing": boolean("Absent while it is pending."),
                    "message": text("What it said when it failed.", longest=1024),
                    "httpStatus": integer(
                        "The HTTP status that made it fail; 0 if it failed without one.", 0, 999
                    ),
                },
                required=("name",),
            ),
            most=8,
        ),
        "fence": record(
            "What silences the member if it hangs while it is master.",
            {
                "active": text(
                    "Nftables (a lease that ends) or Lifetime (that of its addresses).", longest=8
                ),
                "reason": text("Why nftables does not silence it.", longest=1024),
            },
            required=("active",),
        ),
        "servicesWithoutPods": items(
            "Services at the master's addresses that have no ready pod.",
            text("Its namespace and name."),
            most=MAX_OUTAGES,
        ),
        "warnings": items(
            "What else a person should know.", text("A sentence.", longest=1024), most=16
        ),
        "handover": record(
            "The last handover that was asked for.",
            {
                "id": text("The request.", longest=63),
                "result": text("Started or Refused.", longest=8),
                "message": text("Why it was refused.", longest=1024),
            },
        ),
    },
    required=("name", "state"),
)
_SHARE = record(
    "One node.",
    {
        "name": text("Its Node."),
        "slots": integer(
            "How many of the 512 slots it has. A slot is a share of the clients.", 0, 512
        ),
        "reason": text("Why it has none: Avoided, NoDetour or Filtered.", longest=64),
    },
    required=("name", "slots"),
)
_SPREAD = record(
    "Addresses with the same shares.",
    {
        "addresses": items(
            "The addresses.", text("An address.", longest=MAX_CIDR_LENGTH), most=1024
        ),
        "nodes": items(
            "The nodes that may serve them; with policy Local, those that have a ready pod.",
            _SHARE,
            most=255,
        ),
        "problem": text("Why this node serves them alone.", longest=1024),
    },
)
_DETOUR = record(
    "How this node keeps the connections of Services alive (docs/explanation/detour.md).",
    {
        "active": boolean("The detour can work on this node."),
        "reason": text("Why it cannot.", longest=1024),
        "probing": boolean("It looks for dead hosts. That works without kube-proxy too."),
        "problems": items("What fails now.", text("A sentence.", longest=1024), most=8),
        "isolated": boolean("Most hosts do not answer, so this node suspects its own network."),
        "avoidedHosts": items(
            "Hosts that have fallen silent. If the detour is active, their pods get no new connections from this node.",
            record(
                "One host.",
                {
                    "name": text("Its Node."),
                    "state": text("Silent, Dead or Returning.", longest=16),
                    "since": time("When it fell silent."),
                },
                required=("name", "since"),
            ),
            most=64,
        ),
        "unknownHosts": items(
            "Hosts that answer no ping and are not avoided.", text("A Node."), most=64
        ),
        "translatedServices": integer("Services that are led around these hosts.", 0, 2**53),
        "skippedServices": items(
            "Services with pods on these hosts that are left to kube-proxy.",
            record(
                "One Service.",
                {"name": text("Its namespace and name."), "reason": text("Why.", longest=1024)},
            ),
            most=16,
        ),
        "olderConnections": integer(
            "Open connections at addresses that this node has handed over.", 0, 2**53
        ),
        "hasAddresses": boolean("It still had addresses of Services when it counted these."),
        "neighbors": items(
            "The next node by address whose detour answers, in each IP version.",
            text("The address of a node."),
            most=2,
        ),
        "handoverWarnings": items(
            "Why a planned move would reset open connections.",
            text("A sentence.", longest=1024),
            most=8,
        ),
        "spread": items(
            "Which nodes serve the spread addresses that this node has.", _SPREAD, most=256
        ),
    },
)
_STATUS = record(
    "What the node runs and sees. Written by its agent alone, on changes.",
    {
        "observedGeneration": integer(
            "The generation of this object that the sidecar runs.", 0, 2**53
        ),
        "problems": items(
            "What of the newest generation does not run, and why.",
            text("A sentence.", longest=1024),
            most=32,
        ),
        "agent": record(
            "The agent.",
            {
                "version": text("Its version.", longest=32),
                "publicKey": text(
                    "The operator encrypts the keys of the groups with it (X25519, in base64).",
                    longest=64,
                ),
            },
        ),
        "sidecar": record(
            "The sidecar.",
            {
                "running": boolean("It answers."),
                "version": text("Its version.", longest=32),
                "started": time("When it started."),
            },
        ),
        "interfaces": atomic_list(
            "Interfaces of the node that could carry a group.",
            record(
                "One interface.",
                {
                    "name": text("Its name.", longest=15),
                    "state": text("Up or Down.", longest=4),
                    "addresses": items(
                        "The node's own addresses on it.",
                        text("An address.", longest=MAX_CIDR_LENGTH),
                        most=64,
                    ),
                    "vhidsInUse": items(
                        "What other VRRP routers and CARP groups advertise there.",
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
            "Why the agent's view of Services and their pods is old. Left out: it is up to date.",
            longest=1024,
        ),
        "hostPorts": items(
            "The hostPorts that the CNI plugin portmap has opened at every address of the node.",
            record(
                "One port.",
                {
                    "port": integer("Its number.", 0, 65535),
                    "protocol": text("TCP, UDP or SCTP.", longest=4),
                    "legacy": boolean(
                        "It is in the rules of iptables-legacy, where the sidecar cannot close it."
                    ),
                },
                required=("port", "protocol"),
            ),
            most=128,
        ),
        "rollCall": integer("The last roll call that the agent has seen.", 0, 2**53),
        "kubeProxyPort": integer(
            "The port at which kube-proxy has answered since the agent started.", 1, 65535
        ),
        "gateways": items(
            "Routers behind the node's default routes.",
            text("An address.", longest=MAX_CIDR_LENGTH),
            most=16,
        ),
        "groups": atomic_list(
            "The groups, as the sidecar sees them.", _STATUS_GROUP, most=MAX_GROUPS_OF_A_NODE
        ),
    },
)
_COLUMNS: list[Schema] = [
    {
        "name": "Sidecar",
        "type": "boolean",
        "jsonPath": ".status.sidecar.running",
        "description": "The sidecar answers",
    },
    {
        "name": "Generation",
        "type": "integer",
        "jsonPath": ".metadata.generation",
        "description": "What should run",
    },
    {
        "name": "Running",
        "type": "integer",
        "jsonPath": ".status.observedGeneration",
        "description": "What runs",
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
        "description": "Why the newest does not run",
        "priority": 1,
    },
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
]


def node_crd() -> Schema:
    """The definition, ready to apply."""
    schema = {
        "type": "object",
        "description": "The groups of one node: what it should run and what it sees. Made by the operator for every Node.",
        "properties": {
            "spec": _SPEC,
            "status": _STATUS,
        },
    }
    return definition("CarpNode", None, schema, _COLUMNS)
