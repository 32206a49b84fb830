"""Reads the elements that nftables rules have added to a set or map."""

__all__ = ["read_elements"]

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes


def read_elements(netfilter: Netfilter, table: nft.Table, name: str) -> dict[bytes, bytes]:
    """Return the keys and values of a set or map, or none if it does not exist. Raises OSError."""
    try:
        answers = netfilter.ask(table.list_elements(name))
    except FileNotFoundError:
        return {}
    encoded_elements = (
        element
        for answer in answers
        for _, element in attributes(_field(answer, nft.SET_ELEM_LIST_ELEMENTS))
    )
    return {
        _value(element, nft.SET_ELEM_KEY): _value(element, nft.SET_ELEM_DATA)
        for element in encoded_elements
    }


def _value(element: bytes, kind: int) -> bytes:
    return _field(_field(element, kind), nft.DATA_VALUE)


def _field(data: bytes, kind: int) -> bytes:
    return dict(attributes(data)).get(kind, b"")
