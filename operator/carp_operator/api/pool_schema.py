"""The CustomResourceDefinition of CarpPool. Users read its descriptions in ``kubectl explain``."""

from carp_common.objects.pool import PoolStatus
from carp_operator.api.document_schema import schema_of
from carp_operator.api.group_schema import FENCE_RULE, GROUP_FIELDS
from carp_operator.api.names import SPREAD_VALUES
from carp_operator.api.schema import (
    LABEL_SELECTOR,
    Schema,
    boolean,
    definition,
    integer,
    items,
    record,
    rule,
    text,
)

_MAX_RANGE_TEXT_LENGTH = 84
# These are parts of CEL expressions.
_FIRST = "self.split('-')[0].trim()"
_LAST = "self.split('-')[1].trim()"
_HAS_TWO_ENDS = f"self.split('-').size() == 2 && isIP({_FIRST})"
_IS_RANGE = f"{_HAS_TWO_ENDS} && isIP({_LAST})"
_IS_SHORT_RANGE = (
    f"{_HAS_TWO_ENDS} && self.matches('^[0-9. ]+- *(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]) "
    "*$')"
)


def _as_number(end: str) -> str:
    """Return the CEL expression for the value of an IPv4 address."""
    return " + ".join(
        f"int({end}.split('.')[{place}]) * {256 ** (3 - place)}" for place in range(4)
    )


_IS_IPV4_RANGE = f"{_IS_RANGE} && !self.contains(':')"
_RANGE = text(
    "An IPv4 or IPv6 range such as 192.0.2.200-192.0.2.239 or 192.0.2.200-239, a subnet such as "
    "192.0.2.192/28, or a single address. 192.0.2.200/28 means the whole subnet 192.0.2.192/28. "
    "An IPv6 range without a prefix, such as ::1000-::10ff, follows the prefix of the nodes.",
    longest=_MAX_RANGE_TEXT_LENGTH,
    rules=[
        rule(
            f"isIP(self) || isCIDR(self) || ({_IS_RANGE}) || ({_IS_SHORT_RANGE})",
            "not a range of addresses; write 192.0.2.200-192.0.2.239, 192.0.2.192/28 or "
            "192.0.2.200",
        ),
        rule(
            f"!({_IS_RANGE}) || ip({_FIRST}).family() == ip({_LAST}).family()",
            "one end of the range is an IPv4 address and the other an IPv6 address",
        ),
        rule(
            f"!({_IS_SHORT_RANGE}) || int({_FIRST}.split('.')[3]) <= int({_LAST})",
            "the range ends before it begins; write 192.0.2.200-239 for a range, or 192.0.2.0/24 "
            "for a subnet",
        ),
        rule(
            f"!({_IS_IPV4_RANGE}) || {_as_number(_FIRST)} <= {_as_number(_LAST)}",
            "the range ends before it begins; look for a missing digit, or exchange its ends",
            messageExpression=(
                "'the range ends before it begins; look for a missing digit, or write ' + "
                f"{_LAST} + '-' + {_FIRST}"
            ),
        ),
    ],
)
_SPEC = record(
    "The addresses of the pool, and the Services that may use them. Only `addresses` is required.",
    {
        "addresses": items(
            "The addresses that Services can get, as ranges such as 192.0.2.200-192.0.2.239 or "
            "192.0.2.200-239, subnets such as 192.0.2.192/28, or single addresses. Do not include "
            "addresses that a DHCP server hands out.",
            _RANGE,
            most=64,
            minItems=1,
        ),
        "autoAssign": boolean(
            "If false, a Service gets an address from this pool only if it requests the pool "
            "(annotation kubecarp.io/pool) or the address (kubecarp.io/addresses).",
            default=True,
        ),
        "shareAcrossNamespaces": boolean(
            "If true, Services of different namespaces can share an address of this pool "
            "(annotation kubecarp.io/share). A Service that may use the pool and has the key can "
            "take the free ports of that address. By default, only Services of one namespace can."
        ),
        "priority": integer(
            "If a Service may use several pools, the one with the highest priority is tried first. "
            "At the same priority, a pool with a selector comes before one without.",
            -1000,
            1000,
            default=0,
        ),
        "namespaceSelector": record(
            "Selects, by label, the namespaces whose Services may use the pool. By default, all "
            "may. A Service that is no longer selected loses its address of this pool.",
            LABEL_SELECTOR,
        ),
        "serviceSelector": record(
            "Selects, by label, the Services that may use the pool. By default, all may. A "
            "Service that is no longer selected loses its address of this pool.",
            LABEL_SELECTOR,
        ),
        "spread": text(
            "Whether several nodes serve each address. With `TCP`, the master forwards a share of "
            "the TCP connections of Services without session affinity to other nodes, which answer "
            "them directly. `Nodes` does so for UDP and session affinity too. With `None`, the "
            "default, the master serves alone. The annotation kubecarp.io/spread of a Service "
            "overrides this field.",
            longest=5,
            enum=list(SPREAD_VALUES),
        ),
        "group": record(
            "Settings for the CarpGroups that the operator creates for the addresses of this pool.",
            GROUP_FIELDS,
            rules=[
                # ``fence: Required`` makes nftables silence a master whose CARP daemon hangs, and
                # needs a minimum advertisement interval.
                FENCE_RULE,
                rule(
                    "!has(self.advertisementInterval) || (duration(self.advertisementInterval) >= "
                    "duration('10ms') && duration(self.advertisementInterval) <= duration('60s'))",
                    "advertisementInterval is outside 10ms to 60s",
                ),
            ],
        ),
    },
    required=("addresses",),
)
_COLUMNS: list[Schema] = [
    {
        "name": "Assigned",
        "type": "string",
        "jsonPath": ".status.summary",
        "description": "The assigned and the total addresses",
    },
    {
        "name": "Outside",
        "type": "integer",
        "jsonPath": ".status.outsideCount",
        "description": "The number of Services whose address was removed from the pool",
    },
    {
        "name": "Auto",
        "type": "boolean",
        "jsonPath": ".spec.autoAssign",
        "description": "Whether Services get its addresses without requesting them",
    },
    {
        "name": "Reason",
        "type": "string",
        "jsonPath": '.status.conditions[?(@.type=="Ready")].reason',
        "description": "`Serving`, or what is wrong; `kubectl describe` has the details",
    },
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
    {
        "name": "Message",
        "type": "string",
        "jsonPath": '.status.conditions[?(@.type=="Ready")].message',
        "description": "Whether new Services can get an address, and if not, why",
    },
]


def pool_crd() -> Schema:
    """Return the CustomResourceDefinition of CarpPool."""
    schema = {
        "type": "object",
        "description": "A pool of addresses for Services of type LoadBalancer.",
        "required": ["spec"],
        "properties": {"spec": _SPEC, "status": schema_of(PoolStatus)},
        "x-kubernetes-validations": [
            rule(
                "self.metadata.name.size() <= 50",
                "the name has more than 50 characters; choose a shorter one",
            )
        ],
    }
    return definition("CarpPool", None, schema, _COLUMNS)
