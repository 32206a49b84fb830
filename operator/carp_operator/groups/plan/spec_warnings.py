"""Finds probable mistakes in the spec of a group that can run.

They never refuse or degrade the group. For example, an unknown node may be one that has not joined
the cluster yet.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv6Address

from carp_common.runtime.enumerations import join_names
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import API_ADDRESS_ANNOTATION
from carp_operator.api.node import Node
from carp_protocol.settings.caveats import MORE_THAN_A_HOST, draining_caveat
from carp_protocol.settings.config import Ping, ServerAction, SidecarConfig
from carp_protocol.settings.kinds import Usage

NO_PREFERRED_NODE = (
    "`preferredNodes` matches no node of the group; correct it, or label a node "
    "(`kubectl get nodes --show-labels`)"
)
_NAMED_NODES = 5


def spec_warnings(
    group: CarpGroup,
    nodes: Mapping[str, Node] | None,
    api_addresses: Container[IPv4Address | IPv6Address] = (),
) -> Iterator[str]:
    """Yield a message for each mistake.

    ``nodes`` is None if the Nodes cannot be read. ``api_addresses`` are those that the cluster
    publishes as the endpoint of its API.
    """
    if nodes is not None:
        yield from _check_priorities(group, nodes)
        if prefers_no_node(group, nodes.values()):
            yield NO_PREFERRED_NODE
    if (
        group.suffixes
        and group.whole_addresses
        and group.prefix.message
        and not group.prefix.current
    ):
        yield f"{group.suffixes[0]} waits, because {group.prefix.message}"
    yield from _check_hosts(group)
    if caveat := draining_caveat(group.config):
        yield f"`drainFor` {caveat.message}; {caveat.advice}"
    if has_unchecked_api_address(group, api_addresses):
        yield api_address_warning(group.name)


def has_unchecked_api_address(
    group: CarpGroup, api_addresses: Container[IPv4Address | IPv6Address]
) -> bool:
    """Return whether the group has an address of the API, and the user has yet to confirm it."""
    has_api_address = any(address in api_addresses for address in group.addresses)
    # The operator rewrites the groups of Services, so a user could not annotate one.
    return has_api_address and not group.api_address_checked and not group.is_ours


def api_address_warning(name: str) -> str:
    """Return the warning for a group whose pods may need its own address in order to start.

    Only the kubelet's own configuration shows whether they do, so the user has to check.
    """
    return (
        "it has the address of the control plane, which returns after a power cut of all nodes "
        "only if the kubelet of a member can do without it. Check that for your installer, as "
        "docs/how-to/api-address.md#check-the-kubelets describes. Then end this warning with "
        f"`kubectl annotate carp {name} {API_ADDRESS_ANNOTATION}=true`"
    )


def _check_priorities(group: CarpGroup, nodes: Container[str]) -> Iterator[str]:
    if unknown := sorted(node for node in group.priorities if node not in nodes):
        names = join_names(unknown, _NAMED_NODES, last=", ")
        yield f"`priorities` lists unknown nodes: {names}"


def prefers_no_node(group: CarpGroup, nodes: Iterable[Node]) -> bool:
    """Return whether the group has ``preferredNodes``, and none of its nodes matches them."""
    selected = (node.labels for node in nodes if group.node_selector.matches(node.labels))
    matches = (one.matches(labels) for labels in selected for one in group.preferred_nodes)
    return bool(group.preferred_nodes) and not any(matches)


def _check_hosts(group: CarpGroup) -> Iterator[str]:
    for check in group.config.health_checks:
        if not isinstance(check.action, ServerAction | Ping):
            continue
        if MORE_THAN_A_HOST.applies(
            Usage(check.action.host, check.action, group.config, SidecarConfig())
        ):
            yield (
                f"`host` of the health check {check.name} {MORE_THAN_A_HOST.message}; "
                f"{MORE_THAN_A_HOST.advice}"
            )
