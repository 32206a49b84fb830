"""Does the IO of egress: writes the nftables rules, sends the probes, and reports the results."""

import contextlib
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import partial
from ipaddress import ip_address
from pathlib import Path

from carp_common.documents.departure import DEPARTURE_FILE
from carp_common.documents.detour_view import Subnet, View, packed
from carp_common.documents.egress import EgressReason
from carp_common.family import Family
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_common.objects.detour_report import DetourReport
from carp_detour.departure import is_replaced
from carp_detour.egress import connections, guard_rules, rules
from carp_detour.egress.guards import Guards, traffic_of
from carp_detour.egress.network import Network
from carp_detour.egress.outdated import is_outdated, outdating_facts
from carp_detour.egress.plan import (
    REFUSED,
    Finding,
    Observations,
    Plan,
    Source,
    Translation,
    own_addresses,
    plan_families,
    report,
)
from carp_detour.egress.port_meter import PortMeter
from carp_detour.egress.probes import Answer, Way, missing_answers
from carp_detour.egress.proofs import Proofs
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.proxy import runs_cilium
from carp_detour.kernel.table import KernelTable
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.part import TICK_S
from carp_detour.worker import Worker

_CILIUM = (
    "Cilium's masquerading can bypass the rules of kubecarp, so its pods are refused or keep the "
    "node's address; use Cilium's own egress gateway"
)
_STRICT_RP_FILTER = Finding(
    EgressReason.NO_REPLIES,
    f"its strict rp_filter would drop the replies that the master passes on, {REFUSED}; "
    "set net.ipv4.conf.all.rp_filter to 2",
)


class EgressPart:
    """The ``Part`` of the detour that lets local pods connect from the address of their Service.

    It has its own thread, because reading conntrack can take long. While the agent's view has a
    problem, the rules stay as they are until their leases end. Removing them would break open
    connections, and the agent or kube-proxy may be back in a moment. A node without a supported
    proxy, and without such rules, refuses the connections of its pods.
    """

    def __init__(self, folder: Path, kernel: Kernel = LINUX) -> None:
        self._folder = folder
        self._kernel = kernel
        self._netfilter = kernel.connect()
        self._tables = {family: _Table(self._netfilter, family) for family in rules.TABLES}
        self._inputs: tuple[View, dict[Family, Plan], bool] = View(""), {}, True
        """The view, its plans, and whether the proxy of this node allows a translation."""
        self._peers = frozenset[str]()
        """The addresses of the other nodes whose detours answer."""
        self._own_addresses: list[str] = []
        self._problems: list[str] = []
        self._worker = Worker("egress", self._step)

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Recompute the egress plan and wake the thread, if the view has changed for egress."""
        living = (host for host in view.hosts if snapshot.status_of(host.name).is_responsive)
        self._peers = snapshot.probes.in_ring & {one for host in living for one in host.addresses}
        has_proxy = view.of_agent is None
        view = view.of_agent or view
        view = view._replace(frontends=()) if view.egress else View(view.node, problem=view.problem)
        if (view, has_proxy) == (self._inputs[0], self._inputs[2]):
            return
        self._inputs = view, plan_families(view), has_proxy
        self._worker.wake()

    def tick(self) -> None:
        """Do nothing. The egress thread renews the timeouts of its rules on its own timer."""

    @property
    def is_idle(self) -> bool:
        """True, because ``tick`` does nothing."""
        return True

    def status(self) -> DetourReport:
        """Return the egress fields of the detour's status.

        A new pod appears in them at once, which asks the operator for a block of source ports.
        """
        view, plans, has_proxy = self._inputs
        reports = []
        for entry in view.egress if has_proxy else ():
            family = Family.of(entry.address)
            if family in plans and (one := report(entry, plans[family], self._tables[family].seen)):
                reports.append(one)
        return DetourReport(
            egress=tuple(reports),
            own_addresses=tuple(self._own_addresses) if plans else (),
            problems=tuple(self._problems),
        )

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Stop the thread, and remove the rules unless another pod will replace this one.

        If the agent has not said which it is, all rules last as long as the translation does.
        """
        self._worker.stop()
        with contextlib.closing(self._netfilter):
            tables = [table for table in self._tables.values() if table.exists()]
            if tables and not is_replaced(self._folder):
                is_removed = (self._folder / DEPARTURE_FILE).exists()
                for table in tables:
                    if is_removed:
                        table.remove()
                    else:
                        table.shorten_guard()

    def _step(self) -> float | None:
        """Reconcile the IPv4 and IPv6 tables, and return the delay until the next step, or None."""
        view, plans, has_proxy = self._inputs
        if view.problem:
            return None
        problems = []
        waits_s = []
        peers = [packed(address) for address in self._peers]
        # A pod may stop waiting once it is translated, so its other family has to be guarded first.
        for family in sorted(
            self._tables, key=lambda one: one in plans and bool(plans[one].owners)
        ):
            table = self._tables[family]
            try:
                if family not in plans:
                    table.remove()
                elif has_proxy:
                    waits_s.append(table.reconcile(plans[family], view.subnets, peers))
                else:
                    table.only_guard(plans[family], view.subnets)
                    waits_s.append(TICK_S)
            except Exception as error:  # noqa: BLE001 - the next step tries again
                problems.append(f"egress does not work: {error}")
                table.refuse(plans[family].translations if family in plans else [], str(error))
                waits_s.append(TICK_S)
        with contextlib.suppress(OSError):  # The tables have reported the same error.
            addresses = (one for _, one in self._kernel.local_addresses())
            self._own_addresses = own_addresses(view, addresses)
        self._problems = problems
        return min(waits_s, default=None)


class _Table:
    """Reconciles the egress table of one address family in nftables. Its methods raise OSError."""

    def __init__(self, netfilter: Netfilter, family: Family) -> None:
        self.seen = Observations()
        """The results of the last step. Any thread may read this."""
        self._netfilter = netfilter
        self._family = family
        self._table = rules.TABLES[family]
        self._features = Features(netfilter, family)
        self._proofs: Proofs | None = None
        self._in_kernel = KernelTable(netfilter, self._table)
        self._guard_only = KernelTable(netfilter, self._table)
        self._guard_lease = guard_rules.lease(self._table)
        self._guards = Guards()
        # The pods and virtual IPs that conntrack entries may have, also from earlier rules.
        self._pods: set[bytes] = set()
        self._virtual_ips: set[bytes] = set()
        # The facts and the blocks with which the conntrack entries were last compared.
        self._facts: object = None
        self._sources: set[Source] = set()
        self._meter = PortMeter(netfilter)

    def exists(self) -> bool:
        return self._in_kernel.exists()

    def remove(self) -> None:
        if self.exists():
            self._inherit_pods()
            self._in_kernel.remove()
        connections.delete_flows(
            self._netfilter, self._pods, lambda flow: flow.address in self._virtual_ips
        )
        self._pods.clear()
        self._virtual_ips.clear()
        self._proofs = None
        self._guards = Guards()
        self._meter = PortMeter(self._netfilter)
        self.seen = Observations()

    def shorten_guard(self) -> None:
        lease = self._guard_lease._replace(lasts_s=rules.LEASES[self._family].lasts_s)
        self._netfilter.commit(lease.grant([self._family]))

    def refuse(self, translations: list[Translation], message: str) -> None:
        """Report egress as unsupported on this node for these Services, with ``message``."""
        finding = Finding(EgressReason.UNSUPPORTED, message)
        self.seen = self.seen._replace(findings={one.key: finding for one in translations})

    def only_guard(self, plan: Plan, subnets: tuple[Subnet, ...]) -> None:
        """Refuse the connections that need the address, after a wait in which a proxy may start."""
        network = Network(self._family, plan.own, subnets)
        guards = self._guards.step(plan, network, (), time.monotonic())
        holds = [traffic_of(hold, plan, network) for hold in plan.holds]
        self._write_only_guard(plan._replace(findings={}), guards, holds)

    def reconcile(self, plan: Plan, subnets: tuple[Subnet, ...], peers: list[bytes]) -> float:
        """Evaluate the answers to the last probes, update the rules, and send the next probes.

        Returns the delay until the next call.
        """
        network = Network(self._family, plan.own, subnets)
        self.seen = self.seen._replace(held=network.held)
        if runs_cilium():
            self.only_guard(plan, subnets)
            raise OSError(_CILIUM)
        ways = {one.key: network.way(one, peers) for one in plan.translations}
        probed = {
            source: (ports, ways[one.key])
            for one in plan.translations
            for source, ports in one.ports.items()
        }
        proofs = self._proofs = self._proofs or self._inherit_proofs(probed)
        answers = self._read_answers()
        missing = {
            source: missing_answers(way, answers[source.address, ports.first])
            for source, (ports, way) in probed.items()
        }
        refused = {one.address for one in plan.translations if network.refuses_replies(one.address)}
        answered = frozenset(
            source for source in probed if not (missing[source] or source.address in refused)
        )
        proofs.step(set(probed), answered, time.monotonic())
        misrouted = {one.key: network.misrouted(one, plan.hosts) for one in plan.translations}
        active = [
            rules.Active(one, network.devices(one.address), shares, not misrouted[one.key])
            for one in plan.translations
            if (shares := self._meter.shares(one, proofs.proven))
        ]
        decided = {one.translation.service for one in active} | {
            one.service for one in plan.translations if proofs.failed.issuperset(one.ports)
        }
        guards = self._guards.step(plan, network, decided, time.monotonic())
        holds = [traffic_of(hold, plan, network) for hold in plan.holds]
        self._write(plan, active, guards, holds, is_strict=network.is_strict)
        # Skip the slow scan of conntrack if a block was merely added. That makes no connection
        # outdated, and a busy node should use the block without delay.
        facts = outdating_facts(plan, proofs)
        if facts != self._facts or not self._sources <= probed.keys():
            self._delete_outdated(plan, network, proofs)
        self._facts = facts
        self._sources = set(probed)
        findings = {
            one.key: finding
            for one in plan.translations
            if (finding := _finding(one, ways[one.key], proofs, missing))
        }
        findings |= {
            one.key: _other_interface(one, misrouted[one.key], network, plan)
            for one in plan.translations
            if misrouted[one.key]
        }
        findings |= {
            one.key: _STRICT_RP_FILTER for one in plan.translations if one.address in refused
        }
        self.seen = self.seen._replace(findings=findings)
        self.seen = self.seen._replace(ports=self._meter.reports(plan.translations, proofs.proven))
        # The probes come last, because their answers would expire while conntrack is being read.
        for (address, _), (ports, way) in probed.items():
            network.send_probes(
                address, ports.first, way, answers[address, ports.first], ports.last
            )
        return proofs.interval_s

    def _inherit_proofs(self, sources: Iterable[Source]) -> Proofs:
        self._inherit_pods()
        proven = read_elements(self._netfilter, self._table, rules.PROVEN)
        return Proofs(source for source in sources if source.address in proven)

    def _read_answers(self) -> defaultdict[tuple[bytes, int], set[Answer]]:
        """Return the probes that have returned lately, by address and port."""
        answers = defaultdict[tuple[bytes, int], set[Answer]](set)
        for answer in Answer:
            for key in read_elements(self._netfilter, self._table, answer.value):
                port_at = self._family.address_bytes
                port = int.from_bytes(key[port_at : port_at + 2])
                answers[key[:port_at], port].add(answer)
        return answers

    def _write(
        self,
        plan: Plan,
        active: list[rules.Active],
        guards: tuple[guard_rules.Guarded, ...],
        holds: list[guard_rules.Traffic],
        *,
        is_strict: bool,
    ) -> None:
        """Write the table if it differs from the plan, and otherwise renew its leases."""
        rules_only = plan._replace(findings={})
        try:
            local = rules.Local(active, self._features.copier(), is_strict, guards, holds)
            if self._in_kernel.has((rules_only, local)):
                for lease in (rules.LEASES[self._family], self._guard_lease):
                    lease.renew(self._netfilter, [self._family])
                return
            if not self._in_kernel.is_intact():
                self._facts = None  # Without our rules, pods may have connected from the node.
            self._in_kernel.write((rules_only, local), rules.build(self._family, plan, local))
        except OSError as error:
            needed = Feature.DUP, Feature.FIB, Feature.REJECT
            message = self._features.explain(error, *needed)
            # The kernel may lack the option to refuse packets.
            dropping = tuple(guard._replace(is_dropped=True) for guard in guards)
            with contextlib.suppress(OSError):
                if self._write_only_guard(rules_only, dropping, holds):
                    message += "; until then, it drops the connections of its pods"
            raise OSError(message) from error

    def _write_only_guard(
        self, plan: Plan, guards: tuple[guard_rules.Guarded, ...], holds: list[guard_rules.Traffic]
    ) -> bool:
        """Write the guard alone unless an earlier translation still works. Returns whether so."""
        if read_elements(self._netfilter, self._table, rules.LEASES[self._family].name):
            return False
        content = plan, guards, holds
        if self._guard_only.has(content):
            self._guard_lease.renew(self._netfilter, [self._family])
        else:
            self._guard_only.write(content, rules.build_guard(self._family, *content))
        return True

    def _inherit_pods(self) -> None:
        """Remember the pods and virtual IPs in the existing table, to clean up their connections.

        A pod may have lost its egress address between the previous process and this one.
        """
        self._pods.update(read_elements(self._netfilter, self._table, rules.PODS))
        self._virtual_ips.update(read_elements(self._netfilter, self._table, rules.PROVEN))

    def _delete_outdated(self, plan: Plan, network: Network, proofs: Proofs) -> None:
        """Delete the conntrack entries that contradict the rules that were just written."""
        pods = {pod for one in plan.translations for pod in one.pods}
        virtual_ips = {one.address for one in plan.translations}
        self._pods |= pods
        self._virtual_ips |= virtual_ips
        leaves = partial(network.leaves, nodes=plan.hosts)
        connections.delete_flows(
            self._netfilter,
            self._pods,
            lambda flow: is_outdated(flow, plan, proofs, self._virtual_ips, leaves),
        )
        self._pods = pods
        self._virtual_ips = virtual_ips


def _other_interface(
    translation: Translation, destination: str, network: Network, plan: Plan
) -> Finding:
    is_refused = network.exits([destination], min(translation.pods), plan.hosts)
    effect = "so it refuses those connections" if is_refused else "but to another node"
    message = (
        f"its route to {destination} does not lead out through the network of "
        f"{ip_address(translation.address)}, {effect}; "
        "change the route, the address or the destinations"
    )
    return Finding(EgressReason.OTHER_INTERFACE, message)


def _finding(
    translation: Translation,
    way: Way,
    proofs: Proofs,
    missing: Mapping[Source, list[Answer]],
) -> Finding | None:
    """Return whether egress works for a Service on this node, and if not, why.

    The result is None while the first probes are under way.
    """
    address = ip_address(translation.address)
    if translation.usable(proofs.proven):
        return Finding(EgressReason.TRANSLATED)
    if not proofs.failed.issuperset(translation.ports):
        return None
    if not way.witnesses:
        message = (
            f"its router {ip_address(way.router)} does not answer pings from {address}, "
            f"{REFUSED}; let the router accept that source from the node, or "
            "give the node an address and a route in that network"
        )
        return Finding(EgressReason.NO_REPLIES, message)
    protocols = ", ".join(answer.name for answer in missing[min(translation.ports)])
    message = (
        f"its probes from {address} ({protocols}) do not come back, {REFUSED}; "
        "check that it is on one link with the master and the other nodes, and that no "
        "switch, firewall or strict rp_filter drops foreign source addresses"
    )
    return Finding(EgressReason.NO_REPLIES, message)
