"""Decides which Service ports the detour translates to living pods in place of kube-proxy.

A *frontend* is one port at one address of a Service. While a host is avoided because it does not
answer pings, kube-proxy may still choose the pods on that host. The *detour*, this program, then
does the destination NAT for the affected frontends itself. This module plans that, and also decides
which existing connections are retried or reset. ``translator.py`` and ``resetter.py`` carry out the
plan.

The *view* is the detour's list of the cluster's nodes, Services and pods. The parameter
``verdicts`` is the snapshot of which hosts answer pings. A silent host is *overdue* after more than
a brief pause, and dead after the setting ``resetAfter``. Hosts are *out of reach* if most of them
are silent at once.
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
from carp_detour.plan.snapshot import HostSnapshot, HostState, Silence

PROXY_LAG_S = 60.0
"""How long kube-proxy may still choose a pod after our view has dropped it, or after we last saw
the pod in its rules.

If the dead node ran an API server, the watch of kube-proxy can hang for 45 s.
"""


class Target(NamedTuple):
    """Identifies the connections through one frontend to one pod."""

    frontend: FrontendKey
    address: bytes
    port: int

    @property
    def is_tcp(self) -> bool:
        """Whether the frontend is a TCP port."""
        return self.frontend[1] == PROTOCOLS["TCP"]


class Plan(NamedTuple):
    """What to translate, and what to do with the existing connections to avoided pods."""

    translated: tuple[Frontend, ...] = ()
    """The frontends to translate, each with only the endpoints that get new connections."""
    skipped: tuple[tuple[str, SkipReason], ...] = ()
    """The Services that are left to kube-proxy although they have avoided pods, and why."""
    retried: frozenset[Target] = frozenset()
    """TCP targets whose unanswered connection attempts are deleted from conntrack, so that the
    client's next SYN reaches another pod.
    """
    reset: frozenset[Target] = frozenset()
    """Targets on dead hosts. Their UDP flows are deleted, and TCP clients that wait are reset."""
    lost: frozenset[Target] = frozenset()
    """Targets whose host has rebooted.

    All their connections are deleted from conntrack, so that another pod answers the client's next
    packet with a reset.
    """
    watches: frozenset[Target] = frozenset()
    """The targets in ``reset`` that are API servers.

    Their clients are reset even if they seem idle, because a watch of the Kubernetes API only
    listens.
    """
    dropped: frozenset[bytes] = frozenset()
    """The pods that Kubernetes no longer lists, and that are avoided only because kube-proxy may
    not know that yet.
    """


class Planner:
    """Computes the ``Plan``, and remembers the pods of avoided hosts from one plan to the next.

    Kubernetes may drop those pods from the view before kube-proxy drops them, or before their host
    is declared dead.
    """

    def __init__(self) -> None:
        self._target_hosts: dict[Target, str] = {}
        self._affected_until: dict[FrontendKey, float] = {}

    def plan(
        self, view: View, verdicts: HostSnapshot, now: float, held: frozenset[bytes] = frozenset()
    ) -> Plan:
        """Return the current plan. ``held`` are the IP addresses that this node has."""
        # Hosts that are out of reach are avoided too. If most nodes are really gone, Kubernetes has
        # no quorum and will never drop their pods.
        avoided = verdicts.hosts_where(
            lambda host: host.is_avoided or host.state is HostState.OUT_OF_REACH
        )
        self._target_hosts = {
            target: host for target, host in self._target_hosts.items() if host in avoided
        }
        if not avoided:
            self._affected_until.clear()
            return Plan()
        listed = self._record_avoided_pods(view, avoided, now)
        translated, skipped, with_other_pod = self._classify_frontends(view, avoided, now)
        # Ending a connection is useless unless the client's next one reaches another pod.
        replaceable = {
            target: host
            for target, host in self._target_hosts.items()
            if target.frontend in with_other_pod
        }
        # Nothing is deleted during a short stall, because the host's late reply needs the conntrack
        # entry. After that, only TCP is retried: it repeats its SYN, whereas a datagram would be
        # lost.
        overdue = _on_hosts(replaceable, verdicts.silent_at_least(Silence.OVERDUE))
        dead_hosts = verdicts.hosts_where(
            lambda host: host.state is HostState.DEAD or host.is_given_up
        )
        reset = _on_hosts(replaceable, dead_hosts)
        if overdue and view.spread:
            replaced = _replaced_masters(view, verdicts, held)
            reset |= {
                target
                for target in overdue
                if (replaceable[target], target.frontend[0]) in replaced
            }
        api_frontends = {
            frontend.key for frontend in view.frontends if frontend.service == API_SERVICE
        }
        keys = {frontend.key for frontend in translated}
        return Plan(
            translated=tuple(translated),
            skipped=tuple(sorted(skipped)),
            retried=frozenset(target for target in overdue if target.is_tcp),
            reset=reset,
            lost=_on_hosts(replaceable, verdicts.hosts_where(lambda host: host.has_rebooted)),
            watches=frozenset(target for target in reset if target.frontend in api_frontends),
            dropped=frozenset(
                target.address
                for target in self._target_hosts.keys() - listed
                if target.frontend in keys
            ),
        )

    def proxy_still_uses(self, pods: frozenset[bytes], now: float) -> None:
        """Keep translating the frontends of these pods, which kube-proxy still uses."""
        for target in self._target_hosts:
            if target.address in pods and target.frontend in self._affected_until:
                self._affected_until[target.frontend] = now + PROXY_LAG_S

    def _classify_frontends(
        self, view: View, avoided: frozenset[str], now: float
    ) -> tuple[list[Frontend], set[tuple[str, SkipReason]], set[FrontendKey]]:
        """Return the translated frontends, skipped Services and frontends with a living pod."""
        uses = Counter(frontend.key for frontend in view.frontends)
        with_targets = {target.frontend for target in self._target_hosts}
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
            living = _preferred_endpoints(
                endpoint for endpoint in frontend.endpoints if endpoint.host not in avoided
            )
            reason = _skip_reason(frontend, living, uses[frontend.key])
            if not reason:
                with_other_pod.add(frontend.key)
            if not is_affected:
                continue
            if reason:
                skipped.add((frontend.service, reason))
            else:
                translated.append(frontend._replace(endpoints=living))
        return translated, skipped, with_other_pod

    def _record_avoided_pods(self, view: View, avoided: frozenset[str], now: float) -> set[Target]:
        """Remember the pods of avoided hosts that the view lists, and return them."""
        listed = set()
        remembered = {target.address for target in self._target_hosts}
        for frontend in view.frontends:
            has_avoided_pod = False
            for address, port, host, _ in frontend.endpoints:
                if host in avoided:
                    target = Target(frontend.key, address, port)
                    self._target_hosts[target] = host
                    listed.add(target)
                    has_avoided_pod = True
                elif address in remembered:  # A pod of another host has this address now.
                    self._target_hosts.pop(Target(frontend.key, address, port), None)
            if has_avoided_pod and any(
                endpoint.host in avoided for endpoint in _preferred_endpoints(frontend.endpoints)
            ):
                self._affected_until[frontend.key] = now + PROXY_LAG_S
        return listed


def _on_hosts(targets: Mapping[Target, str], hosts: frozenset[str]) -> frozenset[Target]:
    return frozenset(target for target, host in targets.items() if host in hosts)


def _replaced_masters(
    view: View, snapshot: HostSnapshot, held: frozenset[bytes]
) -> set[tuple[str, bytes]]:
    """Return each overdue host with each spread address that was taken over from it.

    A spread address is served by several nodes. An address that is not spread loses all its
    connections when its master (the node that has it) dies. So the connections of a spread address
    that reach a pod on the former master through another node may be reset at once too, without
    waiting for ``resetAfter``. The takeover is required as proof of death, because a silent master
    may merely be ignoring pings.
    """
    replaced = set[tuple[str, bytes]]()
    answering = snapshot.hosts_where(
        lambda host: host.is_responsive and host.silence < Silence.MISSING
    )
    # This node may be cut off. It then takes over although the real master is alive.
    if not answering:
        return replaced
    claims = snapshot.probes.claims
    for length in view.sizes():
        unambiguous = unambiguous_bits(
            packed(address) for address in view.addresses if address_length(address) == length
        )
        nodes = view.node_addresses(length)
        masters = {
            name: claims[address].master & unambiguous
            for name, address in nodes.items()
            if address in claims
        }
        taken_over_mask = 0
        for name in answering.intersection(masters):
            taken_over_mask |= masters[name]
        spread = (
            packed(address)
            for group in view.spread
            for address in group.addresses
            if address_length(address) == length
        )
        moved = [
            address for address in spread if address in held or taken_over_mask & bit_of(address)
        ]
        for name in snapshot.silent_at_least(Silence.OVERDUE).intersection(masters):
            replaced.update((name, address) for address in moved if masters[name] & bit_of(address))
    return replaced


def stale_flows(translated: Iterable[Frontend], view: View) -> frozenset[Target]:
    """Return the UDP flows that our rules may have sent to a pod that Kubernetes has since dropped.

    kube-proxy deletes such flows too. But if it is faster than we are, our rules can choose that
    pod again, and a busy flow never expires.
    """
    udp_frontends = {
        frontend.key: frontend for frontend in translated if frontend.protocol == PROTOCOLS["UDP"]
    }
    stale: set[Target] = set()
    for frontend in view.frontends:
        if before := udp_frontends.get(frontend.key):
            listed = {(pod.address, pod.port) for pod in frontend.endpoints}
            stale.update(
                Target(frontend.key, address, port)
                for address, port, _, _ in before.endpoints
                if (address, port) not in listed
            )
    return frozenset(stale)


def _preferred_endpoints(endpoints: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
    """Return the endpoints that kube-proxy would choose from among these."""
    candidates = list(endpoints)
    best = min([endpoint.rank for endpoint in candidates], default=None)
    return tuple(endpoint for endpoint in candidates if endpoint.rank == best)


def _skip_reason(frontend: Frontend, living: tuple[Endpoint, ...], uses: int) -> SkipReason | None:
    """Return why the frontend has to be left to kube-proxy, or None if it can be translated."""
    if frontend.policy_local:
        return SkipReason.POLICY_LOCAL
    if frontend.has_affinity:
        # Only kube-proxy knows which client is bound to which pod.
        return SkipReason.SESSION_AFFINITY
    if frontend.obstacle:
        return frontend.obstacle
    if uses > 1:
        # Several Services use this port, and we cannot know which one kube-proxy has preferred.
        return SkipReason.SHARED_PORT
    if not living:
        return SkipReason.NO_OTHER_POD
    return None
