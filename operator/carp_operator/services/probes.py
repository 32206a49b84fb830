"""Evaluates the probes with which the nodes test whether another machine has an address.

A Service learns its address only when the nodes have found it free. Otherwise kube-proxy would
intercept the cluster's own traffic for another machine, and DNS would publish the wrong address.
It does not wait for the first election of a new group, so kube-proxy gets ready meanwhile.

If a machine answers, the pool lists the address in its status, and prefers all others. A single
test would not do, because the machine may be rebooting at the next one. While a Service finds no
other address, the listed ones stay in generated groups, so the nodes keep probing for them. Only
more than eight have to take turns. An address leaves the list when the nodes have found it free.

The nodes give an address back if its former owner answers again. Its Service then loses it too.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from itertools import dropwhile

from carp_common.documents.group_entry import GroupEntry
from carp_common.objects.group_report import GroupReport
from carp_common.objects.pool import MAX_USED_ADDRESSES
from carp_common.status.codes import Code
from carp_operator.api.group import CarpGroup
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.groups.world import World
from carp_operator.services.pools import Address
from carp_operator.services.records import AddressRecords
from carp_operator.services.requests import AddressProblem
from carp_operator.services.unserved_conditions import refused_write

_OVERDUE_S = 5.0
"""After this time without a result, a Service says what it waits for. The probes take 0.3 s."""

_VIRTUAL_MACS = "00:00:5e:00:01:"
"""An answer from such a MAC probably comes from a master that the reporting node does not hear."""
_MOST_AWAITED = 8
"""Each node probes for these at once, within the ARP limit of its switch port."""
_TURN_S = 30.0

_Versions = dict[str, list[str]]
"""The addresses in each version of an entry, oldest first."""


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """What the nodes report about the addresses of the generated groups."""

    claimed: AbstractSet[Address]
    """The addresses that a master has, or that the members of a new group have found free."""
    used: Mapping[Address, str]
    """The addresses that another machine has, each with its MAC."""
    moving: Collection[Address]
    """The addresses on their way to another group. The former group may be the one that answers."""
    has_ipvs: bool = False
    """Whether kube-proxy may answer ARP for an address as soon as a Service shows it."""

    def problems(self) -> dict[Address, AddressProblem]:
        """Return the message for the Service of each used address."""
        return {
            address: AddressProblem(
                ServiceReason.ADDRESS_IN_USE,
                f"{address} is in use by {mac}; ask for another address, remove it from that "
                "machine, or set spec.group.takeUsedAddresses in the CarpPool",
            )
            for address, mac in self.used.items()
        }

    def lost(self, service: Service, records: AddressRecords) -> dict[Address, AddressProblem]:
        """Return the addresses that have to leave the status of the Service, with the reason.

        A Service keeps an address that it has brought along from another load balancer, because
        the machine that answers is probably that load balancer. With IPVS, it is probably a node
        without ``strictARP``, and would answer for the next address too.
        """
        if self.has_ipvs:
            return {}
        own = records.of(service)
        return {
            address: AddressProblem(
                ServiceReason.ADDRESS_IN_USE,
                f"it loses {address}, which is in use by {self.used[address]}, and gets another "
                "address unless it asks for this one; update its clients and DNS records",
            )
            for address in service.addresses
            if address in self.used and address not in self.moving
            if address in own and own[address].is_probed
            if not self.used[address].startswith(_VIRTUAL_MACS)
        }


class Probes:
    """Follows the probes from plan to plan. Call ``read`` and then ``overdue`` in each."""

    def __init__(self) -> None:
        self._versions: dict[tuple[str, str], _Versions] = {}
        """For each node and group with a claim, the versions from the one that the node runs.

        While many Services are created, a master may never run the newest version of its entry.
        """
        self._moving: set[Address] = set()
        self._deadlines: dict[Address, float] = {}
        self._turn_ends_at = -math.inf

    def read(self, world: World, groups: Mapping[str, CarpGroup]) -> ProbeResults:
        """Collect the results from the reports of the nodes that are alive."""
        reports: dict[str, list[GroupReport]] = {name: [] for name in groups}
        backups: dict[str, list[GroupReport]] = {name: [] for name in groups}
        claims: defaultdict[str, set[str]] = defaultdict(set)
        before = self._versions
        self._versions = {}
        for name, node in sorted(world.carp_nodes.items()):
            if not (node.sidecar_running and name in world.nodes and world.nodes[name].ready):
                continue
            for report in node.groups.values():
                has_claim = report.probed or report.state == "Master"
                if report.name not in groups:
                    continue
                entry = node.spec_groups.get(report.name)
                if report.state == "Backup" and entry and entry["version"] == report.version:
                    backups[report.name].append(report)
                if not (has_claim or report.unclaimed):
                    continue
                reports[report.name].append(report)
                if has_claim and entry:
                    key = name, report.name
                    self._versions[key] = _since(report.version, before.get(key, {}), entry)
                    configured = self._versions[key].get(report.version, ())
                    claims[report.name].update(set(configured) - report.unclaimed.keys())
        # A report may still mention an address that has left its group.
        claimed: set[Address] = set()
        used: dict[Address, str] = {}
        for name, group in groups.items():
            macs = _used_addresses(reports[name], backups[name])
            for address in group.addresses:
                if (text := str(address)) in macs:
                    used[address] = macs[text]
                elif text in claims[name]:
                    claimed.add(address)
        used = {address: mac for address, mac in used.items() if address not in claimed}
        listed = Counter(address for group in groups.values() for address in group.addresses)
        self._moving = {
            address
            for address, count in listed.items()
            if count > 1 or (address in self._moving and address not in claimed)
        }
        has_ipvs = any(node.detour.code == Code.IPVS for node in world.carp_nodes.values())
        return ProbeResults(claimed, used, self._moving, has_ipvs)

    def overdue(
        self, waiting: Mapping[Address, CarpGroup], now: float
    ) -> dict[Address, AddressProblem]:
        """Return the message for each address in ``waiting`` that has long had no result."""
        self._deadlines = {
            address: self._deadlines.get(address, now + _OVERDUE_S) for address in waiting
        }
        return {
            address: _why_no_result(address, group)
            for address, group in waiting.items()
            if now >= self._deadlines[address]
        }

    def choose_awaited(self, awaited: Iterable[Address], now: float) -> list[Address]:
        """Return those of the awaited addresses that the nodes probe for now. Many take turns."""
        ordered = sorted(set(awaited), key=lambda address: (address.version, address))
        turns = math.ceil(len(ordered) / _MOST_AWAITED)
        self._turn_ends_at = (now // _TURN_S + 1) * _TURN_S if turns > 1 else -math.inf
        return ordered[int(now // _TURN_S) % turns :: turns] if turns else []

    def again_in_s(self, now: float) -> float | None:
        """Return the seconds until a result is overdue or a turn ends, or None if neither will."""
        ends = *self._deadlines.values(), self._turn_ends_at
        return min((end - now for end in ends if end > now), default=None)


def _why_no_result(address: Address, group: CarpGroup) -> AddressProblem:
    if message := refused_write(group):
        return AddressProblem(ServiceReason.WRITE_REFUSED, message)
    return AddressProblem(
        ServiceReason.PROBING,
        f"no node of CarpGroup {group.name} has reported whether {address} is free; "
        f"run `kubectl carp status {group.name}` for the cause",
    )


def _since(running: str, versions: _Versions, entry: GroupEntry) -> _Versions:
    """Return the version that a node runs and all newer ones, including that of ``entry``."""
    newer = dict(dropwhile(lambda item: item[0] != running, versions.items())) or versions
    return newer | {entry["version"]: entry["addresses"]}


def _used_addresses(
    reports: Sequence[GroupReport], backups: Sequence[GroupReport]
) -> dict[str, str]:
    """Return the addresses of one group that another machine has, each with its MAC.

    A backup learns later than its master that an address is free, so it cannot overrule the master.
    Without a master, the ``backups`` that are up to date have to agree. One that does not hear the
    others takes their master for another machine.
    """
    masters = [report for report in reports if report.state == "Master"] or backups
    return {
        address: mac
        for report in reports
        for address, mac in report.unclaimed.items()
        if mac and all(address in master.unclaimed for master in masters)
    }


def skipped_addresses(pools: Iterable[CarpPool], results: ProbeResults) -> dict[Address, str]:
    """Return the addresses that the pools have seen in use, each with the MAC that had it."""
    skipped: dict[Address, str] = {}
    for pool in pools:
        if not pool.group.get("takeUsedAddresses"):
            known = {**pool.used_addresses, **results.used}
            listed = [one for one in known if one in pool and one not in results.claimed]
            skipped |= {address: known[address] for address in listed[:MAX_USED_ADDRESSES]}
    return skipped
