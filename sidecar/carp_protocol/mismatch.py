"""Why another host and this member reject each other's adverts, as far as one advert shows it.

A digest cannot be reversed, but it can be tried with other settings. If our password gives it for another list of addresses, then the
password is right, and the list shows which side has to change.
"""

__all__ = ["has_two_digests", "search_untrusted"]

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from .auth import CompatibleDigest
from .config import Dialect, GroupConfig, Mode
from .errors import BadPacket
from .messages import Origin
from .packet import HEADER_LENGTH, Header, decode_untrusted

_Address = IPv4Address | IPv6Address

_NEAR_BITS = 8
"""A forgotten alias usually differs from one of our addresses only in the last byte."""
_MOST_SUBNETS = 8
_USUAL_LINK_LOCAL = IPv6Address("fe80::1")


def has_two_digests(config: GroupConfig) -> bool:
    """Whether the dialects sign the addresses of this group differently. Then a host may reject us although we accept it."""
    return config.authentication.mode is Mode.COMPATIBLE and bool(_link_local(config))


def search_untrusted(
    config: GroupConfig, data: bytes, origin: Origin, *, is_accepted: bool = False
) -> Iterator[str]:
    """Yields an empty string for each guess that fails, so that the caller can pause. The last item may be a sentence with the cause.

    There is no sentence if the advert is signed as we sign, or if nothing can be learned from it. ``is_accepted``: the advert fits
    a former list of addresses at least, so its password is right.
    """
    try:
        header = decode_untrusted(data, source=origin.source, destination=origin.destination)
    except BadPacket:
        return
    host, is_plain = origin.source, len(data) == HEADER_LENGTH
    if config.authentication.mode is Mode.COMPATIBLE and is_plain:
        yield from _search_settings(config, header, host, is_accepted=is_accepted)
    elif config.authentication.mode is Mode.COMPATIBLE and not _fits(
        config, header, config.addresses
    ):
        yield f"{host} seems to use Strict mode: give all members the same mode, or the two groups different VHIDs"
    elif config.authentication.mode is Mode.STRICT and is_plain:
        yield f"{host} sends the CARP of the BSDs: to share the addresses with it, use Compatible mode, and otherwise another VHID"


def _search_settings(
    config: GroupConfig, header: Header, host: str, *, is_accepted: bool
) -> Iterator[str]:
    """The cheap guesses come first. The password is blamed last, because only the failure of all other guesses points to it."""
    ours = config.addresses
    if _fits(config, header, ours):
        # Password and addresses are right, so only the form of the digest can differ.
        yield _other_dialect(config, header, host)
        return
    if CompatibleDigest(b"", config.vhid, ours).verify(header.counter, header.digest):
        yield f"{host} has the same addresses, but no password: give it the password of this group"
        return
    # Every guess costs digests, so one that fails yields an empty string, at which the caller can pause.
    for lacking in ours:
        the_others = [address for address in ours if address != lacking]
        fits = _fits(config, header, the_others)
        yield (
            f"{host} has the same password, but lacks {lacking}: add that address there, or remove it here"
            if fits
            else ""
        )
    for extra in _nearby(ours, host):
        if _fits(config, header, [*ours, extra]):
            yield f"{host} has the same password, but also has {extra}: add that address here, or remove it there"
        elif len(ours) == 1 and _fits(config, header, [extra]):
            yield f"{host} has the same password, but the address {extra} instead of {ours[0]}: correct one, or use another VHID"
        else:
            yield ""
    if is_accepted:  # The advert fits a former list of addresses, so its password is right.
        yield f"{host} still has a former list of addresses: change it there within ten minutes"
        return
    yield f"{host} probably has another password, because ours does not fit with one nearby address more or less either"


def _other_dialect(config: GroupConfig, header: Header, host: str) -> str:
    """We accept both forms of the digest, but a BSD that sends the other form rejects ours."""
    is_openbsd = config.authentication.dialect is Dialect.OPENBSD
    for key in _keys(config):
        own_form = CompatibleDigest(
            key, config.vhid, config.addresses, signs_link_local=not is_openbsd
        )
        if own_form.sign(header.counter) == header.digest:
            return ""
    names = ", ".join(map(str, _link_local(config)))
    if is_openbsd:
        return f"{host} signs {names}, which OpenBSD does not: if it runs FreeBSD, it rejects this host until the dialect is Common"
    return f"{host} does not sign {names}, and may reject this host: if it runs OpenBSD, use that dialect, otherwise add {names} there"


def _fits(config: GroupConfig, header: Header, addresses: Sequence[_Address]) -> bool:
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


def _nearby(ours: Sequence[_Address], host: str) -> Iterator[_Address]:
    """The addresses next to those of the sender and ours, and the usual link-local ones of a router."""
    anchors: list[_Address] = [_USUAL_LINK_LOCAL, *ours]
    with suppress(ValueError):
        anchors.insert(0, ip_address(host))
    subnets = dict.fromkeys(
        ip_network((anchor, anchor.max_prefixlen - _NEAR_BITS), strict=False) for anchor in anchors
    )
    for subnet in list(subnets)[:_MOST_SUBNETS]:
        yield from (address for address in subnet if address not in ours)
