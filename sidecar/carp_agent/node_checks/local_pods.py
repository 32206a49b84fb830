"""Adapts the check for a local pod to nodes where kube-proxy does not answer it. It does no IO.

With the traffic policy ``Local``, the sidecar asks kube-proxy at the Service's healthCheckNodePort
whether this node has a pod. The operator names the node's InternalIP, but kube-proxy opens that
port only within ``nodePortAddresses``. So the agent changes the check in two cases:

* If the port is open at another address of the node, the sidecar asks there.
* If the setting keeps it from opening at all, the agent's pods decide. That happens on a node
  without an address in those ranges, and after a virtual IP in them has left the node, because
  kube-proxy insists on all addresses that it found at its start.

In both cases the check passes only with an answer of kube-proxy, so a node whose kube-proxy has
died loses the addresses. The change is part of the sidecar's file, and outlasts the agent.

kube-proxy never opens the port of a Service that has a proxy of its own. Unless that proxy opens
it, the agent's pods decide alone.
"""

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import NamedTuple

from carp_agent.carpnode import CarpNode
from carp_agent.node_checks.kube_proxy import NodePortLimit
from carp_agent.view.backends import Backends
from carp_common.documents.group_entry import EntryCheck, GroupEntry
from carp_common.documents.outdated import (
    ENDPOINT_CHECK,
    ENDPOINT_CHECK_PERIOD,
    SERVICE_CHECK_DEMOTION,
)
from carp_common.documents.schema import PARSE_ERRORS

Address = IPv4Address | IPv6Address
_PASSES: EntryCheck = {"link": {"interface": "lo"}}
_FAILS: EntryCheck = {"restartGrace": "0s"}
"""The closed port fails the check at once."""


class PodCheck(NamedTuple):
    """The check of one group, as the operator has written it."""

    host: Address
    port: int
    virtual_ips: frozenset[str]


Changes = Mapping[PodCheck, EntryCheck]
"""The fields to replace in each check that needs a change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What this node shows at one moment."""

    node: str
    listeners: Mapping[int, Collection[Address]]
    """The addresses at which each TCP port is open."""
    is_own: Callable[[Address], bool]
    """Returns whether the node has this address now, and it is no virtual IP."""
    limit: Callable[[], NodePortLimit | None]
    """Asks kube-proxy for its ``nodePortAddresses``."""
    backends: Callable[[], Backends]
    own_proxy_pods: Callable[[], Mapping[int, bool]]
    """Returns whether this node has a pod, by the port of each Service with a proxy of its own."""


def pod_checks(node: CarpNode) -> frozenset[PodCheck]:
    """Return the operator's checks for local pods."""
    return frozenset(filter(None, map(_pod_check, node.groups)))


def virtual_ips(group: GroupEntry) -> frozenset[str]:
    """Return the addresses in the entry of a group, or none if the entry is malformed."""
    try:
        return frozenset(str(ip_interface(text).ip) for text in group["addresses"])
    except PARSE_ERRORS:
        return frozenset()


def _pod_check(group: GroupEntry) -> PodCheck | None:
    # The sidecar reports a malformed entry.
    with contextlib.suppress(*PARSE_ERRORS):
        (check,) = (check for check in group["healthChecks"] if check["name"] == ENDPOINT_CHECK)
        # A user's own CarpGroup may have a check of the same name.
        if (check["demotion"], check["period"]) == (SERVICE_CHECK_DEMOTION, ENDPOINT_CHECK_PERIOD):
            request = check["httpGet"]
            return PodCheck(ip_address(request["host"]), int(request["port"]), virtual_ips(group))
    return None


def change_for(check: PodCheck, facts: Facts) -> EntryCheck:
    """Return the fields of the check to replace. In case of doubt, there are none."""
    listeners = facts.listeners.get(check.port, ())
    if any(address == check.host or address.is_unspecified for address in listeners):
        return {}
    if others := [str(address) for address in listeners if facts.is_own(address)]:
        return {"httpGet": {"host": min(others), "port": check.port}}
    if (has_pod := facts.own_proxy_pods().get(check.port)) is not None:
        return _PASSES if has_pod else _FAILS
    # Without a limit, a closed port means that kube-proxy does not know the Service.
    limit = facts.limit()
    if limit is None or not limit.may_close(check.host):
        return {}
    return _change_by_pods(check, limit, facts)


def _change_by_pods(check: PodCheck, limit: NodePortLimit, facts: Facts) -> EntryCheck:
    backends = facts.backends()
    if check.virtual_ips.isdisjoint(backends):
        return {}
    pods = (pod for address in check.virtual_ips for pod in backends.get(address, ()))
    if any(pod.host == facts.node and not pod.is_terminating for pod in pods):
        return {"httpGet": {"host": limit.health_host, "port": limit.health_port, "path": "/livez"}}
    return _FAILS


def with_changes(node: CarpNode, changes: Changes) -> CarpNode:
    """Return the CarpNode with these changes in its checks."""
    if not changes:
        return node
    groups = [_changed(group, changes) for group in node.groups]
    return node.with_groups(groups)


def _changed(group: GroupEntry, changes: Changes) -> GroupEntry:
    pod_check = _pod_check(group)
    if pod_check is None or pod_check not in changes:
        return group
    checks: list[EntryCheck] = [
        _changed_check(check, changes[pod_check]) if check["name"] == ENDPOINT_CHECK else check
        for check in group["healthChecks"]
    ]
    return {**group, "healthChecks": checks}


def _changed_check(check: EntryCheck, change: EntryCheck) -> EntryCheck:
    changed = check | change
    if "link" in change:
        changed.pop("httpGet", None)
        changed.pop("restartGrace", None)
    return changed
