"""The CustomResourceDefinition of CarpGroup. ``kubectl explain carp.spec`` prints these descriptions: they are documentation."""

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
"""Members in the status; beyond that only counts, so that a group of a thousand nodes stays a small object."""

_IP = "(isIP({0}) ? ip({0}) : cidr({0}).ip())".format
_ADDRESS = text(
    "An IPv4 or IPv6 address. A prefix length after it is an old spelling without effect; see network.subnets.",
    longest=MAX_CIDR_LENGTH,
    rules=[
        IS_ADDRESS,
        rule(
            f"!(isIP(self) || isCIDR(self)) || {_IP('self')}.isGlobalUnicast() || {_IP('self')}.isLinkLocalUnicast()",
            "a multicast, loopback, broadcast or unspecified address cannot be a virtual address",
        ),
    ],
)
# Kubernetes 1.31 cannot estimate the cost of == between addresses, so the rule compares with `in`.
_ADDRESSES_DIFFER = rule(
    f"!self.all(a, isIP(a) || isCIDR(a)) || self.all(a, self.exists_one(b, {_IP('a')} in [{_IP('b')}]))",
    "an address is listed twice; remove one",
)
_OF_NODE = fields_of(GROUP, Scope.CARP_NODE)
_INTERFACE = record(
    "The network interface that carries the group. Left out: on each node the interface whose subnet holds the first address.",
    {
        "name": _OF_NODE["interface"] | {"pattern": r"^[^\s/]{1,15}$"},
        "pattern": _OF_NODE["interfacePattern"] | {"minLength": 1},
    },
    rules=[rule("has(self.name) != has(self.pattern)", "give exactly one of name and pattern")],
)
_PRIORITIES = map_list(
    "Priorities of nodes by name: the highest wins, 0 never becomes master (advskew = 255 - priority). The operator ranks the other nodes "
    "below them. The best rank of a new group goes to the node that is the best of the fewest groups, and the ranks stay.",
    record(
        "The priority of one node.",
        {
            "node": text("Name of the Node.", minLength=1),
            "priority": integer("255 is the best; 0 never becomes master.", 0, 255),
        },
        required=("node", "priority"),
    ),
    keys=("node",),
    most=64,
    rules=[
        rule(
            "self.all(a, a.priority == 0 || self.exists_one(b, b.priority == a.priority))",
            "two nodes have the same priority; give each its own, so that they never take over at the same moment",
        )
    ],
)


def _settings() -> dict[str, Schema]:
    """The fields from the table of settings, with the rules and fields that only Kubernetes has."""
    fields = fields_of(GROUP, Scope.CARP_GROUP)
    fields["addresses"] |= {
        "items": _ADDRESS,
        RULES: [_ADDRESSES_DIFFER],
        "x-kubernetes-list-type": "atomic",
    }
    fields["vhid"]["description"] += " Left out: the operator chooses a free one. It never changes."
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
    to, via = "self.split(' via ')[0]", "self.split(' via ')[1]"
    fields["subnets"]["items"][RULES] = [
        rule("isCIDR(self)", "not a subnet; write it with its prefix length, as 198.51.100.0/24")
    ]
    fields["routes"]["items"][RULES] = [
        rule(
            f"self.split(' via ').size() == 2 && (self.startsWith('default via ') || isCIDR({to}) || isIP({to})) && isIP({via})",
            "not a route; write default via 198.51.100.1, or 10.9.0.0/16 via 198.51.100.1",
        )
    ]


def _complete_authentication(authentication: Schema) -> None:
    fields = authentication["properties"]
    sentence = "mode cannot change while the group runs, its members would not understand each other; delete the group and create it again"
    fields["mode"][RULES] = [rule("self == oldSelf", sentence)]
    fields["secretRef"] = record(
        "A Secret in the operator's namespace with the key: entry `key` (Strict: 32 bytes as 64 hexadecimal digits or base64) or "
        "`password` (Compatible: 1 to 19 bytes). Left out: a key is made. A changed Secret is rolled out to the members without a gap.",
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
        "Demote: any healthy member takes over, and if none is healthy the best keeps the addresses. Exclude: leave the election, "
        "even if no member has them then.",
        longest=7,
        enum=["Demote", "Exclude"],
        default="Demote",
    )
    check[RULES] = [
        rule(
            "[has(self.httpGet), has(self.tcpSocket), has(self.ping), has(self.link), has(self.exec)].exists_one(given, given)",
            "give exactly one of httpGet, tcpSocket, ping, link and exec",
        )
    ]


FENCE_RULE = rule(
    "self.fence != 'Required' || !has(self.advertisementInterval) || duration(self.advertisementInterval) >= duration('50ms')",
    "fence: Required needs an advertisementInterval of at least 50ms; lengthen it, or write Auto",
)
_SPEC = record(
    "The desired state. Only addresses is required.",
    {
        **_settings(),
        "interface": _INTERFACE,
        "nodeSelector": record(
            "Which nodes are members, by their labels. Left out: every node that has the network.",
            LABEL_SELECTOR,
        ),
        "priorities": _PRIORITIES,
        "onCordon": text(
            "A cordoned or draining node hands its addresses over to another member without loss (HandOver), or keeps them (Keep).",
            longest=8,
            enum=["HandOver", "Keep"],
            default="HandOver",
        ),
    },
    required=("addresses",),
    rules=[
        FENCE_RULE,
        rule(
            "!has(self.requiredChecks) || (has(self.healthChecks) && self.requiredChecks <= self.healthChecks.size())",
            "requiredChecks is more than there are healthChecks; leave it out if all have to pass",
        ),
        rule(
            "!has(oldSelf.vhid) || (has(self.vhid) && self.vhid == oldSelf.vhid)",
            "vhid cannot change once it is set; delete the group and create it again",
        ),
        rule(
            "self.authentication.mode != 'Strict' || !has(self.advertisementInterval) || "
            "(duration(self.advertisementInterval) >= duration('10ms') && duration(self.advertisementInterval) <= duration('60s'))",
            "advertisementInterval is outside 10ms to 60s, the range of Strict mode",
        ),
        rule(
            "self.authentication.mode != 'Compatible' || !has(self.advertisementInterval) || "
            "(duration(self.advertisementInterval).getMilliseconds() % 1000 == 0 && "
            "duration(self.advertisementInterval) >= duration('1s') && duration(self.advertisementInterval) <= duration('254s'))",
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
"""What a CarpPool can say about the groups that are made from it."""
GROUP_FIELDS["hostPorts"] = GROUP_FIELDS["hostPorts"] | {"default": "Closed"}
GROUP_FIELDS["healthChecks"] = GROUP_FIELDS["healthChecks"] | {
    "maxItems": GROUP_FIELDS["healthChecks"]["maxItems"] - 1,  # The operator adds one.
    RULES: [
        rule(
            f"self.all(check, !(check.name in ['{ENDPOINT_CHECK}', '{KUBE_PROXY_CHECK}']))",
            f"the operator adds the checks {ENDPOINT_CHECK} and {KUBE_PROXY_CHECK}; "
            "choose another name",
        )
    ],
}

_MEMBER = record(
    "One member, as it sees itself.",
    {
        "node": text("Name of the Node."),
        "state": text(
            "Master, Backup, Handover (has bowed out and still answers), Init, or Unknown when its agent does not report.",
            longest=8,
        ),
        "ready": boolean("It could have the addresses now."),
        "priority": integer("Its priority: the highest wins.", 0, 255),
        "advskew": integer(old_field("priority (255 - advskew)"), 0, 255),
        "fitness": text(
            "Recovering, or why it cannot serve: Failing (health checks) or Unreachable (its host). Left out: it can serve.",
            longest=16,
        ),
        "demotion": integer(
            "How far it is demoted; among equally fit members, the least demoted wins before the rank counts.",
            0,
            65535,
        ),
        "interface": text("Where it runs.", longest=15),
        "interfaceMac": boolean(
            "It answers from the MAC of the interface. Left out: from a virtual MAC."
        ),
        "since": time("When it entered the state."),
        "reason": text("Why it is in the state, or why it is not ready.", longest=64),
        "message": text("The same as a sentence.", longest=512),
    },
    required=("node", "state"),
)
_CONDITION = record(
    "One condition, a metav1.Condition of Kubernetes.",
    {
        "type": text(
            "Its name.",
            longest=316,
            pattern=r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$",
        ),
        "status": text("True, False or Unknown.", longest=7, enum=["True", "False", "Unknown"]),
        "observedGeneration": integer("The generation of the group it speaks of.", 0, 2**53),
        "lastTransitionTime": time("When status last changed."),
        "reason": text(
            "One word for programs.",
            longest=1024,
            minLength=1,
            pattern="^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$",
        ),
        "message": text("A sentence for people.", longest=32768),
    },
    required=("type", "status", "lastTransitionTime", "reason", "message"),
)
CONDITIONS = map_list("Conditions.", _CONDITION, keys=("type",), most=16)
_OUTAGE = record(
    "One reason.",
    {
        "service": text(
            "The Service that it concerns, as namespace/name. Left out: all addresses of the group."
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
            "The VHID the group runs with; it stays the group's own while no node can run it.",
            1,
            255,
        ),
        "advertisementInterval": text("Time between two adverts, as it runs.", longest=32),
        "interval": text(old_field("advertisementInterval"), longest=32),
        "addresses": items(
            "The addresses it runs with: those of the last accepted version.",
            text("An address.", longest=MAX_CIDR_LENGTH),
            most=32,
        ),
        "master": record(
            "Who has the addresses.",
            {
                "node": text("Name of the Node."),
                "since": time("Since when."),
                "interface": text("On which interface.", longest=15),
            },
            required=("node",),
        ),
        "successor": text("The member that takes over if the master dies now."),
        "next": text(old_field("successor")),
        "transitions": integer("How often the master changed.", 0, 2**53),
        "memberCount": integer("How many nodes are members.", 0, 65535),
        "readyCount": integer("How many of them could have the addresses now.", 0, 65535),
        "summary": record(
            "Short texts for the columns of kubectl get.",
            {
                "addresses": text("The addresses, shortened.", longest=128),
                "members": text("Ready and all members, such as 2/3.", longest=16),
            },
        ),
        "members": atomic_list(
            "The members, best rank first; at most 64 are listed.", _MEMBER, most=MAX_LISTED_MEMBERS
        ),
        "spread": record(
            "Present while several nodes should serve an address of a Service (spread of its CarpPool, or its annotation).",
            {
                "addresses": items(
                    "These addresses.", text("An address.", longest=MAX_CIDR_LENGTH), most=32
                ),
                "nodes": items(
                    "The members that may get a share: ready, least demoted, and with their InternalIP on the interface of the group.",
                    text("Name of a Node."),
                    most=255,
                ),
            },
        ),
        "unserved": atomic_list(
            "Why clients get no answer. Left out while no reason is known.",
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
        "description": "Exactly one master, and it holds every address",
    },
    {
        "name": "Members",
        "type": "string",
        "jsonPath": ".status.summary.members",
        "description": "Ready and all members",
    },
    {
        "name": "Transitions",
        "type": "integer",
        "jsonPath": ".status.transitions",
        "description": "How often the master changed",
    },
    {
        "name": "Since",
        "type": "date",
        "jsonPath": ".status.master.since",
        "description": "Since when the master has them",
        "priority": 1,
    },
    {
        "name": "Successor",
        "type": "string",
        "jsonPath": ".status.successor",
        "description": "Who takes over if the master dies now",
        "priority": 1,
    },
    {
        "name": "Interval",
        "type": "string",
        "jsonPath": ".status.advertisementInterval",
        "description": "Between two adverts",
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
        "description": "Why it is ready or not",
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
    """The definition, ready to apply."""
    schema = {
        "type": "object",
        "description": "Virtual IP addresses that one node has at a time; the nodes elect it among themselves, on the wire, with CARP.",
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
                "!has(self.spec.vhid) || !has(self.status) || !has(self.status.vhid) || self.spec.vhid == self.status.vhid",
                "the group already runs with another VHID (status.vhid), which cannot change; delete the group and create it again",
            ),
        ],
    }
    return definition("CarpGroup", "carp", schema, _COLUMNS)
