"""Decodes the nftables rules and sets that the kernel lists, including those of iptables-nft."""

from collections.abc import Iterator

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

# linux/netfilter/nf_tables_compat.h
_MATCH_NAME = 1
_MATCH_INFO = 3


def expressions(rule: bytes) -> Iterator[tuple[str, dict[int, bytes]]]:
    """Yield the name and the attributes of each expression in a rule."""
    for expression in _list_items(rule, nft.RULE_EXPRESSIONS):
        yield text(expression[nft.EXPR_NAME]), dict(attributes(expression.get(nft.EXPR_DATA, b"")))


def iptables_match(fields: dict[int, bytes], name: str) -> bytes:
    """Return the data of an expression ``match`` if it wraps the iptables match of this name."""
    return fields[_MATCH_INFO] if text(fields[_MATCH_NAME]) == name else b""


def list_elements(netfilter: Netfilter, table: nft.Table, name: str) -> Iterator[dict[int, bytes]]:
    """Yield the attributes of each element of a set, if the set exists. Raises OSError."""
    try:
        replies = netfilter.ask(table.list_elements(name))
    except FileNotFoundError:
        return
    for reply in replies:
        yield from _list_items(reply, nft.SET_ELEM_LIST_ELEMENTS)


def read_elements(netfilter: Netfilter, table: nft.Table, name: str) -> dict[bytes, bytes]:
    """Return the keys and values of a set or map, or none if it does not exist. Raises OSError."""
    return {
        value(element, nft.SET_ELEM_KEY): value(element, nft.SET_ELEM_DATA)
        for element in list_elements(netfilter, table, name)
    }


def value(fields: dict[int, bytes], kind: int) -> bytes:
    """Return the constant in an attribute such as ``CMP_DATA``, or nothing if there is none."""
    return dict(attributes(fields.get(kind, b""))).get(nft.DATA_VALUE, b"")


def text(field: bytes) -> str:
    """Decode a string attribute."""
    return field.rstrip(b"\0").decode(errors="backslashreplace")


def _list_items(data: bytes, kind: int) -> Iterator[dict[int, bytes]]:
    for _, item in attributes(dict(attributes(data)).get(kind, b"")):
        yield dict(attributes(item))
