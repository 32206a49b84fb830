"""Finds out whether the rules of kube-proxy still lead to certain pods.

The form of the rules depends on the mode and the version of kube-proxy. But each form has the
address of a pod as raw bytes, at a multiple of four. So we search for these bytes and parse
nothing. A match by chance only lets the detour translate for longer.
"""

__all__ = ["pods_in_rules"]

import sys
from collections.abc import Iterator

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

_GETRULE = 7
_GETSET = 10
_TABLES = ("kube-proxy", "nat")
"""Those of the modes nftables and iptables."""
_PIECE_BYTES = 1 << 16
"""The prober cannot run while Python searches one piece."""


def pods_in_rules(netfilter: Netfilter, pods: frozenset[bytes]) -> frozenset[bytes]:
    """Returns those of the addresses that occur.

    It can take seconds in a large cluster. Raises OSError.
    """
    found = set[bytes]()
    for size, family in ((4, nft.IPV4), (16, nft.IPV6)):
        endings = {int.from_bytes(pod[-4:], sys.byteorder) for pod in pods if len(pod) == size}
        for piece in _pieces(netfilter, family) if endings else ():
            if not endings.isdisjoint(memoryview(piece).cast("I")):
                found.update(pod for pod in pods if len(pod) == size and pod in piece)
    return frozenset(found)


def _pieces(netfilter: Netfilter, family: int) -> Iterator[bytes]:
    for name in _TABLES:
        table = nft.Table(family, name)
        if not netfilter.finds(table.find()):
            continue
        yield from netfilter.dump(
            nft.message(_GETRULE, nft.DUMP, family, nft.text(nft.TABLE_NAME, name))
        )
        for map_name in _maps_with_values(netfilter, table):
            yield from netfilter.dump(table.list_elements(map_name))
    legacy = legacy_table(family, "nat")
    for start in range(0, len(legacy), _PIECE_BYTES):
        yield legacy[start : start + _PIECE_BYTES + 16]  # An address may lie across the border.


def _maps_with_values(netfilter: Netfilter, table: nft.Table) -> Iterator[str]:
    """Yields the names of the maps that lead to something other than a chain."""
    verdicts = nft.VERDICT.code.to_bytes(4)
    for answer in netfilter.ask(
        nft.message(_GETSET, nft.DUMP, table.family, nft.text(nft.TABLE_NAME, table.name))
    ):
        fields = dict(attributes(answer))
        if fields.get(nft.SET_DATA_TYPE, verdicts) != verdicts:
            yield fields[nft.SET_NAME].rstrip(b"\0").decode(errors="replace")
