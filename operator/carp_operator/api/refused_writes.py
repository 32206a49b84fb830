"""Describes the writes that the API server keeps rejecting, as it does for a policy or a quota.

The rejected object may be the only place for a condition that reports the error. So the operator
also lists these writes in an annotation of its Lease, where ``kubectl carp status`` reads them.
"""

import json
from collections.abc import Mapping
from enum import StrEnum
from itertools import chain, groupby, islice, zip_longest
from typing import NamedTuple

from carp_operator.api.conditions import storable_text

LISTED_WRITES = 10
"""How many rejected writes the Lease lists.

The limit keeps it small, as it is written every 5 s.
"""
_MESSAGE_BYTES = 400


class Written(StrEnum):
    """The kinds of object that the operator writes.

    The values appear in messages and in a metric.
    """

    GROUP = "CarpGroup"
    KEY = "key of CarpGroup"
    CARP_NODE = "CarpNode"
    GROUP_STATUS = "status of CarpGroup"
    SERVICE_STATUS = "status of Service"
    POOL_STATUS = "status of CarpPool"
    NODE_LABELS = "labels of Node"
    EVENT = "Event"
    VALUES = "Helm values"
    """The name of this target is the kind and the name of an object, or empty for all objects."""


class WriteTarget(NamedTuple):
    """Identifies what a write changes: one object, or a part of it such as its status.

    The name of a Service is namespace/name.
    """

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name}".strip()


def one_line(error: str) -> str:
    """Return the API server's error as one line of limited length.

    A webhook may answer with several lines, and ``kubectl get`` shows only the first one.
    """
    return storable_text(" ".join(error.split()), _MESSAGE_BYTES)


def refusal_message(target: object, error: str) -> str:
    """Return the message for a refused write. ``error`` is the API server's reason."""
    if isinstance(target, WriteTarget) and target.kind == Written.VALUES:
        return (
            f"the Helm values of {target.name or 'pools and groups'} are not applied: "
            f"{one_line(error)}; correct the values, or an edit that contradicts them"
        )
    return (
        f"the API server refuses to write the {target}: {one_line(error)}; "
        "let that policy, quota or webhook admit kubecarp, which tries again by itself"
    )


def write_annotation(holder: str, refused: Mapping[WriteTarget, str]) -> str:
    """Encode the rejected writes as an annotation for the operator's Lease, or return "" for none.

    ``holder`` is the identity of the replica that holds the Lease.
    """
    if not refused:
        return ""
    # Take the kinds of object in rotation, so that many rejected Services cannot crowd out another
    # cause.
    kinds = [list(targets) for _, targets in groupby(sorted(refused), lambda one: one.kind)]
    listed = islice(filter(None, chain(*zip_longest(*kinds))), LISTED_WRITES)
    writes = [[*target, one_line(refused[target])] for target in listed]
    return json.dumps({"holder": holder, "writes": writes})


def read_annotation(holder: str, text: str) -> dict[WriteTarget, str]:
    """Decode the rejected writes, with their errors, from the annotation of the operator's Lease.

    The result is empty if the annotation is malformed, or was written by another replica than the
    current ``holder``.
    """
    try:
        stored = json.loads(text)
        writes = stored["writes"] if stored["holder"] == holder else ()
        return {WriteTarget(str(kind), str(name)): str(error) for kind, name, error in writes}
    except (ValueError, KeyError, TypeError, RecursionError):
        return {}
