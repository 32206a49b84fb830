"""The CustomResourceDefinition of CarpGroup.

Users read its descriptions in ``kubectl explain`` and in the generated reference. Fields that also
exist in the configuration file of the CARP daemon come from ``carp_protocol.config_table``.

A VHID is the number that identifies a CARP group on its network. Validation rules are written in
CEL, the expression language of Kubernetes.
"""

__all__ = ["CONDITIONS", "FENCE_RULE", "GROUP_FIELDS", "group_crd"]


from carp_protocol.config_kinds import Scope
from carp_protocol.config_table import GROUP

from .names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from .outages import MAX_OUTAGES
from .schema import (
    IS_ADDRESS,
    LABEL_SELECTOR,
    MAX_CIDR_LENGTH,
    RULES,
    Schema,
    atomic_list,
    boolean,
    definition,
    integer,
    items,
    map_list,
    record,
    rule,
    text,
    time,
)
from .settings_schema import fields_of, old_field

MAX_LISTED_MEMBERS = 64
"""How many members the status lists. Further members are only counted, so that a large group stays
a small object."""

_IP = "(isIP({0}) ? ip({0}) : cidr({0}).ip())".format
"""Builds a CEL expression for the address in a string that may have a prefix length."""
_ADDRESS = text(
    "An IPv4 or IPv6 address. A prefix length is still accepted, but has no effect; use "
    "network.subnets instead.",
    longest=MAX_CIDR_LENGTH,
    rules=[
        IS_ADDRESS,
        rule(
            f"!(isIP(self) || isCIDR(self)) || {_IP('self')}.isGlobalUnicast() || "
            f"{_IP('self')}.isLinkLocalUnicast()",
            "a multicast, loopback, broadcast or unspecified address cannot be a virtual address",
        ),
    ],
)
# Kubernetes 1.31 cannot estimate the cost of == between addresses, so the rule compares with `in`.
_ADDRESSES_DIFFER = rule(
    f"!self.all(a, isIP(a) || isCIDR(a)) || self.all(a, self.exists_one(b, {_IP('a')} in "
    f"[{_IP('b')}]))",
    "an address is listed twice; remove one",
)
_ENTRY_FIELDS = fields_of(GROUP, Scope.CARP_NODE)
_INTERFACE = record(
    "The network interface that the group uses. By default, each node uses the interface whose "
    "subnet contains the first address.",
    {
        "name": _ENTRY_FIELDS["interface"] | {"pattern": r"^[^\s/]{1,15}$"},
        "pattern": _ENTRY_FIELDS["interfacePattern"] | {"minLength": 1},
    },
    rules=[rule("has(self.name) != has(self.pattern)", "give exactly one of name and pattern")],
)
_PRIORITIES = map_list(
    "The priorities of individual nodes. The highest one wins the election, and a node with 0 "
    "never becomes master (advskew = 255 - priority). The operator ranks all other nodes below "
    "these. Without priorities, a new group prefers the node that the fewest other groups prefer, "
    "and then keeps its ranks.",
    record(
        "The priority of one node.",
        {
            "node": text("Name of the Node.", minLength=1),
            "priority": integer(
                "The highest priority wins. A node with 0 never becomes master.", 0, 255
            ),
        },
        required=("node", "priority"),
    ),
    keys=("node",),
    most=64,
    rules=[
        rule(
            "self.all(a, a.priority == 0 || self.exists_one(b, b.priority == a.priority))",
            "two nodes have the same priority; give each its own, so that they never take over at "
            "the same moment",
        )
    ],
)


def _settings() -> dict[str, Schema]:
    """Return the fields from the table of settings, plus the rules that only Kubernetes has."""
    fields = fields_of(GROUP, Scope.CARP_GROUP)
    fields["addresses"] |= {
        "items": _ADDRESS,
        RULES: [_ADDRESSES_DIFFER],
        "x-kubernetes-list-type": "atomic",
    }
    fields["vhid"]["description"] += (
        " By default, the operator chooses a free one. It cannot be changed later."
    )
    fields["healthChecks"] |= {
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
    }
    fields["requiredChecks"]["maximum"] = fields["healthChecks"]["maxItems"]
    _complete_network(fields["network"]["properties"])
    _complete_authentication(fields["authentication"])
    _complete_health_check(fields["healthChecks"]["items"])
    return fields


def _complete_network(fields: dict[str, Schema]) -> None:
    destination = "self.split(' via ')[0]"
    via = "self.split(' via ')[1]"
    fields["subnets"]["items"][RULES] = [
        rule("isCIDR(self)", "not a subnet; write it with its prefix length, as 198.51.100.0/24")
    ]
    fields["routes"]["items"][RULES] = [
        rule(
            f"self.split(' via ').size() == 2 && (self.startsWith('default via ') || "
            f"isCIDR({destination}) || isIP({destination})) && isIP({via})",
            "not a route; write default via 198.51.100.1, or 10.9.0.0/16 via 198.51.100.1",
        )
    ]


def _complete_authentication(authentication: Schema) -> None:
    fields = authentication["properties"]
    message = (
        "mode cannot change while the group runs, its members would not understand each other; "
        "delete the group and create it again"
    )
    fields["mode"][RULES] = [rule("self == oldSelf", message)]
    fields["secretRef"] = record(
        "A Secret in the operator's namespace that contains the key. In Strict mode, its entry "
        "`key` has 32 bytes, as 64 hexadecimal digits or in base64. In Compatible mode, its entry "
        "`password` has 1 to 19 bytes. By default, the operator generates a key. If you change "
        "the Secret, the members switch to the new key without downtime.",
        {"name": text("Name of the Secret.", minLength=1)},
        required=("name",),
    )
    authentication[RULES] = [
        rule(
            "!has(self.dialect) || self.mode == 'Compatible'",
            "only Compatible mode has dialects; remove dialect or set mode: Compatible",
        )
    ]


def _complete_health_check(check: Schema) -> None:
    fields = check["properties"]
    request = fields["httpGet"]["properties"]
    request["httpHeaders"] = request.pop("headers")
    for name in ("period", "timeout"):
        fields[name][RULES] = [
            rule(
                "duration(self) >= duration('10ms') && duration(self) <= duration('1h')",
                "give a duration from 10ms to 1h",
            )
        ]
    for name in ("initialDelay", "restartGrace"):
        fields[name][RULES] = [
            rule("duration(self) <= duration('1h')", "give a duration of at most 1h")
        ]
    fields["onFailure"] = text(
        "What happens when the check fails. With `Demote`, any healthy member takes over, and if "
        "none is healthy, the best one keeps the addresses. With `Exclude`, the member leaves the "
        "election, even if no node has the addresses then.",
        longest=7,
        enum=["Demote", "Exclude"],
        default="Demote",
    )
    check[RULES] = [
        rule(
            "[has(self.httpGet), has(self.tcpSocket), has(self.ping), has(self.link), "
            "has(self.exec)].exists_one(given, given)",
            "give exactly one of httpGet, tcpSocket, ping, link and exec",
        )
    ]


# The *fence* is a set of nftables rules that silences a master whose CARP daemon hangs. This rule
# applies to both CarpGroup and CarpPool.
FENCE_RULE = rule(
    "self.fence != 'Required' || !has(self.advertisementInterval) || "
    "duration(self.advertisementInterval) >= duration('50ms')",
    "fence: Required needs an advertisementInterval of at least 50ms; lengthen it, or write Auto",
)
_SPEC = record(
    "The desired state. Only `addresses` is required.",
    {
        **_settings(),
        "interface": _INTERFACE,
        "nodeSelector": record(
            "Selects the members by their node labels. By default, every node on the group's "
            "network is a member.",
            LABEL_SELECTOR,
        ),
        "priorities": _PRIORITIES,
        "onCordon": text(
            "What a master does when its node is cordoned or drained. With `HandOver`, it passes "
            "its addresses to another member without loss. With `Keep`, it keeps them.",
            longest=8,
            enum=["HandOver", "Keep"],
            default="HandOver",
        ),
    },
    required=("addresses",),
    rules=[
        FENCE_RULE,
        rule(
            "!has(self.requiredChecks) || (has(self.healthChecks) && self.requiredChecks <= "
            "self.healthChecks.size())",
            "requiredChecks is more than there are healthChecks; leave it out if all have to pass",
        ),
        rule(
            "!has(oldSelf.vhid) || (has(self.vhid) && self.vhid == oldSelf.vhid)",
            "vhid cannot change once it is set; delete the group and create it again",
        ),
        rule(
            "self.authentication.mode != 'Strict' || !has(self.advertisementInterval) || "
            "(duration(self.advertisementInterval) >= duration('10ms') && "
            "duration(self.advertisementInterval) <= duration('60s'))",
            "advertisementInterval is outside 10ms to 60s, the range of Strict mode",
        ),
        rule(
            "self.authentication.mode != 'Compatible' || !has(self.advertisementInterval) || "
            "(duration(self.advertisementInterval).getMilliseconds() % 1000 == 0 && "
            "duration(self.advertisementInterval) >= duration('1s') && "
            "duration(self.advertisementInterval) <= duration('254s'))",
            "Compatible mode knows whole seconds from 1s to 254s only; use Strict mode for others",
        ),
    ],
)

_POOL_FIELDS = (
    "interface",
    "nodeSelector",
    *(setting.field for setting in GROUP.within(Scope.CARP_POOL)),
    "onCordon",
)
GROUP_FIELDS = {name: _SPEC["properties"][name] for name in _POOL_FIELDS}
"""The fields that a CarpPool can set for the groups that are generated from it."""
GROUP_FIELDS["hostPorts"] = GROUP_FIELDS["hostPorts"] | {"default": "Closed"}
GROUP_FIELDS["healthChecks"] = GROUP_FIELDS["healthChecks"] | {
    "maxItems": GROUP_FIELDS["healthChecks"]["maxItems"] - 1,  # The operator adds a check.
    RULES: [
        rule(
            f"self.all(check, !(check.name in ['{ENDPOINT_CHECK}', '{KUBE_PROXY_CHECK}']))",
            f"the operator adds the checks {ENDPOINT_CHECK} and {KUBE_PROXY_CHECK}; "
            "choose another name",
        )
    ],
}

_MEMBER = record(
    "The state of one member, as its node reports it.",
    {
        "node": text("Name of the Node."),
        "state": text(
            "Master, Backup, Handover (stepping down, but still answering), Init, or Unknown (the "
            "node does not report).",
            longest=8,
        ),
        "ready": boolean("Whether the member could take the addresses now."),
        "priority": integer("The member's priority. The highest one wins.", 0, 255),
        "advskew": integer(old_field("priority (255 - advskew)"), 0, 255),
        "fitness": text(
            "`Failing` if its health checks fail, `Unreachable` if clients cannot reach its host, "
            "or `Recovering`. Absent if the member is healthy.",
            longest=16,
        ),
        "demotion": integer(
            "The member's penalty in the election. Among equally healthy members, the lowest "
            "demotion wins, and the priority decides only a tie.",
            0,
            65535,
        ),
        "interface": text("The interface that the group uses on this node.", longest=15),
        "interfaceMac": boolean(
            "True if the member answers from the MAC address of the interface. Absent if it uses "
            "a virtual MAC."
        ),
        "since": time("When the member entered its state."),
        "reason": text(
            "A reason code that says why the member is in this state, or why it is not ready.",
            longest=64,
        ),
        "message": text("The details, as a human-readable message.", longest=512),
    },
    required=("node", "state"),
)
_CONDITION = record(
    "A standard Kubernetes condition (metav1.Condition).",
    {
        "type": text(
            "The type of the condition.",
            longest=316,
            pattern=(
                r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?"
                r"(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
            ),
        ),
        "status": text("True, False or Unknown.", longest=7, enum=["True", "False", "Unknown"]),
        "observedGeneration": integer(
            "The generation of the object that the condition describes.", 0, 2**53
        ),
        "lastTransitionTime": time("When the status of the condition last changed."),
        "reason": text(
            "A machine-readable reason code.",
            longest=1024,
            minLength=1,
            pattern="^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$",
        ),
        "message": text("A human-readable message.", longest=32768),
    },
    required=("type", "status", "lastTransitionTime", "reason", "message"),
)
CONDITIONS = map_list("The current conditions of the object.", _CONDITION, keys=("type",), most=16)
_OUTAGE = record(
    "One reason why clients get no answer.",
    {
        "service": text(
            "The affected Service, as namespace/name. Absent if all addresses of the group are "
            "affected."
        ),
        "reason": text("NoLocalPod, NoReadyPod, MasterCannotServe or NoMaster.", longest=64),
        "message": text("What is wrong, and what to do.", longest=1024),
    },
    required=("reason", "message"),
)
_STATUS = record(
    "The observed state, as the nodes report it.",
    {
        "observedGeneration": integer("The newest generation the operator has seen.", 0, 2**53),
        "vhid": integer(
            "The VHID that the group uses. It stays reserved while no node can run the group.",
            1,
            255,
        ),
        "advertisementInterval": text(
            "The interval between two adverts that is in effect.", longest=32
        ),
        "interval": text(old_field("advertisementInterval"), longest=32),
        "addresses": items(
            "The addresses that are in effect, which are those of the last accepted version.",
            text("An address.", longest=MAX_CIDR_LENGTH),
            most=32,
        ),
        "master": record(
            "The node that has the addresses.",
            {
                "node": text("Name of the Node."),
                "since": time("When the node became master."),
                "interface": text("The interface that has the addresses.", longest=15),
            },
            required=("node",),
        ),
        "successor": text("The member that would take over if the master failed now."),
        "next": text(old_field("successor")),
        "transitions": integer("How often the master has changed.", 0, 2**53),
        "memberCount": integer("The number of members.", 0, 65535),
        "readyCount": integer("The number of members that could take the addresses now.", 0, 65535),
        "summary": record(
            "Short texts for the columns of kubectl get.",
            {
                "addresses": text(
                    "The first address, and the number of further ones.", longest=128
                ),
                "members": text(
                    "The numbers of ready members and of all members, such as 2/3.", longest=16
                ),
            },
        ),
        "members": atomic_list(
            "The members, highest priority first. At most 64 are listed.",
            _MEMBER,
            most=MAX_LISTED_MEMBERS,
        ),
        "spread": record(
            "Present while several nodes should serve an address of a Service, as requested by "
            "its CarpPool or its annotation.",
            {
                "addresses": items(
                    "The addresses that several nodes should serve.",
                    text("An address.", longest=MAX_CIDR_LENGTH),
                    most=32,
                ),
                "nodes": items(
                    "The members that may get a share of the clients. They are ready, have the "
                    "lowest demotion, and have their InternalIP on the group's interface.",
                    text("Name of a Node."),
                    most=255,
                ),
            },
        ),
        "unserved": atomic_list(
            "The reasons why clients get no answer. Absent if none is known.",
            _OUTAGE,
            most=MAX_OUTAGES,
        ),
        "conditions": CONDITIONS,
    },
)


def _ready(field: str) -> str:
    return f'.status.conditions[?(@.type=="Ready")].{field}'


_COLUMNS: list[Schema] = [
    {
        "name": "VHID",
        "type": "integer",
        "jsonPath": ".status.vhid",
        "description": "Virtual host ID",
    },
    {
        "name": "Addresses",
        "type": "string",
        "jsonPath": ".status.summary.addresses",
        "description": "The virtual addresses",
    },
    {
        "name": "Master",
        "type": "string",
        "jsonPath": ".status.master.node",
        "description": "The node that has the addresses",
    },
    {
        "name": "Ready",
        "type": "string",
        "jsonPath": _ready("status"),
        "description": "Whether exactly one master has all addresses",
    },
    {
        "name": "Members",
        "type": "string",
        "jsonPath": ".status.summary.members",
        "description": "The numbers of ready members and of all members",
    },
    {
        "name": "Transitions",
        "type": "integer",
        "jsonPath": ".status.transitions",
        "description": "How often the master has changed",
    },
    {
        "name": "Since",
        "type": "date",
        "jsonPath": ".status.master.since",
        "description": "When the node became master",
        "priority": 1,
    },
    {
        "name": "Successor",
        "type": "string",
        "jsonPath": ".status.successor",
        "description": "The node that would take over if the master failed now",
        "priority": 1,
    },
    {
        "name": "Interval",
        "type": "string",
        "jsonPath": ".status.advertisementInterval",
        "description": "The interval between two adverts",
        "priority": 1,
    },
    {
        "name": "Mode",
        "type": "string",
        "jsonPath": ".spec.authentication.mode",
        "description": "Strict or Compatible",
        "priority": 1,
    },
    {
        "name": "Reason",
        "type": "string",
        "jsonPath": _ready("reason"),
        "description": "The reason of the Ready condition",
        "priority": 1,
    },
    {
        "name": "Next",
        "type": "string",
        "jsonPath": ".status.next",
        "description": old_field("Successor"),
        "priority": 1,
    },
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
]


def group_crd() -> Schema:
    """Return the CustomResourceDefinition of CarpGroup."""
    schema = {
        "type": "object",
        "description": (
            "A set of virtual IP addresses that one node, the master, serves at a time. The nodes "
            "elect the master among themselves with CARP."
        ),
        "required": ["spec"],
        "properties": {
            "spec": _SPEC,
            "status": _STATUS,
        },
        "x-kubernetes-validations": [
            rule(
                "self.metadata.name.size() <= 63",
                "the name has more than 63 characters; choose a shorter one",
            ),
            rule(
                "!has(self.spec.vhid) || !has(self.status) || !has(self.status.vhid) || "
                "self.spec.vhid == self.status.vhid",
                "the group already runs with another VHID (status.vhid), which cannot change; "
                "delete the group and create it again",
            ),
        ],
    }
    return definition("CarpGroup", "carp", schema, _COLUMNS)
