"""Reads, trims and writes the address ranges of other load balancers."""

from collections.abc import Iterable, Sequence
from ipaddress import ip_address, ip_network

from carp_operator.api.pool import AddressRange
from carp_operator.cli.importer.reading import invalid
from carp_operator.cli.importer.report import Report
from carp_operator.services.pools import address_at

MAX_RANGES = 64
"""The most entries that ``addresses`` of a CarpPool can have."""
_OCTET = 256


def parse_range(text: str, place: str) -> AddressRange:
    """Parse a subnet, two addresses with a hyphen, or one address. Raises ConfigError.

    Unlike a CarpPool, the other programs know no short or reversed ranges, so those are mistakes.
    """
    start, hyphen, stop = (part.strip() for part in text.partition("-"))
    try:
        if hyphen:
            first, last = ip_address(start), ip_address(stop)
        else:
            network = ip_network(start, strict=False)
            first, last = network[0], network[-1]
    except ValueError:
        message = f"{text!r} is not a range; write 192.0.2.200-192.0.2.239 or 192.0.2.192/28"
        raise invalid(place, message) from None
    if first.version != last.version:
        raise invalid(place, f"{text!r} mixes IPv4 and IPv6; write a range for each")
    if int(first) > int(last):
        raise invalid(place, f"{text!r} ends before it begins; look for a missing digit")
    return AddressRange(first.version, int(first), int(last))


def without_ends(subnet: AddressRange) -> AddressRange:
    """Leave out the first and the last address, unless the subnet has no others."""
    if subnet.size <= 2:
        return subnet
    return AddressRange(subnet.version, subnet.first + 1, subnet.last - 1)


def without_0_and_255(
    ranges: Sequence[AddressRange], place: str, report: Report
) -> list[AddressRange]:
    """Leave out the IPv4 addresses that end in .0 or .255, if a CarpPool can list the rest."""
    ipv4 = [span for span in ranges if span.version == 4]
    ipv6 = [span for span in ranges if span.version == 6]
    blocks = [(span, range(span.first // _OCTET, span.last // _OCTET + 1)) for span in ipv4]
    if len(ipv6) + sum(len(numbers) for _, numbers in blocks) > MAX_RANGES:
        report.differs(
            place,
            f"the addresses that end in .0 and .255 stay in the pool, because a CarpPool has at "
            f"most {MAX_RANGES} ranges; if clients cannot reach them, list fewer addresses",
        )
        return list(ranges)
    parts = (
        span.overlap(without_ends(AddressRange(4, number * _OCTET, (number + 1) * _OCTET - 1)))
        for span, numbers in blocks
        for number in numbers
    )
    return [*filter(None, parts), *ipv6]


def merged(ranges: Iterable[AddressRange]) -> list[AddressRange]:
    """Sort the ranges, and join those that overlap or touch."""
    result: list[AddressRange] = []
    for span in sorted(ranges, key=lambda span: (span.version, span.first)):
        if result and result[-1].version == span.version and span.first <= result[-1].last + 1:
            before = result.pop()
            result.append(AddressRange(span.version, before.first, max(before.last, span.last)))
        else:
            result.append(span)
    return result


def format_range(span: AddressRange) -> str:
    """Write a range for a CarpPool: as one address, as a subnet, or with both ends."""
    first, last = address_at([span], 0), address_at([span], span.size - 1)
    if span.size == 1:
        return str(first)
    if span.size.bit_count() == 1 and span.first % span.size == 0:
        return f"{first}/{first.max_prefixlen - span.size.bit_length() + 1}"
    return f"{first}-{last}"
