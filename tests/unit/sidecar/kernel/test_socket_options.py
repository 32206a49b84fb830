"""The BPF filter of an interface, which the kernel runs here on a socket pair, with few and with many addresses."""

import socket
import struct
from collections.abc import Sequence
from ipaddress import ip_address

import pytest

from carp_sidecar.kernel.socket_options import _MAX_ADDRESSES, attach, frame_filter

MAC = bytes.fromhex("020000000001")
OTHER_MAC = bytes.fromhex("0200000000ff")
OTHER_HOSTS = ["10.77.9.9", "fd77::9:9"]


def addresses(ipv4: int, ipv6: int) -> list[str]:
    return [f"10.77.1.{number}" for number in range(ipv4)] + [f"fd77::{number + 1:x}" for number in range(ipv6)]


def passing(program: Sequence[bytes], frames: list[bytes]) -> list[bytes]:
    """Return those of the frames that the filter accepts."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, theirs:
        attach(ours, program)
        ours.setblocking(False)
        through = []
        for frame in frames:
            theirs.send(frame)
            try:
                through.append(ours.recv(2048))
            except BlockingIOError:
                continue
        return through


def advert(source: str, protocol: int = 112) -> bytes:
    address = ip_address(source)
    if address.version == 4:
        header = struct.pack(
            "!BBHHHBBH4s4s", 0x45, 0, 56, 0, 0, 255, protocol, 0, address.packed, bytes([224, 0, 0, 18])
        )
        return bytes(12) + b"\x08\x00" + header + bytes(36)
    header = struct.pack("!IHBB16s16s", 6 << 28, 36, protocol, 255, address.packed, bytes(16))
    return bytes(12) + b"\x86\xdd" + header + bytes(36)


def claim(claimed: str, to: bytes = OTHER_MAC) -> bytes:
    """Return an ARP request or a neighbor advertisement in which another host claims the address."""
    address = ip_address(claimed)
    if address.version == 4:
        return (
            to
            + OTHER_MAC
            + b"\x08\x06"
            + struct.pack("!HHBBH6s4s6s4s", 1, 0x0800, 6, 4, 1, OTHER_MAC, address.packed, bytes(6), bytes(4))
        )
    header = struct.pack("!IHBB16s16s", 6 << 28, 24, 58, 255, bytes(16), bytes(16))
    return to + OTHER_MAC + b"\x86\xdd" + header + struct.pack("!BBHI16s", 136, 0, 0, 0, address.packed)


@pytest.mark.parametrize("ipv4, ipv6", [(0, 0), (1, 1), (_MAX_ADDRESSES, 0), (0, _MAX_ADDRESSES), (20, 8), (12, 20)])
def test_the_socket_filter_passes_adverts_replies_and_claims_of_watched_addresses(ipv4: int, ipv6: int) -> None:
    watched = addresses(ipv4, ipv6)
    adverts, claims = [advert(source) for source in OTHER_HOSTS], [claim(address) for address in watched]
    noise = [claim(address) for address in OTHER_HOSTS] + [advert(source, protocol=17) for source in OTHER_HOSTS]
    answer = claim(OTHER_HOSTS[1], to=MAC)
    assert passing(frame_filter(MAC, watched), [*noise, *adverts, *claims, answer, *noise]) == [
        *adverts,
        *claims,
        answer,
    ]


def test_with_too_many_addresses_for_a_filter_every_announcement_passes() -> None:
    watched = addresses(20, 20)
    asks = claim(OTHER_HOSTS[0])
    announces = asks[:38] + asks[28:32]
    neighbor = claim(OTHER_HOSTS[1])
    assert passing(frame_filter(MAC, watched), [asks, announces, neighbor]) == [announces, neighbor]
