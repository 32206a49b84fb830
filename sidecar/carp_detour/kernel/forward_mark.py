"""Finds the packet mark with which kube-proxy gets its connections through the FORWARD chain.

Docker and ufw make that chain drop all other packets, so the detour, which does the DNAT in place
of kube-proxy while a node is dead, has to set the same mark. This concerns only kube-proxy's
iptables mode. An administrator can change the mark, so it is read from kube-proxy's rule.
"""

__all__ = ["forward_mark"]

import re
import sys

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

_COMMENT = b"kubernetes forwarding rules\0"
_LEGACY_RULE = re.compile(_COMMENT + rb".{230}mark\0.{25}(.{4})", re.DOTALL)
"""Finds the mark in a table of iptables-legacy.

The rule's comment is padded to 256 bytes. The ``mark`` match follows, with 2 bytes for its size, 29
for its name, 1 for its revision, and then the value of the mark.
"""
_GETRULE = 7
# linux/netfilter/nf_tables_compat.h
_MATCH_NAME = 1
_MATCH_INFO = 3
_MARK_BYTES = 4


def forward_mark(netfilter: Netfilter) -> int:
    """Return the mark, or 0 if kube-proxy has no such rule. Raises OSError."""
    for family in (nft.IPV4, nft.IPV6):
        if mark := _in_nftables(netfilter, family) or _in_legacy_iptables(family):
            return int.from_bytes(mark, sys.byteorder)
    return 0


def _in_nftables(netfilter: Netfilter, family: int) -> bytes | None:
    request = nft.message(
        _GETRULE,
        nft.DUMP,
        family,
        nft.text(nft.TABLE_NAME, "filter"),
        nft.text(nft.RULE_CHAIN, "KUBE-FORWARD"),
    )
    commented = [rule for rule in netfilter.dump(request) if _COMMENT in rule]
    for rule in commented:
        expressions = dict(attributes(rule))[nft.RULE_EXPRESSIONS]
        for _, encoded in attributes(expressions):
            expression = dict(attributes(encoded))
            name = expression[nft.EXPR_NAME]
            fields = dict(attributes(expression.get(nft.EXPR_DATA, b"")))
            # The version of iptables decides which of these two expressions it writes.
            if name == b"cmp\0":
                return dict(attributes(fields[nft.CMP_DATA]))[nft.DATA_VALUE]
            if name == b"match\0" and fields[_MATCH_NAME] == b"mark\0":
                return fields[_MATCH_INFO][:_MARK_BYTES]
    return None


def _in_legacy_iptables(family: int) -> bytes | None:
    match = _LEGACY_RULE.search(legacy_table(family, "filter"))
    return match[1] if match else None
