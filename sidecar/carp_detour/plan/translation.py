"""Decides which frontends we translate to living pods, which we leave to kube-proxy, and which
connections the kernel should forget.
"""

__all__ = ["PROXY_LAG_S", "Plan", "Planner", "Target", "stale_flows"]

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from carp_common.detour_view import (
    API_SERVICE,
    PROTOCOLS,
    Endpoint,
    Frontend,
    FrontendKey,
    SkipReason,
    View,
    address_length,
    packed,
)
from carp_detour.plan.claims import bit_of, unambiguous_bits
from carp_detour.plan.snapshot import Verdicts

PROXY_LAG_S = 60.0
"""kube-proxy may choose a pod for this long after our view has dropped it, or after we last saw the
pod in its rules.

If the dead node ran an API server, the watch of kube-proxy can hang for 45 s.
"""


class Target(NamedTuple):
    """The connections through one frontend to one pod."""

    frontend: FrontendKey
    address: bytes
    port: int

    @property
    def is_tcp(self) -> bool:
        return self.frontend[1] == PROTOCOLS["TCP"]


class Plan(NamedTuple):
    translated: tuple[Frontend, ...] = ()
    """Each has only the endpoints that get new connections."""
    skipped: tuple[tuple[str, SkipReason], ...] = ()
    """Services for which kube-proxy may still choose an avoided pod."""
    retried: frozenset[Target] = frozenset()
    """Those of TCP that have had no answer are forgotten, so that the client's next attempt reaches
    another pod.
    """
    reset: frozenset[Target] = frozenset()
    """Flows of UDP are forgotten. A client of TCP is reset when it waits for an answer."""
    lost: frozenset[Target] = frozenset()
    """Their host has booted.

    All are forgotten, and another pod answers the client's next packet with a reset.
    """
    watches: frozenset[Target] = frozenset()
    """Those of ``reset`` whose clients count as waiting although they are silent.

    A watch of the Kubernetes API only listens.
    """
    dropped: frozenset[bytes] = frozenset()
    """Pods that Kubernetes no longer lists, and that we translate around only because kube-proxy
    may not know that yet.
    """


class Planner:
    """Remembers the pods of avoided hosts, because Kubernetes may drop them before kube-proxy does,
    or before the death is certain.
    """

    def __init__(self) -> None:
        self._hosts: dict[Target, str] = {}
        self._affected_until: dict[FrontendKey, float] = {}

    def plan(
        self, view: View, verdicts: Verdicts, now: float, held: frozenset[bytes] = frozenset()
    ) -> Plan:
        """``held``: the addresses that this node has."""
        # If most nodes are gone, Kubernetes has no quorum and will never drop their pods.
        avoided = verdicts.avoided | verdicts.out_of_reach
        self._hosts = {target: host for target, host in self._hosts.items() if host in avoided}
        if not avoided:
            self._affected_until.clear()
            return Plan()
        listed = self._remember(view, avoided, now)
        translated, skipped, with_other_pod = self._sort_frontends(view, avoided, now)
        # To end a connection is of no use unless the next one gets another pod.
        replaceable = {
            target: host
            for target, host in self._hosts.items()
            if target.frontend in with_other_pod
        }
        # The answer of a host that only stalls needs the entry. TCP repeats its attempt after a
        # second, but a datagram would be lost.
        overdue = _on_hosts(replaceable, verdicts.silences.overdue)
        reset = _on_hosts(replaceable, verdicts.certain | verdicts.given_up)
        if overdue and view.spread:
            replaced = _replaced_masters(view, verdicts, held)
            reset |= {
                target
                for target in overdue
                if (replaceable[target], target.frontend[0]) in replaced
            }
        of_api = {frontend.key for frontend in view.frontends if frontend.service == API_SERVICE}
        keys = {frontend.key for frontend in translated}
        return Plan(
            translated=tuple(translated),
            skipped=tuple(sorted(skipped)),
            retried=frozenset(target for target in overdue if target.is_tcp),
            reset=reset,
            lost=_on_hosts(replaceable, verdicts.booted),
            watches=frozenset(target for target in reset if target.frontend in of_api),
            dropped=frozenset(
                target.address for target in self._hosts.keys() - listed if target.frontend in keys
            ),
        )

    def proxy_still_uses(self, pods: frozenset[bytes], now: float) -> None:
        """The rules of kube-proxy have these pods, so their frontends stay translated."""
        for target in self._hosts:
            if target.address in pods and target.frontend in self._affected_until:
                self._affected_until[target.frontend] = now + PROXY_LAG_S

    def _sort_frontends(
        self, view: View, avoided: frozenset[str], now: float
    ) -> tuple[list[Frontend], set[tuple[str, SkipReason]], set[FrontendKey]]:
        """Those that we translate, the Services that we have to skip, and the frontends at which a
        new connection gets a living pod.
        """
        claims = Counter(frontend.key for frontend in view.frontends)
        with_targets = {target.frontend for target in self._hosts}
        translated = []
        skipped = set()
        with_other_pod = set()
        for frontend in view.frontends:
            # A frontend is affected while kube-proxy may choose an avoided pod. Afterwards it can
            # still have connections to one. The view omits the pods of a Service that is too large,
            # so any of them may be affected.
            is_affected = (
                now < self._affected_until.get(frontend.key, now)
                or frontend.obstacle is SkipReason.TOO_LARGE
            )
            if not (is_affected or frontend.key in with_targets):
                continue
            living = _chosen(
                endpoint for endpoint in frontend.endpoints if endpoint.host not in avoided
            )
            obstacle = _obstacle(frontend, living, claims[frontend.key])
            if not obstacle:
                with_other_pod.add(frontend.key)
            if not is_affected:
                continue
            if obstacle:
                skipped.add((frontend.service, obstacle))
            else:
                translated.append(frontend._replace(endpoints=living))
        return translated, skipped, with_other_pod

    def _remember(self, view: View, avoided: frozenset[str], now: float) -> set[Target]:
        """Notes the pods of avoided hosts that the view lists, and returns them."""
        listed = set()
        remembered = {target.address for target in self._hosts}
        for frontend in view.frontends:
            has_avoided_pod = False
            for address, port, host, _ in frontend.endpoints:
                if host in avoided:
                    target = Target(frontend.key, address, port)
                    self._hosts[target] = host
                    listed.add(target)
                    has_avoided_pod = True
                elif address in remembered:  # a pod of another host has this address now
                    self._hosts.pop(Target(frontend.key, address, port), None)
            if has_avoided_pod and any(
                endpoint.host in avoided for endpoint in _chosen(frontend.endpoints)
            ):
                self._affected_until[frontend.key] = now + PROXY_LAG_S
        return listed


def _on_hosts(targets: Mapping[Target, str], hosts: frozenset[str]) -> frozenset[Target]:
    return frozenset(target for target, host in targets.items() if host in hosts)


def _replaced_masters(
    view: View, verdicts: Verdicts, held: frozenset[bytes]
) -> set[tuple[str, bytes]]:
    """Returns each overdue host with each spread address of which it was master, and which another
    node has taken over.

    Without spread, the takeover would have reset all connections of the address. So those that
    reach a pod of the former master through another node need not wait for ``resetAfter``. The
    takeover is the proof, because a master may only have begun to ignore pings.
    """
    replaced = set[tuple[str, bytes]]()
    answering = verdicts.alive - verdicts.silences.missing
    if not answering:  # A node that is cut off takes over too, while the real master lives.
        return replaced
    claims = verdicts.answers.claims
    for size in view.sizes():
        unambiguous = unambiguous_bits(
            packed(address) for address in view.addresses if address_length(address) == size
        )
        nodes = view.node_addresses(size)
        masters = {
            name: claims[address].master & unambiguous
            for name, address in nodes.items()
            if address in claims
        }
        taken = 0
        for name in answering.intersection(masters):
            taken |= masters[name]
        spread = (
            packed(address)
            for one in view.spread
            for address in one.addresses
            if address_length(address) == size
        )
        moved = [address for address in spread if address in held or taken & bit_of(address)]
        for name in verdicts.silences.overdue.intersection(masters):
            replaced.update((name, address) for address in moved if masters[name] & bit_of(address))
    return replaced


def stale_flows(translated: Iterable[Frontend], view: View) -> frozenset[Target]:
    """The UDP flows that we may have led to a pod which Kubernetes has dropped since.

    kube-proxy forgets them too. But if it is faster than we are, our rules can choose that pod
    again, and a busy flow never expires.
    """
    offered = {
        frontend.key: frontend for frontend in translated if frontend.protocol == PROTOCOLS["UDP"]
    }
    stale: set[Target] = set()
    for frontend in view.frontends:
        if before := offered.get(frontend.key):
            listed = {(pod.address, pod.port) for pod in frontend.endpoints}
            stale.update(
                Target(frontend.key, address, port)
                for address, port, _, _ in before.endpoints
                if (address, port) not in listed
            )
    return frozenset(stale)


def _chosen(endpoints: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
    """Those that kube-proxy would use if there were no others."""
    candidates = list(endpoints)
    best = min([endpoint.rank for endpoint in candidates], default=None)
    return tuple(endpoint for endpoint in candidates if endpoint.rank == best)


def _obstacle(frontend: Frontend, living: tuple[Endpoint, ...], claims: int) -> SkipReason | None:
    if frontend.policy_local:
        return SkipReason.POLICY_LOCAL
    if frontend.has_affinity:
        # Only kube-proxy knows which client is bound to which pod.
        return SkipReason.SESSION_AFFINITY
    if frontend.obstacle:
        return frontend.obstacle
    if claims > 1:
        return SkipReason.SHARED_PORT  # we cannot know which Service kube-proxy has preferred
    if not living:
        return SkipReason.NO_OTHER_POD
    return None
