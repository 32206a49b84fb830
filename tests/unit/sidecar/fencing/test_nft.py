"""The encoding of the fence's nftables transactions. ``netns/test_fence.py`` tests the rules in a real kernel."""

import errno
import struct
from ipaddress import ip_address

from carp_sidecar.fencing.rules import FencedGroup, Tables, errnos

TABLES = Tables("/var/lib/kubecarp")


def messages(transaction: bytes) -> list[tuple[int, int, bytes]]:
    """Return the type, the flags and the body of each message."""
    found, place = [], 0
    while place < len(transaction):
        length, kind, flags, _, _ = struct.unpack_from("=IHHII", transaction, place)
        found.append((kind & 0xFF, flags, transaction[place + 16 : place + length]))
        place += length
    assert place == len(transaction)
    return found


def test_only_the_last_message_of_a_transaction_asks_for_an_acknowledgement() -> None:
    for transaction in (TABLES.remove, TABLES.build([], set())):
        first, *middle, last = messages(transaction)
        assert (first[0], last[0]) == (16, 17), "NFNL_MSG_BATCH_BEGIN and END"
        assert [bool(flags & 0x4) for _, flags, _ in middle] == [False] * (len(middle) - 1) + [True]


def test_long_lists_are_divided() -> None:
    """An attribute holds 64 KiB, and 255 groups of 32 addresses are allowed."""
    addresses = [(ip_address("10.0.0.0") + number).packed for number in range(8160)]
    groups = [FencedGroup(vhid, "eth0", tuple(addresses[vhid * 32 : vhid * 32 + 32]), 500) for vhid in range(255)]
    assert all(len(body) < 1 << 16 for _, _, body in messages(TABLES.build(groups, {1})))


def test_acknowledgements_are_decoded_to_errnos() -> None:
    answers = b"".join(struct.pack("=IHHIIi16x", 36, 2, 0, 0, 0, -number) for number in (0, errno.ENOENT))
    assert list(errnos(answers)) == [0, errno.ENOENT]
    assert list(errnos(b"short")) == []
