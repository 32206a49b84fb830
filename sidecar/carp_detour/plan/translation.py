"""Decides which frontends we translate to living pods, which we leave to kube-proxy, and which connections the kernel should forget."""

__all__ = ["PROXY_LAG_S", "Plan", "Planner", "Target", "stale_flows"]

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from carp_common.detour_view import PROTOCOLS, Endpoint, Frontend, FrontendKey, Obstacle, View
from carp_detour.plan.verdicts import Verdicts

PROXY_LAG_S = 5.0
"""kube-proxy may choose a pod for this long after our view has dropped it. It writes its rules at most once a second, which takes time."""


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
    skipped: tuple[tuple[str, Obstacle], ...] = ()
    """Services for which kube-proxy may still choose an avoided pod."""
    retried: frozenset[Target] = frozenset()
    """Those of TCP that have had no answer are forgotten, so that the client's next attempt reaches another pod."""
    reset: frozenset[Target] = frozenset()
    """Flows of UDP are forgotten. A client of TCP is reset when it waits for an answer."""
    lost: frozenset[Target] = frozenset()
    """Their host has booted. All are forgotten, and another pod answers the client's next packet with a reset."""


class Planner:
    """Remembers the pods of avoided hosts, because Kubernetes may drop them before kube-proxy does, or before the death is certain."""

    def __init__(self) -> None:
        self._hosts: dict[Target, str] = {}
        self._affected_until: dict[FrontendKey, float] = {}

    def plan(self, view: View, verdicts: Verdicts, now: float) -> Plan:
        avoided = verdicts.avoided
        self._hosts = {target: host for target, host in self._hosts.items() if host in avoided}
        if not avoided:
            self._affected_until.clear()
            return Plan()
        self._remember(view, avoided, now)
        translated, skipped, with_other_pod = self._sort_frontends(view, avoided, now)
        # To end a connection is of no use unless the next one gets another pod.
        replaceable = {target: host for target, host in self._hosts.items() if target.frontend in with_other_pod}
        # The answer of a host that only stalls needs the entry. TCP repeats its attempt after a second, but a datagram would be lost.
        overdue = _on_hosts(replaceable, verdicts.silences.overdue)
        return Plan(
            translated=tuple(translated),
            skipped=tuple(sorted(skipped)),
            retried=frozenset(target for target in overdue if target.is_tcp),
            reset=_on_hosts(replaceable, verdicts.certain),
            lost=_on_hosts(replaceable, verdicts.booted),
        )

    def _sort_frontends(
        self, view: View, avoided: frozenset[str], now: float
    ) -> tuple[list[Frontend], set[tuple[str, Obstacle]], set[FrontendKey]]:
        """Those that we translate, the Services that we have to skip, and the frontends at which a new connection gets a living pod."""
        claims = Counter(frontend.key for frontend in view.frontends)
        with_targets = {target.frontend for target in self._hosts}
        translated = []
        skipped = set()
        with_other_pod = set()
        for frontend in view.frontends:
            # A frontend is affected while kube-proxy may choose an avoided pod. Afterwards it can still have connections to one.
            # The view omits the pods of a Service that is too large, so any of them may be affected.
            is_affected = now < self._affected_until.get(frontend.key, now) or frontend.obstacle is Obstacle.TOO_LARGE
            if not (is_affected or frontend.key in with_targets):
                continue
            living = _chosen(endpoint for endpoint in frontend.endpoints if endpoint.host not in avoided)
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

    def _remember(self, view: View, avoided: frozenset[str], now: float) -> None:
        remembered = {target.address for target in self._hosts}
        for frontend in view.frontends:
            has_avoided_pod = False
            for address, port, host, _ in frontend.endpoints:
                if host in avoided:
                    self._hosts[Target(frontend.key, address, port)] = host
                    has_avoided_pod = True
                elif address in remembered:  # a pod of another host has this address now
                    self._hosts.pop(Target(frontend.key, address, port), None)
            if has_avoided_pod and any(endpoint.host in avoided for endpoint in _chosen(frontend.endpoints)):
                self._affected_until[frontend.key] = now + PROXY_LAG_S


def _on_hosts(targets: Mapping[Target, str], hosts: frozenset[str]) -> frozenset[Target]:
    return frozenset(target for target, host in targets.items() if host in hosts)


def stale_flows(translated: Iterable[Frontend], view: View) -> frozenset[Target]:
    """The UDP flows that we may have led to a pod which Kubernetes has dropped since.

    kube-proxy forgets them too. But if it is faster than we are, our rules can choose that pod again, and a busy flow never expires.
    """
    offered = {frontend.key: frontend for frontend in translated if frontend.protocol == PROTOCOLS["UDP"]}
    stale: set[Target] = set()
    for frontend in view.frontends:
        if before := offered.get(frontend.key):
            listed = {(pod.address, pod.port) for pod in frontend.endpoints}
            stale.update(Target(frontend.key, address, port) for address, port, _, _ in before.endpoints if (address, port) not in listed)
    return frozenset(stale)


def _chosen(endpoints: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
    """Those that kube-proxy would use if there were no others."""
    candidates = list(endpoints)
    best = min([endpoint.rank for endpoint in candidates], default=None)
    return tuple(endpoint for endpoint in candidates if endpoint.rank == best)


def _obstacle(frontend: Frontend, living: tuple[Endpoint, ...], claims: int) -> Obstacle | None:
    if frontend.policy_local:
        return Obstacle.POLICY_LOCAL
    if frontend.has_affinity:
        return Obstacle.SESSION_AFFINITY  # only kube-proxy knows which client is bound to which pod
    if frontend.obstacle:
        return frontend.obstacle
    if claims > 1:
        return Obstacle.SHARED_PORT  # we cannot know which Service kube-proxy has preferred
    if not living:
        return Obstacle.NO_OTHER_POD
    return None
