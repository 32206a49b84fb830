"""Finds, for each Service, the warnings of the nodes that serve it or could take it over."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from carp_common.objects.group_report import GroupReport
from carp_common.runtime.debouncer import Debouncer
from carp_operator.api.group import CarpGroup
from carp_operator.api.service import Service
from carp_operator.groups.doubts import Effect, unaffected_nodes, unheard_members
from carp_operator.groups.status.node_warnings import warnings_of
from carp_operator.groups.world import World
from carp_operator.services.pools import Address

_DEBOUNCE_S = 30.0
"""How long a warning has to last. The restart of a node's pod can cause one for some seconds."""


class ServiceRisks:
    """Remembers since when each warning has lasted."""

    def __init__(self) -> None:
        self._warnings = Debouncer()

    def find(
        self, world: World, running: Mapping[Address, CarpGroup], now: float
    ) -> Iterator[tuple[Service, str]]:
        """Yield each Service that a lasting warning affects, with a message about the first one."""
        by_group = self._lasting_by_group(world, running.values(), now)
        if not by_group:
            return
        for service in world.services.values():
            for address in service.addresses if service.condition else ():
                if address in running and (message := by_group.get(running[address].name)):
                    yield service, f"{address}: {message}"
                    break

    def again_in_s(self, now: float) -> float | None:
        """Return the delay until the next warning has lasted long enough, or None."""
        due = self._warnings.next_at(now)
        return None if due is None else due - now

    def _lasting_by_group(
        self, world: World, groups: Iterable[CarpGroup], now: float
    ) -> dict[str, str]:
        """Return one message for each group whose risk has lasted for ``_DEBOUNCE_S``.

        A warning that names no group concerns the whole node, so it counts for all of its groups.
        """
        ready = unaffected_nodes(world.nodes, world.carp_nodes, Effect.NO_OTHER_FINDINGS)
        keys = [
            (name, warning.group, warning.message)
            for name in sorted(ready & world.carp_nodes.keys())
            for warning in warnings_of(world.carp_nodes[name], ready)
            if warning.is_risk
        ]
        keys += [
            (name, report.name, message)
            for name in sorted(ready & world.carp_nodes.keys())
            for report in world.carp_nodes[name].groups.values()
            for message in _faults_of(report)
        ]
        keys += [
            (master, group.name, f"it has the addresses, but {cause}")
            for group in groups
            if (master := group.status.master.node if group.status.master else "")
            if (cause := unheard_members(group.status).get(master))
        ]
        self._warnings = self._warnings.next_round()
        messages = defaultdict(list)
        for node, group, message in dict.fromkeys(keys):
            if self._warnings.has_lasted((node, group, message), _DEBOUNCE_S, now):
                for name in [group] if group else world.carp_nodes[node].spec_groups:
                    messages[name].append(f"{node}: {message}")
        return {
            name: f"{first}; `kubectl carp status` has more" if others else first
            for name, (first, *others) in messages.items()
        }


def _faults_of(report: GroupReport) -> Iterator[str]:
    """Yield the faults of a member that are also warnings of its CarpGroup."""
    if mac := report.address_conflict.mac:
        yield (
            f"another host, with the MAC {mac}, answers for an address of this "
            "group; remove the address from that host, or remove it from the pool and run "
            "`kubectl carp reassign` for its Service"
        )
    if report.authentication_failed:
        yield "it receives adverts with a wrong signature; another group may use the same VHID"
    if report.forwarding_fault:
        yield f"it cannot reach the pods: {report.forwarding_fault}"
