"""Finds probable mistakes in the spec of a group that can run.

They never refuse or degrade the group. For example, an unknown node may be one that has not joined
the cluster yet.
"""

from collections.abc import Container, Iterator

from carp_operator.api.group import CarpGroup
from carp_protocol.settings.caveats import MORE_THAN_A_HOST
from carp_protocol.settings.config import HttpGet, Ping, SidecarConfig, TcpSocket
from carp_protocol.settings.kinds import Usage

_NAMED_NODES = 5


def spec_warnings(group: CarpGroup, nodes: Container[str] | None) -> Iterator[str]:
    """Yield a message for each mistake. ``nodes`` is None if the Nodes cannot be read."""
    if nodes is not None:
        yield from _check_priorities(group, nodes)
    yield from _check_hosts(group)


def _check_priorities(group: CarpGroup, nodes: Container[str]) -> Iterator[str]:
    if unknown := sorted(node for node in group.priorities if node not in nodes):
        names = ", ".join(unknown[:_NAMED_NODES])
        rest = f" and {len(unknown) - _NAMED_NODES} more" if len(unknown) > _NAMED_NODES else ""
        yield f"`priorities` lists unknown nodes: {names}{rest}"


def _check_hosts(group: CarpGroup) -> Iterator[str]:
    for check in group.config.health_checks:
        if not isinstance(check.action, HttpGet | TcpSocket | Ping):
            continue
        if MORE_THAN_A_HOST.applies(
            Usage(check.action.host, check.action, group.config, SidecarConfig())
        ):
            yield (
                f"`host` of the health check {check.name} {MORE_THAN_A_HOST.message}; "
                f"{MORE_THAN_A_HOST.advice}"
            )
