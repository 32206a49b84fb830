"""The CustomResourceDefinition of CarpPool."""

__all__ = ["pool_crd"]

from .group_schema import CONDITIONS, FENCE_RULE, GROUP_FIELDS
from .names import SPREAD_OFF, SPREAD_ON
from .schema import (
    LABEL_SELECTOR,
    Schema,
    atomic_list,
    boolean,
    definition,
    integer,
    items,
    record,
    rule,
    text,
)

_RANGE_LENGTH = 84
_FIRST, _LAST = "self.split('-')[0].trim()", "self.split('-')[1].trim()"
_HAS_TWO_ENDS = f"self.split('-').size() == 2 && isIP({_FIRST})"
_IS_RANGE = f"{_HAS_TWO_ENDS} && isIP({_LAST})"
_IS_SHORT_RANGE = f"{_HAS_TWO_ENDS} && self.matches('^[0-9. ]+- *(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]) *$')"
_RANGE = text(
    "A range such as 192.0.2.200-192.0.2.239 or 192.0.2.200-239, a subnet such as 192.0.2.192/28, or one address. IPv4 or IPv6. "
    "192.0.2.200/28 means the whole subnet 192.0.2.192/28.",
    longest=_RANGE_LENGTH,
    rules=[
        rule(
            f"isIP(self) || isCIDR(self) || ({_IS_RANGE}) || ({_IS_SHORT_RANGE})",
            "not a range of addresses; write 192.0.2.200-192.0.2.239, 192.0.2.192/28 or 192.0.2.200",
        ),
        rule(
            f"!({_IS_RANGE}) || ip({_FIRST}).family() == ip({_LAST}).family()",
            "one end of the range is an IPv4 address and the other an IPv6 address",
        ),
        rule(
            f"!({_IS_SHORT_RANGE}) || int({_FIRST}.split('.')[3]) <= int({_LAST})",
            "the range ends before it begins; write 192.0.2.200-239 for a range, or 192.0.2.0/24 for a subnet",
        ),
    ],
)
_SPEC = record(
    "Which addresses there are, and who may have them. Only addresses is required.",
    {
        "addresses": items(
            "The addresses. Leave out what DHCP gives to others.", _RANGE, most=64, minItems=1
        ),
        "autoAssign": boolean(
            "false: a Service gets an address only if it names the pool (annotation kubecarp.io/pool) or the address "
            "(kubecarp.io/addresses).",
            default=True,
        ),
        "priority": integer(
            "Of several pools that a Service may use, the highest priority is tried first.",
            -1000,
            1000,
            default=0,
        ),
        "namespaceSelector": record(
            "Namespaces whose Services may use the pool, by their labels. Left out: all.",
            LABEL_SELECTOR,
        ),
        "serviceSelector": record(
            "Services that may use the pool, by their labels. Left out: all.", LABEL_SELECTOR
        ),
        "spread": text(
            "Nodes: the master passes a share of the clients of each address to other nodes, which answer them directly. None, or left "
            "out: the master serves alone. The annotation kubecarp.io/spread of a Service overrides it.",
            longest=5,
            enum=[SPREAD_OFF, SPREAD_ON],
        ),
        "group": record(
            "Fields of the CarpGroups that are made for the addresses.",
            GROUP_FIELDS,
            rules=[
                FENCE_RULE,
                rule(
                    "!has(self.advertisementInterval) || "
                    "(duration(self.advertisementInterval) >= duration('10ms') && duration(self.advertisementInterval) <= duration('60s'))",
                    "advertisementInterval is outside 10ms to 60s",
                ),
            ],
        ),
    },
    required=("addresses",),
)
_STATUS = record(
    "How full it is.",
    {
        "observedGeneration": integer("The newest generation the operator has seen.", 0, 2**53),
        "total": integer("How many addresses it has.", 0, 2**53),
        "assigned": integer("How many of them Services have.", 0, 2**53),
        "summary": text("Both, for the columns of kubectl get.", longest=40),
        "outside": atomic_list(
            "Services that keep an address which the pool does not have any more, as namespace/name; at most 32.",
            text("A Service.", longest=317),
            most=32,
        ),
        "outsideCount": integer("How many there are.", 0, 2**31 - 1),
        "conditions": CONDITIONS,
    },
)
_COLUMNS: list[Schema] = [
    {
        "name": "Assigned",
        "type": "string",
        "jsonPath": ".status.summary",
        "description": "Addresses that Services have, and all",
    },
    {
        "name": "Outside",
        "type": "integer",
        "jsonPath": ".status.outsideCount",
        "description": "Services with an address that it has no more",
    },
    {
        "name": "Auto",
        "type": "boolean",
        "jsonPath": ".spec.autoAssign",
        "description": "Services get its addresses without asking for them",
    },
    {
        "name": "Reason",
        "type": "string",
        "jsonPath": '.status.conditions[?(@.type=="Ready")].reason',
        "description": "Serving, or what is wrong with it; `kubectl describe` says more",
    },
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
]


def pool_crd() -> Schema:
    """The definition, ready to apply."""
    schema = {
        "type": "object",
        "description": "Addresses that Services of type LoadBalancer get.",
        "required": ["spec"],
        "properties": {"spec": _SPEC, "status": _STATUS},
        "x-kubernetes-validations": [
            rule(
                "self.metadata.name.size() <= 50",
                "the name has more than 50 characters; choose a shorter one",
            )
        ],
    }
    return definition("CarpPool", None, schema, _COLUMNS)
