"""Checks whether kube-proxy runs on this node in a mode that the detour supports.

All rules of the detour rely on Services being translated by NAT with conntrack, which kube-proxy
does in its modes ``nftables`` and ``iptables``.
"""

__all__ = ["runs_cilium", "unsupported_reason"]

import socket

from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_encoding import IPV4, IPV6, Table

_NEEDED = "the detour needs kube-proxy in the mode nftables or iptables"


def unsupported_reason(netfilter: Netfilter) -> str:
    """Return why the detour cannot work on this node, or an empty string if it can.

    Raises OSError if the rules cannot be read.
    """
    if any(netfilter.finds(Table(family, "kube-proxy").find()) for family in (IPV4, IPV6)):
        return ""
    # IPVS mode also creates the chain KUBE-SERVICES, so IPVS has to be ruled out first.
    if _has_device("kube-ipvs0"):
        return f"kube-proxy uses IPVS on this node; {_NEEDED}"
    queries = [Table(family, "nat").find_chain("KUBE-SERVICES") for family in (IPV4, IPV6)]
    if any(map(netfilter.finds, queries)) or _uses_legacy_iptables():
        return ""
    if runs_cilium():
        return f"Cilium runs without kube-proxy on this node; {_NEEDED}"
    return f"this node has no rules of kube-proxy; {_NEEDED}"


def runs_cilium() -> bool:
    """Return whether Cilium is the CNI plugin of this node."""
    return _has_device("cilium_host")


def _has_device(name: str) -> bool:
    try:
        return bool(socket.if_nametoindex(name))
    except OSError:
        return False


def _uses_legacy_iptables() -> bool:
    """Look for kube-proxy's rules, which unlike its process stay while it restarts."""
    return any(b"KUBE-SERVICES\0" in legacy_table(family, "nat") for family in (IPV4, IPV6))
