"""What connection draining wants of the kernel. The addresses of each entry have one family."""

from typing import NamedTuple


class Tracked(NamedTuple):
    """Conntrack records the connections to these virtual IPs, in preparation for a move."""

    addresses: tuple[bytes, ...]


class Passed(NamedTuple):
    """This master passes unknown packets for these virtual IPs to one former master."""

    addresses: tuple[bytes, ...]
    former_master: bytes


class Served(NamedTuple):
    """This former master serves the connections that it has at these virtual IPs."""

    addresses: tuple[bytes, ...]
    lasts_s: float
    master: bytes = b""
    """Where to send the packets of other connections. They are dropped while that is unknown."""


Desired = Tracked | Passed | Served
