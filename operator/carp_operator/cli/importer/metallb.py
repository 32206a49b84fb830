"""Translates the IPAddressPools and L2Advertisements of MetalLB.

These settings change in the translation:

- ``avoidBuggyIPs`` becomes ranges without ``.0`` and ``.255``.
- The priorities are numbered again in the same order, because kubecarp tries the highest number
  first.
- If one selector cannot express the namespaces and Services of a pool, the pool names the
  namespaces that match now, or gets a wider selector and ``autoAssign: false``.
- Of several ``interfaces``, a node uses the one in the subnet of the address.
- ``preferredNodeSelectors`` becomes ``group.preferredNodes``, with an entry for each sum of
  weights.

BGP, the ``serviceSelectors`` of an L2Advertisement, and the formats before MetalLB 0.13 have no
counterpart.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence

from carp_operator.api.group import read_addresses
from carp_operator.api.names import EXCLUDE_LABEL
from carp_operator.api.selector import Selector
from carp_operator.cli.importer.announcements import NO_BGP, ONLY_ONE_CLASS, Announcement, announce
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.objects import IPAddressPool, L2Advertisement, ServiceAllocation
from carp_operator.cli.importer.ranges import parse_range, without_0_and_255
from carp_operator.cli.importer.reading import Input
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.selectors import (
    alternatives,
    any_of,
    common_part,
    namespaces_named,
    parse_selectors,
)
from carp_operator.cli.importer.workloads import find_programs
from carp_operator.cli.text import unknown

_TRANSLATED_KINDS = ("IPAddressPool", "L2Advertisement")
_BGP_KINDS = ("BGPAdvertisement", "BGPPeer", "BFDProfile", "Community")
_IGNORED_KINDS = ("MetalLB", "ServiceL2Status", "ServiceBGPStatus", "ConfigurationState")
"""These describe the installation and its state, and no addresses."""
_PROGRAM = re.compile(r"METALLB_|metallb[-/](speaker|controller)")
"""Matches a variable or the image of MetalLB."""
_KNOWN_SETTINGS = (
    *("--port", "--host", "--health-probe-port", "--pprof-bind-address", "--log-level"),
    *("--namespace", "--deployment", "--node-name", "--pod-name", "--ml-*"),
    *("--tls-*", "--cert-*", "--metrics-cert-dir", "--disable-cert-rotation", "--webhook-*"),
    *("METALLB_NAMESPACE", "METALLB_DEPLOYMENT", "METALLB_NODE_NAME", "METALLB_POD_NAME"),
    *("METALLB_HOST", "METALLB_ML_*"),
    # The objects of BGP are reported.
    *("--bgp-*", "--frrk8s-*", "METALLB_BGP_*"),
)
"""The settings of the speaker and the controller that concern only MetalLB's own operation."""
_WITHOUT_COUNTERPART = {
    "--lb-class": ONLY_ONE_CLASS,
    "--ignore-exclude-lb": (
        f"nodes with the label {EXCLUDE_LABEL} serve an address only if no other node can; "
        "remove the label from those that should"
    ),
    "--gratuitous-arp-interval": (
        "kubecarp announces an address when it moves; check that your routers need no repetition"
    ),
}
_OLD_FORMAT = (
    "has the format of MetalLB before 0.13, which is not read; write its pools as IPAddressPools"
)


def translate(source: Input, report: Report) -> list[PoolDraft]:
    """Return a pool for each IPAddressPool that is announced on layer 2."""
    _report_other_objects(source, report)
    _report_settings(source, report)
    pools = source.custom_objects(IPAddressPool)
    advertisements = [
        (_announcement(place, advertisement), _selected(place, advertisement, pools.values()))
        for place, advertisement in source.custom_objects(L2Advertisement).items()
    ]
    priorities = _priorities(pools.values())
    # Files with nothing but pools are probably only a part of the configuration.
    is_complete = source.is_cluster or advertisements or source.by_kind["BGPAdvertisement"]
    drafts = []
    for place, pool in pools.items():
        own = [one for one, names in advertisements if pool.metadata.name in names]
        if is_complete and not own:
            report.differs(
                place,
                "is left out, because no L2Advertisement selects it; if the nodes should answer "
                "ARP for its addresses, add one and import again",
            )
            continue
        if not own:
            report.differs(
                place,
                "has no L2Advertisement here, so all nodes may serve it; add that file with -f",
            )
        draft = _draft(place, pool, source, report)
        if allocation := pool.spec.service_allocation:
            draft.priority = priorities.get(allocation.priority, 1)
        # If none applies to its Services, ``announce`` says so.
        own = [one for one in own if one.may_apply_to(draft.services)] or own
        announce(draft, draft.services, own, report)
        if not source.is_cluster and _may_share_across_namespaces(draft, source):
            draft.shares_across_namespaces = True
            report.note(
                f"CarpPool {draft.name} has shareAcrossNamespaces, because Services of different "
                "namespaces have the same sharing key."
            )
        drafts.append(draft)
    if drafts and not source.is_cluster and not source.services:
        report.note(
            "If Services of different namespaces share an address, add shareAcrossNamespaces: "
            "true to their pool."
        )
    return drafts


def _report_other_objects(source: Input, report: Report) -> None:
    for kind, document in source.of_group("metallb.io"):
        if kind in _BGP_KINDS:
            report.differs(document.place, NO_BGP)
        elif kind == "AddressPool":
            report.differs(document.place, _OLD_FORMAT)
        elif kind and kind not in (*_TRANSLATED_KINDS, *_IGNORED_KINDS):
            report.differs(document.place, unknown("kind", kind, _TRANSLATED_KINDS + _BGP_KINDS))
    for document in source.by_kind["ConfigMap"]:
        if "address-pools:" in str(document.body.get("data")):
            report.differs(document.place, _OLD_FORMAT)


def _report_settings(source: Input, report: Report) -> None:
    for program in find_programs(source, _PROGRAM):
        if program.container.name not in ("speaker", "controller"):
            continue
        settings = {
            name: value
            for name, value in program.settings().items()
            if name.startswith(("--", "METALLB_"))
        }
        program.report_unknown(settings, (*_KNOWN_SETTINGS, *_WITHOUT_COUNTERPART), report)
        for name, message in _WITHOUT_COUNTERPART.items():
            if settings.get(name) not in (None, "", "0", "false"):
                report.differs(f"{program.place}: {name}", message)


def _may_share_across_namespaces(draft: PoolDraft, source: Input) -> bool:
    """Return whether MetalLB may give one address of the pool to Services of two namespaces.

    That matters for manifests, which do not show the addresses that their Services have.
    """
    namespaces: defaultdict[str, set[str]] = defaultdict(set)
    for service in source.services:
        if not service.share or service.addresses:
            continue
        if requested := read_addresses(service.requests):
            uses_pool = any(address in span for address in requested for span in draft.ranges)
        else:
            uses_pool = service.pool == draft.name if service.pool else draft.auto_assign
        if (
            uses_pool
            and draft.namespaces.matches(source.namespaces[service.namespace])
            and draft.services.matches(service.labels)
        ):
            namespaces[service.share].add(service.namespace)
    return any(len(names) > 1 for names in namespaces.values())


def _priorities(pools: Iterable[IPAddressPool]) -> dict[int, int]:
    """Map each positive priority of MetalLB to that of a CarpPool.

    MetalLB tries the lowest positive number first, then the pools whose ``serviceAllocation`` has
    no priority, and last those without ``serviceAllocation``. kubecarp tries the highest number
    first, so the last two kinds get 1 and 0. The others are numbered from 2, because MetalLB's
    numbers have no upper limit.
    """
    allocations = filter(None, (pool.spec.service_allocation for pool in pools))
    numbers = {allocation.priority for allocation in allocations if allocation.priority > 0}
    return {number: rank for rank, number in enumerate(sorted(numbers, reverse=True), start=2)}


def _draft(place: str, pool: IPAddressPool, source: Input, report: Report) -> PoolDraft:
    spec = pool.spec
    ranges = [parse_range(text, f"{place}: spec.addresses") for text in spec.addresses]
    if spec.avoid_buggy_ips:
        ranges = without_0_and_255(ranges, place, report)
    draft = PoolDraft(
        place=place, name=pool.metadata.name, ranges=ranges, auto_assign=spec.auto_assign
    )
    if allocation := spec.service_allocation:
        draft.namespaces = _namespaces(draft, allocation, source, report)
        services = parse_selectors(allocation.service_selectors, place)
        draft.services = any_of(services) or _widened(draft, "service", services, report)
    return draft


def _namespaces(
    draft: PoolDraft, allocation: ServiceAllocation, source: Input, report: Report
) -> Selector:
    selectors = parse_selectors(allocation.namespace_selectors, draft.place)
    if allocation.namespaces:
        selectors.append(namespaces_named(allocation.namespaces))
    if exact := any_of(selectors):
        return exact
    names = {*allocation.namespaces} | {
        name
        for name, labels in source.namespaces.items()
        if any(selector.matches(labels) for selector in selectors)
    }
    if not (source.is_cluster and names):
        return _widened(draft, "namespace", selectors, report)
    report.differs(
        draft.place,
        f"is for namespaces with {alternatives(selectors)}, but a CarpPool has one selector, so "
        "it lists those that match now; add later ones to its namespaceSelector",
    )
    return namespaces_named(names)


def _widened(
    draft: PoolDraft, subject: str, selectors: Sequence[Selector], report: Report
) -> Selector:
    """Return a selector that matches too much, and turn off ``autoAssign`` to make up for that.

    A narrower selector would take addresses away, and a wider one alone would give them to
    Services that must not be reachable there.
    """
    draft.auto_assign = False
    report.differs(
        draft.place,
        f"is for {subject}s with {alternatives(selectors)}, but a CarpPool has one selector. So "
        "it has autoAssign: false, and other Services can ask for it too; give those "
        f"{subject}s a common label, write it into {subject}Selector, and remove autoAssign",
    )
    return common_part(selectors)


def _selected(
    place: str, advertisement: L2Advertisement, pools: Collection[IPAddressPool]
) -> set[str]:
    """Return the names of the pools that it announces. Without names and selectors, that is all."""
    names = set(advertisement.spec.ip_address_pools)
    selectors = parse_selectors(advertisement.spec.ip_address_pool_selectors, place)
    if not names and not selectors:
        return {pool.metadata.name for pool in pools}
    return names | {
        pool.metadata.name
        for selector in selectors
        for pool in pools
        if selector.matches(pool.metadata.labels)
    }


def _announcement(place: str, advertisement: L2Advertisement) -> Announcement:
    spec = advertisement.spec
    preferred = parse_selectors((one.preference for one in spec.preferred_node_selectors), place)
    weights = (one.weight for one in spec.preferred_node_selectors)
    return Announcement(
        place=place,
        services=parse_selectors(spec.service_selectors, place),
        nodes=parse_selectors(spec.node_selectors, place),
        interfaces=spec.interfaces,
        preferences=list(zip(preferred, weights, strict=True)),
    )
