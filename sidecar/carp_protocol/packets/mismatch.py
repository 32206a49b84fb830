"""Diagnoses why another host and this member reject each other's adverts.

An advert has a digest over the password and the group's addresses. A digest cannot be reversed, but
it can be recomputed with guessed settings. If our password yields the received digest for a
different list of addresses, then the password is right, and that list shows what has to be changed.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from carp_protocol.errors import BadPacket
from carp_protocol.packets.auth import CompatibleDigest
from carp_protocol.packets.header import HEADER_LENGTH, Header, decode_untrusted
from carp_protocol.packets.messages import Origin
from carp_protocol.settings.config import Dialect, GroupConfig, Mode

_Address = IPv4Address | IPv6Address

_NEARBY_BITS = 8
"""How many low bits of an address the search varies.

A forgotten address usually differs from one of ours only in the last byte.
"""
_MAX_SUBNETS = 8
_USUAL_LINK_LOCAL = IPv6Address("fe80::1")
_NO_RESULT = ""
"""What the search yields for a guess that explains nothing."""


def has_two_digests(config: GroupConfig) -> bool:
    """Return whether the BSDs differ in how they sign the addresses of this group.

    That is the case with link-local addresses. A host may then reject our adverts although we
    accept its adverts.
    """
    return config.authentication.mode is Mode.COMPATIBLE and bool(_link_local(config))


def search_untrusted(
    config: GroupConfig, data: bytes, origin: Origin, *, is_accepted: bool = False
) -> Iterator[str]:
    """Search for the difference between our settings and those of an advert's sender.

    The search can take many digests, so it yields an empty string after each wrong guess, which
    lets the caller pause the search. The first item that is not empty is a message with the cause.
    There is no message if the advert is signed as we would sign it, or if it reveals nothing.

    Pass ``is_accepted`` if the advert matches our current or a former address list, so that its
    password is known to be right.
    """
    try:
        header = decode_untrusted(data, source=origin.source, destination=origin.destination)
    except BadPacket:
        return
    host = origin.source
    has_extension = len(data) != HEADER_LENGTH
    if config.authentication.mode is Mode.STRICT:
        if not has_extension:
            yield (
                f"{host} sends the CARP of the BSDs: to share the addresses with it, use "
                "Compatible mode, and otherwise another VHID"
            )
    elif not has_extension:
        yield from _search_settings(config, header, host, is_accepted=is_accepted)
    elif not _digest_matches(config, header, config.addresses):
        yield (
            f"{host} seems to use Strict mode: give all members the same mode, or the two groups "
            "different VHIDs"
        )


def _search_settings(
    config: GroupConfig, header: Header, host: str, *, is_accepted: bool
) -> Iterator[str]:
    """Try the cheap guesses first, and blame the password only if all other guesses fail."""
    own_addresses = config.addresses
    if _digest_matches(config, header, own_addresses):
        # Password and addresses are right, so only the form of the digest can differ.
        yield _dialect_mismatch(config, header, host) or _NO_RESULT
        return
    if CompatibleDigest(b"", config.vhid, own_addresses).verify(header.counter, header.digest):
        yield f"{host} has the same addresses, but no password: give it the password of this group"
        return
    for missing in own_addresses:
        remaining = [address for address in own_addresses if address != missing]
        if _digest_matches(config, header, remaining):
            yield (
                f"{host} has the same password, but lacks {missing}: add that address there, or "
                "remove it here"
            )
        else:
            yield _NO_RESULT
    for extra in _nearby(own_addresses, host):
        if _digest_matches(config, header, [*own_addresses, extra]):
            yield (
                f"{host} has the same password, but also has {extra}: add that address here, or "
                "remove it there"
            )
        elif len(own_addresses) == 1 and _digest_matches(config, header, [extra]):
            yield (
                f"{host} has the same password, but the address {extra} instead of "
                f"{own_addresses[0]}: correct one, or use another VHID"
            )
        else:
            yield _NO_RESULT
    if is_accepted:  # It matches a former address list, so its password is right.
        yield f"{host} still has a former list of addresses: change it there within ten minutes"
        return
    yield (
        f"{host} probably has another password, because ours does not fit with one nearby address "
        "more or less either"
    )


def _dialect_mismatch(config: GroupConfig, header: Header, host: str) -> str | None:
    """Return a message if the sender uses the other form of the digest.

    We accept both forms, but a BSD that sends the other form rejects ours.
    """
    is_openbsd = config.authentication.dialect is Dialect.OPENBSD
    for key in _keys(config):
        own_form = CompatibleDigest(
            key, config.vhid, config.addresses, signs_link_local=not is_openbsd
        )
        if own_form.sign(header.counter) == header.digest:
            return None
    names = ", ".join(map(str, _link_local(config)))
    if is_openbsd:
        return (
            f"{host} signs {names}, which OpenBSD does not: if it runs FreeBSD, it rejects this "
            "host until the dialect is Common"
        )
    return (
        f"{host} does not sign {names}, and may reject this host: if it runs OpenBSD, use that "
        f"dialect, otherwise add {names} there"
    )


def _digest_matches(config: GroupConfig, header: Header, addresses: Sequence[_Address]) -> bool:
    return any(
        CompatibleDigest(key, config.vhid, addresses).verify(header.counter, header.digest)
        for key in _keys(config)
    )


def _keys(config: GroupConfig) -> list[bytes]:
    return [config.authentication.key, *config.authentication.accept]


def _link_local(config: GroupConfig) -> list[_Address]:
    return [
        address for address in config.addresses if address.version == 6 and address.is_link_local
    ]


def _nearby(own_addresses: Sequence[_Address], host: str) -> Iterator[_Address]:
    """Yield the addresses close to the sender's and to ours, and common link-local addresses."""
    anchors: list[_Address] = [_USUAL_LINK_LOCAL, *own_addresses]
    with suppress(ValueError):
        anchors.insert(0, ip_address(host))
    subnets = dict.fromkeys(
        ip_network((anchor, anchor.max_prefixlen - _NEARBY_BITS), strict=False)
        for anchor in anchors
    )
    for subnet in list(subnets)[:_MAX_SUBNETS]:
        yield from (address for address in subnet if address not in own_addresses)
