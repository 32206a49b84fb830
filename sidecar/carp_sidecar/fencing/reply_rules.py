"""Builds the rules that mark the replies from virtual IPs, so that they take their group's routes.

``carp_sidecar.kernel.route_requests`` explains the routes.
"""

import struct
from collections.abc import Iterator, Sequence

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_sidecar.fencing.rule_parts import (
    encode_mark,
)
from carp_sidecar.kernel.fenced_group import FencedGroup

# NFTNL_UDATA_SET_DATABYTEORDER, so that "nft list" shows marks correctly.
_VALUES_IN_HOST_ORDER = struct.pack("=BBI", 1, 4, 1)


def build(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the chains, but only if a group needs them, because they turn conntrack on."""
    marks = {
        address: group.reply_mark
        for group in groups
        if group.reply_mark
        for address in group.addresses
    }
    if marks:
        yield from _replies(table, marks)


def _replies(table: nft.Table, marks: dict[bytes, int]) -> Iterator[bytes]:
    """Mark the replies in connections to these addresses.

    This includes connections that kube-proxy has redirected to a pod or to this host.
    """
    yield table.base_chain("replies-of-pods", nft.PRE_ROUTING, priorities.REPLY_MARKS)
    yield table.base_chain("replies-of-host", nft.LOCAL_OUT, priorities.REPLY_MARKS, kind="route")
    set_mark = ip.set_meta(nft.META_MARK)
    for version in ip.VERSIONS.values():
        name = f"marks{version.number}"
        yield _map_to_marks(table, name, version.address)
        yield from table.elements(
            name,
            [
                nft.element(address, encode_mark(marks[address]))
                for address in version.select(marks)
            ],
        )
        original_destination = version.original_destination()
        for chain in ("replies-of-pods", "replies-of-host"):
            # ct direction reply meta mark set ct original ip daddr map @marks4
            yield table.rule(
                chain,
                ip.is_reply(),
                original_destination,
                nft.lookup(name, into=nft.REGISTER),
                set_mark,
            )


def _map_to_marks(table: nft.Table, name: str, key: nft.Type) -> bytes:
    numbers = {
        nft.SET_ID: 1,
        nft.SET_FLAGS: nft.MAP,
        nft.SET_KEY_TYPE: key.code,
        nft.SET_KEY_LEN: key.size,
        nft.SET_DATA_TYPE: nft.MARK.code,
        nft.SET_DATA_LEN: nft.MARK.size,
    }
    attributes = [nft.number(kind, value) for kind, value in numbers.items()]
    byte_order = nft.attribute(nft.SET_USERDATA, _VALUES_IN_HOST_ORDER)
    return table.request(
        nft.NEWSET, nft.CREATE, nft.text(nft.SET_NAME, name), *attributes, byte_order
    )
