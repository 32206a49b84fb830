"""Lets a node serve the TCP clients of its slots from its own pods, with the policy ``Cluster``.

The rules are those that avoid dead pods (``translation_rules.py``), in a table of their own. Like
kube-proxy, they check the source ranges and masquerade the client. They apply only to a packet that
the master has assigned to this node, which its TTL shows. So kube-proxy still chooses for clients
inside the cluster, and while the master serves alone.
"""

from collections.abc import Sequence

from carp_common.detour_view import Frontend
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid.translation_rules import translate_external
from carp_detour.forward.slot_rules import ASSIGNED_TTLS, LEASE_S
from carp_detour.kernel.forward_mark import forward_mark
from carp_detour.kernel.leases import Lease
from carp_detour.kernel.table import KernelTable

TABLE = nft.Table(nft.INET, "kubecarp-own-pods")
LEASE = Lease(TABLE, "lease", LEASE_S, b"carp-own")


def build(frontends: Sequence[Frontend], mark: int) -> list[bytes]:
    """Return the messages that replace the table. ``mark`` is the result of ``forward_mark``."""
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
        for ttl in ASSIGNED_TTLS
    ]
    return [*messages, *translate_external(TABLE, frontends, mark), *LEASE.grant(ip.VERSIONS)]


class OwnPodsTable:
    """The nftables table. It exists only while it has frontends."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._table = KernelTable(netfilter, TABLE)

    def reconcile(self, frontends: Sequence[Frontend]) -> None:
        """Write the rules if they differ, and otherwise restart their timeout. Raises OSError."""
        if not frontends:
            self._table.remove()
        elif self._table.has(frontends):
            LEASE.renew(self._netfilter, {len(frontend.address) for frontend in frontends})
        else:
            self._table.write(frontends, build(frontends, forward_mark(self._netfilter)))
