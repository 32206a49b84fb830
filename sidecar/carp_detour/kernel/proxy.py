"""Finds out whether kube-proxy translates the Services of this node with conntrack, on which all
rules of the detour rely.
"""

__all__ = ["unsupported_reason"]

import socket

from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_encoding import ACK, CHAIN_NAME, IPV4, IPV6, TABLE_NAME, message, text

_GETTABLE = 1
_GETCHAIN = 4
_NEEDED = "the detour needs kube-proxy in the mode nftables or iptables"


def unsupported_reason(netfilter: Netfilter) -> str:
    """Why the detour cannot work here; empty if it can. Raises OSError if that is not known."""
    if _exists(netfilter, _GETTABLE, text(TABLE_NAME, "kube-proxy")):
        return ""
    if _has_device("kube-ipvs0"):  # This mode has the chain of the mode iptables too.
        return f"kube-proxy uses IPVS on this node; {_NEEDED}"
    if (
        _exists(netfilter, _GETCHAIN, text(TABLE_NAME, "nat"), text(CHAIN_NAME, "KUBE-SERVICES"))
        or _uses_legacy_iptables()
    ):
        return ""
    if _has_device("cilium_host"):
        return f"Cilium runs without kube-proxy on this node; {_NEEDED}"
    return f"this node has no rules of kube-proxy; {_NEEDED}"


def _exists(netfilter: Netfilter, request: int, *names: bytes) -> bool:
    return any(netfilter.finds(message(request, ACK, family, *names)) for family in (IPV4, IPV6))


def _has_device(name: str) -> bool:
    try:
        return bool(socket.if_nametoindex(name))
    except OSError:
        return False


def _uses_legacy_iptables() -> bool:
    """The rules stay while kube-proxy restarts, so they are a better sign than its process."""
    return any(b"KUBE-SERVICES\0" in legacy_table(family, "nat") for family in (IPV4, IPV6))
