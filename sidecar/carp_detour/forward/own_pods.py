"""Lets a node serve its share of the TCP clients of a spread address from its own pods.

The rules are the DNAT rules that avoid dead pods (``translation_rules.py``), in a table of their
own. Like kube-proxy, they check the source ranges and masquerade the client. They apply only to a
packet that the master has assigned to this node, which its TTL shows. So kube-proxy still chooses
the pod for clients inside the cluster, and while the master serves alone.

With the policy ``Local``, kube-proxy chooses the same pods, so the rules are needed only until it
has caught up with a change, and do not masquerade.
"""

from collections.abc import Container, Sequence

from carp_common.documents.detour_view import Frontend, FrontendKey
from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities, ttls
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid.proxy_pods import ProxyReader
from carp_detour.avoid.translation_rules import translate_external
from carp_detour.forward.slot_rules import LEASE_S
from carp_detour.kernel.access import Kernel
from carp_detour.kernel.forward_mark import forward_mark
from carp_detour.kernel.leases import Lease
from carp_detour.kernel.table import KernelTable

TABLE = nft.Table(nft.INET, "kubecarp-own-pods")
LEASE = Lease(TABLE, "lease", LEASE_S, b"carp-own")
_READ_PROXY_S = 5.0


def build(frontends: Sequence[Frontend], mark: int) -> list[bytes]:
    """Return the netlink messages that rewrite the DNAT table for this node's own pods.

    ``mark`` is the packet mark from ``forward_mark``.
    """
    messages = [*TABLE.remove(), TABLE.create(), *LEASE.create(), TABLE.chain("external")]
    for chain, hook, priority in (
        ("received", nft.PRE_ROUTING, priorities.OWN_PODS_DNAT),
        ("leaving", nft.POST_ROUTING, priorities.AVOID_MASQUERADE),
    ):
        messages.append(TABLE.base_chain(chain, hook, priority, kind="nat"))
        # nft: meta protocol != @lease accept
        messages.append(TABLE.rule(chain, LEASE.holds(inverted=True), ip.ACCEPT))
    # nft: ct status ! dnat accept
    messages.append(TABLE.rule("leaving", ip.is_untranslated(), ip.ACCEPT))
    # nft: ip ttl TTL goto external
    messages += [
        TABLE.rule("received", version.matches(), version.has_ttl(ttl), nft.goto("external"))
        for version in ip.VERSIONS.values()
        for ttl in ttls.SLOT_ASSIGNED
    ]
    return [*messages, *translate_external(TABLE, frontends, mark), *LEASE.grant(ip.VERSIONS)]


class OwnPodsFilter:
    """Decides which local pods get clients when the agent and kube-proxy disagree about them.

    Either the agent's view or kube-proxy's rules can be out of date. If kube-proxy has had a pod
    and has dropped it, kube-proxy is ahead, and the pod is not used. If kube-proxy has never had a
    pod that the agent knows from the API server, kube-proxy is behind, and the pod is used. The
    first search for a pod in kube-proxy's rules proves neither, because the pod may be new.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._proxy = ProxyReader(kernel, _READ_PROXY_S, is_thrifty=True)
        self._searched = frozenset[bytes]()
        """The pods for which the rules of kube-proxy were last searched."""
        self._missing = frozenset[bytes]()
        """The pods that are absent from kube-proxy's rules, although they are not new."""
        self._unknown_to_proxy = frozenset[bytes]()
        """The missing pods that kube-proxy has never had.

        They exist, and kube-proxy lags behind.
        """
        self._once_found = frozenset[bytes]()
        """The pods that kube-proxy has had, until both it and the view have dropped them."""

    @property
    def knows_pods(self) -> bool:
        """Whether a pod that was found in the rules of kube-proxy is still remembered."""
        return bool(self._once_found)

    def select(
        self,
        frontends: Sequence[Frontend],
        weighted: Container[FrontendKey],
        now: float,
        *,
        is_current: bool,
    ) -> list[Frontend]:
        """Return the Service ports that need our DNAT rules, without the pods that are gone.

        ``frontends`` list only the pods of this node. ``weighted`` are the frontends whose clients
        are divided among the nodes in proportion to their pods. ``is_current`` says that the
        agent's view is up to date.
        """
        pods = _pods_of(frontends)
        former = self._once_found - pods
        needed = [one for one in frontends if self._needs_rules(one, weighted, former)]
        self._search(_pods_of(needed) | (pods ^ self._once_found), now)
        self._once_found -= former & self._missing
        self._unknown_to_proxy &= self._missing
        if is_current:
            self._unknown_to_proxy = self._missing - self._once_found
        gone = self._missing - self._unknown_to_proxy
        return [
            frontend._replace(endpoints=living)
            for frontend in needed
            if (living := tuple(pod for pod in frontend.endpoints if pod.address not in gone))
        ]

    def _needs_rules(
        self, frontend: Frontend, weighted: Container[FrontendKey], former: frozenset[bytes]
    ) -> bool:
        if frontend.policy_local:
            return bool(former or _pods_of([frontend]) - self._once_found)
        # If the nodes have equal shares, our rules load the pods unequally. We accept that while
        # kube-proxy lags behind, because clients would fail otherwise.
        return frontend.key in weighted or bool(self._unknown_to_proxy)

    def _search(self, pods: frozenset[bytes], now: float) -> None:
        if result := self._proxy.poll(pods, now):
            self._missing = (self._missing - result.found) | (self._searched & result.missing)
            self._searched = result.sought
            self._once_found |= result.found
        self._searched &= pods
        self._missing &= pods


def _pods_of(frontends: Sequence[Frontend]) -> frozenset[bytes]:
    return frozenset(pod.address for frontend in frontends for pod in frontend.endpoints)


class OwnPodsTable:
    """The nftables table that translates clients to this node's own pods.

    It exists only while at least one Service port needs it.
    """

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._table = KernelTable(netfilter, TABLE)

    def reconcile(self, frontends: Sequence[Frontend]) -> None:
        """Write the rules if they differ, and otherwise restart their timeout. Raises OSError."""
        if not frontends:
            self._table.remove()
        elif self._table.has(frontends):
            LEASE.renew(self._netfilter, {Family.of(frontend.address) for frontend in frontends})
        else:
            self._table.write(frontends, build(frontends, forward_mark(self._netfilter)))
