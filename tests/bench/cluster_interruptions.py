"""Measures what interruptions and the death of a node cost the clients of many kinds of Services at once."""

import random
import time
from datetime import UTC, datetime
from functools import partial
from itertools import product
from typing import NamedTuple

from bench.cluster_table import Row, Shape, Table
from bench.interruptions import FAULTS, LEGEND, by_variant
from carp_operator.api.names import HANDOVER_ANNOTATION, HANDOVER_TO_ANNOTATION
from lab.clusters import one_pod, spread, survival
from lab.clusters.real_cluster import READY_S, VIP
from lab.hosts.namespace import wait_until
from lab.hosts.short_faults import die, pause
from lab.kube.groups import GROUP
from lab.kube.services import SERVICE, addresses_of, assigned, carp_pool
from lab.traffic import losses
from lab.traffic.mixed_clients import LOW_RATES, MixedClients
from lab.traffic.web_server import ask, web_service

VICTIM = "node-2"
_OTHER = "node-1"
_POLICIES = ("Cluster", "Local")
_METALLB_COPIES = 4
"""MetalLB chooses the node by a hash of the address, so it needs several Services to have some on the victim."""


class _Pool(NamedTuple):
    title: str
    master: str
    group: dict


_POOLS = {
    "virtual": _Pool("virtual MAC", VICTIM, {"macAddress": "Virtual"}),
    "interface": _Pool("MAC of the interface", VICTIM, {"macAddress": "Interface"}),
    "elsewhere": _Pool("virtual MAC", _OTHER, {"macAddress": "Virtual"}),
    "at-once": _Pool("resetAfter 0s", VICTIM, {"resetAfter": "0s"}),
}


class _Variant(NamedTuple):
    """A Service."""

    pool: str
    policy: str
    version: int
    is_spread: bool = False
    has_one_pod: bool = False
    copy: int = 0

    @property
    def name(self):
        traits = "-spread" * self.is_spread + "-single" * self.has_one_pod
        return f"{self.pool}-{self.policy.lower()}-v{self.version}{traits}-{self.copy}"

    @property
    def title(self):
        pool = f", {_POOLS[self.pool].title}" if self.pool in _POOLS else ""
        return f"{self.policy}{', spread' * self.is_spread}{pool}"

    def service(self):
        annotations = {"kubecarp.io/pool" if self.pool in _POOLS else "metallb.io/address-pool": self.pool}
        if self.is_spread:
            annotations["kubecarp.io/spread"] = "TCP"
        spec = {"externalTrafficPolicy": self.policy, "ipFamilies": [f"IPv{self.version}"]}
        if self.has_one_pod:
            spec["selector"] = one_pod.SPEC["selector"]
        return web_service(self.name, annotations=annotations, **spec)


_OURS = [
    _Variant("virtual", "Cluster", 4),
    _Variant("virtual", "Cluster", 6, is_spread=True),
    _Variant("virtual", "Local", 6),
    _Variant("virtual", "Local", 4, is_spread=True),
    _Variant("interface", "Cluster", 6),
    _Variant("interface", "Cluster", 4, is_spread=True),
    _Variant("interface", "Local", 4),
    _Variant("interface", "Local", 6, is_spread=True),
    _Variant("elsewhere", "Cluster", 4),
    _Variant("elsewhere", "Cluster", 6, is_spread=True),
    _Variant("elsewhere", "Local", 4, is_spread=True),
    _Variant("at-once", "Local", 4),
    _Variant("virtual", "Local", 4, has_one_pod=True),
    _Variant("interface", "Cluster", 6, has_one_pod=True),
    _Variant("elsewhere", "Cluster", 4, has_one_pod=True),
]
"""Each address gets its own group, and twice as many would overload a small machine. So the first eight have all
combinations of any three of their four settings, instead of all four."""
_THEIRS = [
    *(_Variant("variants", *fields, copy=copy) for *fields, copy in product(_POLICIES, (4, 6), range(_METALLB_COPIES))),
    *(_Variant("variants", *fields, has_one_pod=True) for fields in product(_POLICIES, (4, 6))),
]


def _is_ours(contender):
    return contender.name == "kubecarp"


def _variants(cluster, contender):
    """Return the variant of each address."""
    known = {one.name: one for one in (_OURS if _is_ours(contender) else _THEIRS)}
    services = [body for body in cluster.api.list(SERVICE, "default") if body["metadata"]["name"] in known]
    return {address: known[body["metadata"]["name"]] for body in services for address in addresses_of(body)}


def _masters(cluster, contender):
    """Return the master of each address. MetalLB puts it on no interface, but the client has the node's MAC."""
    nodes = cluster.nodes.values()
    if _is_ours(contender):
        return {address: node.name for node in nodes for address in node.host.held_addresses()}
    names = {node.host.port().mac: node.name for node in nodes}
    return {entry["dst"]: names.get(entry.get("lladdr")) for entry in cluster.client.namespace.ip_json("neigh")}


def _measure(cluster, contender, _master, *, suffer, is_wanted):
    names = {address: one.title for address, one in _variants(cluster, contender).items() if is_wanted(one)}
    wait_until(lambda: all(ask(cluster, address) for address in names), READY_S, "every address answers", 0.3)
    with MixedClients(cluster.client.namespace, list(names), LOW_RATES) as clients:
        masters = _masters(cluster, contender)
        time.sleep(1 + random.random())  # The fault begins at any moment between two adverts.
        return {"variants": by_variant(suffer(cluster, clients), names, masters, VICTIM)}


def _interruption(fault, cluster, clients):
    return losses.interrupt(clients, partial(fault, cluster.lab, cluster[VICTIM].host))


def _death(cluster, clients, began=None):
    victim = cluster[VICTIM]
    return losses.outlive(clients, victim.host, die(cluster.lab, victim.host), victim.power_off, began)


def _death_without_api(cluster, clients):
    began = time.monotonic()
    cluster.plane.stop_api()
    time.sleep(1 + random.random())
    return _death(cluster, clients, began)


def _death_after_drain(cluster, clients):
    began = time.monotonic()
    options = ["--ignore-daemonsets", "--delete-emptydir-data", f"--pod-selector=app!={one_pod.NAME}"]
    cluster.plane.run("kubectl", "drain", VICTIM, *options, timeout_s=READY_S)
    time.sleep(3 + random.random())
    return _death(cluster, clients, began)


def _addresses_of_pool(number):
    first = 140 + 14 * number
    return [f"10.77.0.{first}-10.77.0.{first + 13}", f"fd77::{number + 1}:0/124"]


def _prepare(cluster, contender):
    contender.prepare(cluster)
    one_pod.roll_out(cluster, VICTIM)
    if _is_ours(contender):
        for number, (name, pool) in enumerate(_POOLS.items()):
            cluster.apply(carp_pool(name, *_addresses_of_pool(number), group=pool.group))
    else:
        cluster.apply(contender.resource("IPAddressPool", "variants", addresses=_addresses_of_pool(0)))
    cluster.apply(contender.service())
    variants = _OURS if _is_ours(contender) else _THEIRS
    cluster.apply(*(variant.service() for variant in variants))
    for variant in variants:
        assigned(cluster.api, variant.name)


def _place_masters(cluster, contender):
    """Hand all groups over at once, until each has the master of its pool."""
    wanted = {address: _POOLS[one.pool].master for address, one in _variants(cluster, contender).items()}

    def are_placed():
        masters = _masters(cluster, contender)
        misplaced = {address for address, node in wanted.items() if masters.get(address) != node}
        for group in cluster.api.list(GROUP) if misplaced else ():
            if addresses := misplaced.intersection(group["spec"]["addresses"]):
                now = datetime.now(UTC).isoformat(timespec="milliseconds")
                request = {HANDOVER_ANNOTATION: now, HANDOVER_TO_ANNOTATION: wanted[addresses.pop()]}
                cluster.api.annotate(GROUP, group["metadata"]["name"], request)
        return not misplaced

    wait_until(are_placed, READY_S, "each group has the intended master", 2.0)


def _settle(cluster, contender, _row):
    contender.wait_pods(cluster)
    survival.wait_node_ports(cluster, "web")
    contender.settle(cluster)
    if _is_ours(contender):
        _place_masters(cluster, contender)
        survival.wait_detours(cluster, VIP)
    for address, variant in _variants(cluster, contender).items():
        if variant.is_spread:
            spread.wait_serving(cluster, address, len(cluster.nodes))


def _row(suffer, is_wanted):
    return Row(partial(_measure, suffer=suffer, is_wanted=is_wanted), shape=Shape(dual_stack=True))


def _is_ordinary(variant):
    return not variant.has_one_pod and variant.pool != "at-once"


# Deaths come first, because the detour is slower to avoid a node that has often been silent for a moment.
_ROWS = {
    "death": _row(_death, lambda variant: not variant.has_one_pod),
    "death without API": _row(_death_without_api, _is_ordinary),
    "death after drain": _row(_death_after_drain, _is_ordinary),
    "only pod pauses 20 s": _row(partial(_interruption, partial(pause, length_s=20)), lambda one: one.has_one_pod),
    **{name: _row(partial(_interruption, fault), _is_ordinary) for name, fault in FAULTS.items()},
}
_LEGEND = f"{LEGEND}Every node has a pod, except in the row of the only pod. MetalLB cannot spread in layer 2 mode.\n"
_PEER_ROWS = dict.fromkeys(("MetalLB", "MetalLB-fast"), _ROWS)
INTERRUPTIONS = Table("interruptions", "Interruptions", _LEGEND, _ROWS, _PEER_ROWS, _prepare, _settle)
