"""Translates the address pools and the L2 announcement policies of Cilium.

A pool that is ``disabled`` gets ``autoAssign: false``. A selector for
``io.kubernetes.service.namespace`` becomes the ``namespaceSelector``, and the ``interfaces`` of a
policy become ``group.interface.pattern``.

BGP, ``externalIPs``, ``io.kubernetes.service.name``, and a policy for only some Services of a pool
have no counterpart.
"""

import difflib
from collections.abc import Iterator

from carp_operator.api.pool import AddressRange
from carp_operator.api.selector import Selector
from carp_operator.cli.importer.announcements import NO_BGP, Announcement, announce
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.objects import (
    CiliumL2AnnouncementPolicy,
    CiliumLoadBalancerIPPool,
    CiliumPolicySpec,
    CiliumPoolSpec,
)
from carp_operator.cli.importer.ranges import parse_range, without_ends
from carp_operator.cli.importer.reading import NAMESPACE_LABEL, Input, invalid
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.selectors import parse_selectors
from carp_operator.cli.text import unknown

_KINDS = ("CiliumLoadBalancerIPPool", "CiliumL2AnnouncementPolicy")
# Cilium lets a selector match these two, although a Service has no such labels.
_NAMESPACE_KEY = "io.kubernetes.service.namespace"
_NAME_KEY = "io.kubernetes.service.name"


def translate(source: Input, report: Report) -> list[PoolDraft]:
    """Return a pool for each CiliumLoadBalancerIPPool that a policy announces."""
    has_bgp = _report_other_objects(source, report)
    policies = source.custom_objects(CiliumL2AnnouncementPolicy)
    announcements = []
    for place, policy in policies.items():
        if policy.spec.external_ips and _may_have_external_ips(source):
            report.differs(
                place,
                "kubecarp does not announce the externalIPs of Services; if you use any, write "
                "them into a CarpGroup",
            )
        if policy.spec.load_balancer_ips:
            announcements.append(_announcement(place, policy.spec))
    # Files with nothing but pools are probably only a part of the configuration.
    is_complete = source.is_cluster or policies or has_bgp
    drafts = []
    for place, pool in source.custom_objects(CiliumLoadBalancerIPPool).items():
        (services,) = parse_selectors([pool.spec.service_selector], place)
        own = [one for one in announcements if one.may_apply_to(services)]
        if is_complete and not own:
            report.differs(
                place,
                "is left out, because no CiliumL2AnnouncementPolicy with loadBalancerIPs: true "
                "selects its Services; if the nodes should answer ARP for them, add one and "
                "import again",
            )
            continue
        if not own:
            report.differs(
                place,
                "has no CiliumL2AnnouncementPolicy here, so all nodes may serve it; add that "
                "file with -f",
            )
        draft = PoolDraft(
            place=place,
            name=pool.metadata.name,
            ranges=list(_ranges(place, pool.spec)),
            auto_assign=not pool.spec.disabled,
        )
        if pool.spec.disabled:
            report.note(f"CarpPool {draft.name} was disabled, but now a Service can ask for it.")
        _select_services(draft, services, report)
        announce(draft, services, own, report)
        drafts.append(draft)
    return drafts


def _report_other_objects(source: Input, report: Report) -> bool:
    """Report BGP and misspelled kinds, and return whether BGP is used."""
    has_bgp = False
    for kind, document in source.of_group("cilium.io"):
        if kind.startswith("CiliumBGP"):
            has_bgp = True
            report.differs(document.place, NO_BGP)
        elif kind not in _KINDS and difflib.get_close_matches(kind, _KINDS, cutoff=0.85):
            report.differs(document.place, unknown("kind", kind, _KINDS))
    return has_bgp


def _may_have_external_ips(source: Input) -> bool:
    return not source.is_cluster or any(service.external_ips for service in source.services)


def _ranges(place: str, spec: CiliumPoolSpec) -> Iterator[AddressRange]:
    if spec.allow_first_last_ips not in ("", "Yes", "No"):
        message = f'spec.allowFirstLastIPs: is {spec.allow_first_last_ips!r}; write "Yes" or "No"'
        raise invalid(place, message)
    # The releases that had ``cidrs`` left out the ends of a subnet by default.
    keeps_ends = (spec.allow_first_last_ips or ("No" if spec.cidrs else "Yes")) == "Yes"
    place = f"{place}: spec.{'cidrs' if spec.cidrs else 'blocks'}"
    for block in (*spec.blocks, *spec.cidrs):
        if block.cidr:
            subnet = parse_range(block.cidr, place)
            yield subnet if keeps_ends else without_ends(subnet)
        elif block.start:
            yield parse_range(f"{block.start}-{block.stop or block.start}", place)
        else:
            message = "an entry has neither cidr nor start; write start and stop in one entry"
            raise invalid(place, message)


def _select_services(draft: PoolDraft, selector: Selector, report: Report) -> None:
    """Split Cilium's selector into one for namespaces and one for the labels of Services."""
    requirements = selector.requirements
    draft.namespaces = Selector(
        tuple((NAMESPACE_LABEL, one[1], one[2]) for one in requirements if one[0] == _NAMESPACE_KEY)
    )
    draft.services = Selector(
        tuple(one for one in requirements if one[0] not in (_NAMESPACE_KEY, _NAME_KEY))
    )
    if any(key == _NAME_KEY for key, _, _ in requirements):
        draft.auto_assign = False  # Otherwise any Service could get the addresses by chance.
        report.differs(
            draft.place,
            "selects Services by name, which a CarpPool cannot. So it has autoAssign: false, and "
            f"other Services can ask for it too; annotate yours with kubecarp.io/pool={draft.name}",
        )


def _announcement(place: str, spec: CiliumPolicySpec) -> Announcement:
    return Announcement(
        place=place,
        services=parse_selectors([spec.service_selector], place),
        nodes=parse_selectors([spec.node_selector], place),
        patterns=spec.interfaces,
    )
