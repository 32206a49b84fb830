"""What a node reports about egress, which is ``status.detour.egress`` of its CarpNode."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from carp_common.status.fields import ADDRESS, MESSAGE, Flag, ListOf, Number, Record, Text
from carp_common.status.reader import Reader

_REPORT = Record(
    "One address of one Service.",
    service=Text("The Service, as namespace/name."),
    address=ADDRESS,
    reason=Text(
        "If this node has pods of the Service: Translated, or why they do not use the address.",
        longest=64,
    ),
    message=MESSAGE,
    portsUsedPercent=Number("How much of this node's ports the busiest destination takes.", 0, 100),
    portsWanted=Number("How many ports this node asks for."),
    emptyBlocks=ListOf(
        "The draining blocks of this node that have no connection left.",
        Number("The first port of a block.", 1, 65535),
        most=128,
    ),
    master=Flag("Whether this node has the address."),
    nodes=ListOf("On the master: all nodes with pods of the Service.", Text("A Node."), most=256),
    required=("service", "address"),
)
EGRESS_REPORTS = ListOf(
    "The Services with egress that have pods on this node, or whose master it is.",
    _REPORT,
    most=1024,
)


class EgressReport(NamedTuple):
    """One entry of ``EGRESS_REPORTS``, which describes the fields."""

    service: str
    address: str
    reason: str = ""
    message: str = ""
    ports_used_percent: int = 0
    master: bool = False
    nodes: tuple[str, ...] = ()
    ports_wanted: int = 0
    empty_blocks: tuple[int, ...] = ()


_READER = Reader(EgressReport, _REPORT)


def read_egress_reports(
    entries: Iterable[Mapping[str, Any]],
) -> dict[tuple[str, str], EgressReport]:
    """Parse the reports, and index them by Service and address."""
    return {(report.service, report.address): report for report in map(_READER.read, entries)}
