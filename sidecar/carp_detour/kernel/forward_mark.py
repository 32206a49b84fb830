"""Finds the packet mark with which kube-proxy gets its connections through the FORWARD chain.

Docker and ufw make that chain drop all other packets, so the detour, which does the DNAT in place
of kube-proxy while a node is dead, has to set the same mark. This concerns only kube-proxy's
iptables mode. An administrator can change the mark, so it is read from kube-proxy's rule.
"""

import sys

from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_chain, legacy_table
from carp_common.kernel.netfilter import Netfilter

_CHAIN = "KUBE-FORWARD"
_COMMENT = b"kubernetes forwarding rules\0"
_MARK_BYTES = 4


def forward_mark(netfilter: Netfilter) -> int:
    """Return the mark, or 0 if kube-proxy has no such rule. Raises OSError."""
    for nft_family in (nft.IPV4, nft.IPV6):
        if mark := _in_nftables(netfilter, nft_family) or _in_legacy_iptables(nft_family):
            return int.from_bytes(mark, sys.byteorder)
    return 0


def _in_nftables(netfilter: Netfilter, nft_family: int) -> bytes | None:
    request = nft.Table(nft_family, "filter").list_rules(_CHAIN)
    commented = [rule for rule in netfilter.dump(request) if _COMMENT in rule]
    for rule in commented:
        for name, fields in decode.expressions(rule):
            # The version of iptables decides which of these two expressions it writes.
            if name == "cmp":
                return decode.value(fields, nft.CMP_DATA)
            if name == "match" and (data := decode.iptables_match(fields, "mark")):
                return data[:_MARK_BYTES]
    return None


def _in_legacy_iptables(nft_family: int) -> bytes | None:
    for rule in legacy_chain(nft_family, legacy_table(nft_family, "filter"), _CHAIN.encode()):
        if _COMMENT in rule.encoded_matches:
            for data in rule.matches(b"mark"):
                return data[:_MARK_BYTES]
    return None
