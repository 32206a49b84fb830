"""The tables, sets and rules of nftables in memory. No packet passes them."""

from collections import defaultdict
from dataclasses import dataclass, field

from carp_common.kernel import netlink
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter


@dataclass
class Table:
    handle: int
    sets: dict = field(default_factory=lambda: defaultdict(dict))
    """By name: the key of each element with its value, or with the name of its chain."""
    chains: dict = field(default_factory=dict)
    """By name: the encoded rules."""


class FakeNetfilter(Netfilter):
    """Like Linux, it refuses a message for a table or a chain that does not exist."""

    def __init__(self):
        super().__init__()
        self.tables = {}
        """By family and name."""
        self.commits = 0
        """How many transactions have changed more than the table in which the detour tries features."""
        self.written_elements = 0
        """How many elements the transactions have added to sets and maps."""
        self.refuses = lambda _transaction: None
        """Returns the error for the bytes of a transaction, if it has to fail."""
        self.read_error = None

    def table(self, name, family=nft.IPV4):
        return self.tables.get((family, f"kubecarp-{name}"))

    def add_table(self, family, name, **sets):
        table = self.tables[family, name] = Table(-1)
        table.sets.update({name: dict.fromkeys(keys, b"") for name, keys in sets.items()})

    def commit(self, messages):
        if error := self.refuses(b"".join(messages)):
            raise error
        requests = [_parse(message) for message in netlink.split(b"".join(messages))]
        self.commits += any(key[1] != "kubecarp-trial" for _, key, _, _ in requests)
        for kind, key, fields, body in requests:
            if kind == nft.NEWELEMENT:
                self.written_elements += len(list(netlink.attributes(fields[nft.SET_ELEM_LIST_ELEMENTS])))
            if kind == nft.NEWTABLE:
                self.tables.setdefault(key, Table(self.commits))
            elif kind == nft.DELTABLE:
                del self.tables[key]
            else:
                _change(self.tables[key], kind, fields, body)

    def generation(self):
        return str(self.commits).encode()

    def dump(self, request, *, skip=4):
        if self.read_error:
            raise self.read_error
        kind, key, fields, _ = _parse(request)
        if kind == nft.GETRULE:
            return
        if key not in self.tables:
            raise FileNotFoundError
        if kind == nft.GETTABLE:
            yield str(self.tables[key].handle).encode()
        elif kind == nft.GETELEMENT:
            keys = self.tables[key].sets[decode.text(fields[nft.SET_ELEM_LIST_SET])]
            yield nft.nested(nft.SET_ELEM_LIST_ELEMENTS, *map(nft.element, keys))


def _parse(request):
    (message,) = netlink.messages(request)
    fields = dict(netlink.attributes(message.body[4:]))
    return message.kind & 0xFF, (message.body[0], decode.text(fields[nft.TABLE_NAME])), fields, message.body[4:]


def _change(table, kind, fields, body):
    if kind == nft.NEWCHAIN:
        table.chains.setdefault(decode.text(fields[nft.CHAIN_NAME]), [])
    elif kind == nft.DELCHAIN:
        del table.chains[decode.text(fields[nft.CHAIN_NAME])]
    elif kind == nft.NEWRULE:
        table.chains[decode.text(fields[nft.RULE_CHAIN])].append(body)
    elif kind == nft.DELRULE:
        for name in [decode.text(fields[nft.RULE_CHAIN])] if nft.RULE_CHAIN in fields else table.chains:
            table.chains[name] = []
    elif kind == nft.DELELEMENT and nft.SET_ELEM_LIST_ELEMENTS in fields:
        for _, item in netlink.attributes(fields[nft.SET_ELEM_LIST_ELEMENTS]):
            key = decode.value(dict(netlink.attributes(item)), nft.SET_ELEM_KEY)
            del table.sets[decode.text(fields[nft.SET_ELEM_LIST_SET])][key]
    elif kind == nft.DELELEMENT:
        table.sets[decode.text(fields[nft.SET_ELEM_LIST_SET])].clear()
    elif kind == nft.NEWELEMENT:
        elements = table.sets[decode.text(fields[nft.SET_ELEM_LIST_SET])]
        for _, item in netlink.attributes(fields[nft.SET_ELEM_LIST_ELEMENTS]):
            element = dict(netlink.attributes(item))
            elements[decode.value(element, nft.SET_ELEM_KEY)] = _value(element)


def _value(element):
    data = dict(netlink.attributes(element.get(nft.SET_ELEM_DATA, b"")))
    if nft.DATA_VERDICT in data:
        return decode.text(dict(netlink.attributes(data[nft.DATA_VERDICT]))[nft.VERDICT_CHAIN])
    return data.get(nft.DATA_VALUE, b"")
