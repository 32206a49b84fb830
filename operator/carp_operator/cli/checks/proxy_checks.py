"""Reports which features of kubecarp do not work with the cluster's Service proxy. No IO.

All findings are notes, because the addresses fail over with any proxy.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from carp_common.status.severity import Severity
from carp_operator.api.group import CarpGroup
from carp_operator.cli.checks.cni_checks import replaces_kube_proxy
from carp_operator.cli.checks.results import CheckResult
from carp_operator.cli.model.service_proxy import (
    ServiceProxy,
    find_proxy,
    served_services,
    without_policy_local,
)
from carp_operator.cli.model.snapshot import Snapshot
from carp_operator.cli.text import listed
from carp_operator.groups.plan.waiting import cilium_replaces_kube_proxy
from carp_protocol.settings.config import Detection, MacAddress

WAITING_POOL = "group: {detection: DeadTime, advertisementInterval: 1s}"
"""The settings of a CarpPool whose addresses do not move in a short pause."""
_GUIDE = "docs/how-to/kubernetes-networking.md#if-cilium-replaces-kube-proxy"
_DEFAULT_NODE_PORTS = range(30000, 32768)


def check_service_proxy(
    snapshot: Snapshot, groups: Iterable[CarpGroup], cilium: Mapping[str, str]
) -> Iterator[CheckResult]:
    """Yield a note for each missing feature. ``cilium`` is the data of cilium-config."""
    detours = [node.detour for node in snapshot.carp_nodes.values()]
    is_cilium = replaces_kube_proxy(cilium) or find_proxy(detours) is ServiceProxy.CILIUM
    is_unsupported = any(detour.probing and detour.reason for detour in detours)
    can_fail_over = len(detours) != 1
    if can_fail_over and (is_cilium or is_unsupported):
        yield from _check_policies(snapshot)
    if can_fail_over and is_cilium:
        yield from _check_interruptions(snapshot, groups)
    if is_cilium:
        yield from _check_ports(snapshot, _node_ports(cilium))


def _check_policies(snapshot: Snapshot) -> Iterator[CheckResult]:
    if names := without_policy_local(served_services(snapshot)):
        message = (
            f"new connections to {listed(names)} can reach the pods of a dead node; "
            "for a fast failover, set `externalTrafficPolicy: Local`"
        )
        yield CheckResult(Severity.INFO, "Services", message)


def _check_interruptions(snapshot: Snapshot, groups: Iterable[CarpGroup]) -> Iterator[CheckResult]:
    """Report what clients notice of a failover or a pause if the proxy bypasses netfilter."""
    with_services = {group.name for group in snapshot.groups if snapshot.services_of(group)}
    if with_services:
        yield _cilium_note(
            "it replaces kube-proxy and bypasses netfilter, so clients of Services that wait for a "
            f"dead master are not reset; give them a timeout. See {_GUIDE}"
        )
    # The operator lets the groups wait, unless a running kube-proxy hides that Cilium replaces it.
    if cilium_replaces_kube_proxy(snapshot.carp_nodes.values()):
        return
    if moving := [one.name for one in groups if one.name in with_services and not _waits(one)]:
        yield _cilium_note(
            f"a short pause of the master resets the busy connections of {listed(moving)}; if you "
            f"prefer a failover of about 3 s, add `{WAITING_POOL}` to the spec of the CarpPool"
        )


def _waits(group: CarpGroup) -> bool:
    config = group.config
    return config.detection is Detection.DEAD_TIME and config.advertisement_interval_s >= 1


def _check_ports(snapshot: Snapshot, node_ports: range) -> Iterator[CheckResult]:
    """Report the ports of Services that Cilium may reserve for NodePorts.

    It does so at one address of each device, and a virtual MAC has a device of its own.
    See https://github.com/cilium/cilium/pull/45314.
    """
    on_devices = {
        address
        for group in snapshot.groups
        if group.mac_address is not MacAddress.INTERFACE
        for address in group.addresses
    }
    ports = {
        f"{service.key}:{port}"
        for service in snapshot.services
        for _, port in service.ports
        if port in node_ports and not on_devices.isdisjoint(map(str, service.addresses))
    }
    if ports:
        yield _cilium_note(
            f"its newer releases may not serve {listed(sorted(ports))}, in the range of NodePorts; "
            "use another port, or `macAddress: Interface`"
        )


def _node_ports(cilium: Mapping[str, str]) -> range:
    limits = re.fullmatch(r"(\d+)[, ]+(\d+)", cilium.get("node-port-range", ""))
    return range(int(limits[1]), int(limits[2]) + 1) if limits else _DEFAULT_NODE_PORTS


def _cilium_note(message: str) -> CheckResult:
    return CheckResult(Severity.INFO, "Cilium", message)
