"""Lets groups wait for a silent master where a takeover would reset connections.

After a quick takeover, the new master suppresses its TCP resets in netfilter, so the connections
survive if the former master has only paused. If Cilium replaces kube-proxy, it translates packets
before netfilter sees them, and nothing suppresses the resets. The address then must not move in a
short pause, so the groups get the defaults of a group with a hook.
"""

from collections.abc import Container, Iterable
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address

from carp_common.status.codes import Code
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import CarpNode
from carp_protocol.settings.config import PATIENT_INTERVAL_S, Detection

_TIMING_KEYS = ("detection", "advertisement_interval")


def cilium_replaces_kube_proxy(nodes: Iterable[CarpNode]) -> bool | None:
    """Return what most nodes have found, or None if as many say yes as no.

    A node that boots has Cilium before it has kube-proxy's rules, so one node must not decide.
    """
    margin = 0
    for node in nodes:
        if node.detour.code == Code.CILIUM_ALONE:
            margin += 1
        elif node.detour.code == Code.IPVS or (node.detour.reported and not node.detour.reason):
            margin -= 1
    return margin > 0 if margin else None


def with_waiting(
    group: CarpGroup, api_addresses: Container[IPv4Address | IPv6Address]
) -> CarpGroup:
    """Return the group with the defaults for Cilium, unless its user has chosen the timing.

    The API server runs in the node's own network, which Cilium leaves to netfilter. So a user's
    group for the API's address keeps its quick failover, unless it has to move with other groups.
    """
    has_api_address = not group.is_ours and (
        group.api_address_checked or any(address in api_addresses for address in group.addresses)
    )
    is_exempt = has_api_address and not group.config.sync_group
    if is_exempt or not group.config.written.isdisjoint(_TIMING_KEYS):
        return group
    config = replace(
        group.config, detection=Detection.DEAD_TIME, advertisement_interval_s=PATIENT_INTERVAL_S
    )
    return replace(group, config=config)
