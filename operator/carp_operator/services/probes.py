"""Evaluates the probes with which the nodes test an address before they first claim it.

A Service learns its address only when the master has found it free. Otherwise kube-proxy would
intercept the cluster's own traffic for another machine, and DNS would publish the wrong address.

If a machine answers, the pool lists the address in its status and skips it from then on. A single
test would not do, because the machine may be rebooting at the next one. A Service that asks for the
address waits for it instead.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from carp_common.objects.pool import MAX_USED_ADDRESSES
from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.groups.world import World
from carp_operator.services.pools import Address
from carp_operator.services.requests import AddressProblem

_RESULT_TIMEOUT_S = 5.0
"""How long a Service waits for the result. The probes take 0.3 s, but the agents may be down."""


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """What the nodes report about the addresses of the generated groups."""

    claimed: Collection[Address]
    """The addresses that a master has."""
    used: Mapping[Address, str]
    """The addresses that another machine has, each with its MAC."""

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


def read_results(world: World, groups: Mapping[str, CarpGroup]) -> ProbeResults:
    """Collect the results from the reports of the nodes that are alive."""
    claimed: set[str] = set()
    used: dict[str, str] = {}
    for name, node in sorted(world.carp_nodes.items()):
        if not (node.sidecar_running and name in world.nodes and world.nodes[name].ready):
            continue
        for report in node.groups.values():
            if not (report.unclaimed or report.state == "Master") or report.name not in groups:
                continue
            used |= {address: mac for address, mac in report.unclaimed.items() if mac}
            entry = node.spec_groups.get(report.name)
            if report.state == "Master" and entry and entry["version"] == report.version:
                claimed.update(one for one in entry["addresses"] if one not in report.unclaimed)
    return ProbeResults(
        set(read_addresses(claimed)),
        {
            address: mac
            for text, mac in used.items()
            for address in read_addresses([text])
            if text not in claimed
        },
    )


def skipped_addresses(pools: Iterable[CarpPool], results: ProbeResults) -> dict[Address, str]:
    """Return the addresses that the pools no longer choose, each with the MAC that had it."""
    skipped: dict[Address, str] = {}
    for pool in pools:
        if not pool.group.get("takeUsedAddresses"):
            known = {**pool.used_addresses, **results.used}
            listed = [address for address in known if address in pool][:MAX_USED_ADDRESSES]
            skipped |= {address: known[address] for address in listed}
    return skipped


class ProbeWait:
    """Remembers since when each new address has been waiting for the result of its probes."""

    def __init__(self) -> None:
        self._deadlines: dict[Address, float] = {}

    def pending(self, new: Iterable[Address], results: ProbeResults, now: float) -> set[Address]:
        """Return those of the ``new`` addresses that their Services should not learn yet."""
        self._deadlines = {
            address: self._deadlines.get(address, now + _RESULT_TIMEOUT_S)
            for address in new
            if address not in results.claimed
        }
        return {address for address, deadline in self._deadlines.items() if now < deadline}

    def again_in_s(self, now: float) -> float | None:
        """Return the seconds until the next wait ends, or None if no address waits."""
        return min((end - now for end in self._deadlines.values() if end > now), default=None)
