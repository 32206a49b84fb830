"""Translates all load balancers in the input, and makes their pools fit together. No IO."""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence

from carp_common.documents.json_types import Json
from carp_operator.api.group import read_addresses
from carp_operator.api.pool import AddressRange
from carp_operator.api.pool_schema import pool_crd
from carp_operator.api.service import Service
from carp_operator.cli.importer import cilium, kube_vip, metallb
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.interfaces import choose_interfaces
from carp_operator.cli.importer.ranges import format_range
from carp_operator.cli.importer.reading import Input, invalid
from carp_operator.cli.importer.report import Report
from carp_operator.cli.static.schema_check import check
from carp_operator.services.pools import Address

_MAX_NAME_LENGTH = 50
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
_KNOWN_VERSION = re.compile(r"([^./]*|.*\.k8s\.io|(kubecarp|metallb|cilium|purelb)\.io)(/.*)?")


def translate(source: Input, report: Report) -> list[Json]:
    """Return the manifests of the CarpPools. Raises ConfigError."""
    _report_other_programs(source, report)
    drafts = [
        draft
        for program in (metallb.translate, cilium.translate, kube_vip.translate)
        for draft in program(source, report)
    ]
    drafts = _without_overlaps(drafts, report)
    _make_names_valid(drafts, report)
    _allow_sharing(drafts, source.services)
    choose_interfaces(drafts, source, report)
    manifests = [draft.manifest() for draft in drafts]
    schema = pool_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    for draft, manifest in zip(drafts, manifests, strict=True):
        for problem in check(schema, manifest["spec"]):
            message = f"edit CarpPool {draft.name}, or the API server refuses it: spec.{problem}"
            report.differs(draft.place, message)
    return manifests


def _report_other_programs(source: Input, report: Report) -> None:
    """Name the custom objects of programs that the import does not translate."""
    for _, document in source.of_group("purelb.io"):
        message = "is left out, because PureLB is not translated; write its ranges into a CarpPool"
        report.differs(document.place, message)
    kinds = {
        kind
        for kind, documents in source.by_kind.items()
        for document in documents
        if kind and not _KNOWN_VERSION.fullmatch(str(document.body.get("apiVersion")))
    }
    for kind in sorted(kinds):
        report.note(f"The objects of the kind {kind} belong to another program, and were skipped.")


def _without_overlaps(drafts: Iterable[PoolDraft], report: Report) -> list[PoolDraft]:
    """Leave each address in the first pool that has it, and drop the pools that have none.

    The operator gives such an address to the older pool, which is a matter of chance among pools
    that are applied together.
    """
    taken: list[tuple[AddressRange, str]] = []
    kept = []
    for draft in drafts:
        for span, owner in taken:
            for shared in filter(None, map(span.overlap, draft.ranges)):
                report.differs(
                    draft.place,
                    f"{format_range(shared)} is only in CarpPool {owner}, because an address "
                    "belongs to one pool; check that the selectors there include these Services",
                )
                draft.ranges = [rest for own in draft.ranges for rest in own.without(span)]
        if draft.ranges:
            taken += [(span, draft.name) for span in draft.ranges]
            kept.append(draft)
        else:
            report.differs(draft.place, "is left out, because it has no addresses of its own")
    return kept


def _make_names_valid(drafts: Sequence[PoolDraft], report: Report) -> None:
    """Rename the pools whose name is too long, or is that of another program's pool."""
    taken = {draft.name for draft in drafts}
    seen = set()
    for draft in drafts:
        if not _NAME.fullmatch(draft.name):
            message = "is not a valid name; use lowercase letters, digits and hyphens"
            raise invalid(draft.place, f"{draft.name!r} {message}")
        if draft.name in seen or len(draft.name) > _MAX_NAME_LENGTH:
            stem = draft.name[: _MAX_NAME_LENGTH - len("-1000")].rstrip("-.")
            names = (f"{stem}-{number}" for number in range(2, len(taken) + 3))
            draft.name = next(name for name in names if name not in taken)
            taken.add(draft.name)
            report.differs(
                draft.place,
                f"is called {draft.name}, because a CarpPool needs a unique name of at most "
                f"{_MAX_NAME_LENGTH} characters; write that into the Services that ask for it",
            )
        seen.add(draft.name)


def _allow_sharing(drafts: Sequence[PoolDraft], services: Iterable[Service]) -> None:
    """Set ``shareAcrossNamespaces`` only where it is used, because it opens a pool to tenants."""
    namespaces: defaultdict[Address, set[str]] = defaultdict(set)
    for service in services:
        if service.share:
            for address in service.addresses or read_addresses(service.requests):
                namespaces[address].add(service.namespace)
    shared = [address for address, names in namespaces.items() if len(names) > 1]
    for draft in drafts:
        draft.shares_across_namespaces |= any(
            address in span for span in draft.ranges for address in shared
        )
