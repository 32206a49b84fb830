"""The option with which a unicast member finds out whether its list of peers reaches another one.

``STRICT.md`` describes the exchange, and ``carp_sidecar/group/peer_list.py`` runs it.
"""

import struct
from enum import Enum
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

_LAYOUT = struct.Struct("!xBQ")


class Step(Enum):
    """What a list check says. The values are those in a packet."""

    REQUEST = 1
    """Return the nonce."""
    UNLISTED = 2
    """Return the nonce. My list does not reach you."""
    REPLY = 3


class ListCheck(NamedTuple):
    """The value of the option."""

    step: Step
    nonce: int
    address: IPv4Address | IPv6Address
    """The address from which the packets of the checked member arrive."""

    def encode(self) -> bytes:
        """Return the value as bytes."""
        return _LAYOUT.pack(self.step.value, self.nonce) + self.address.packed


def decode_list_check_untrusted(value: bytes) -> ListCheck | None:
    """Decode the value of the option. Return None if this version does not understand it."""
    try:
        step, nonce = _LAYOUT.unpack_from(value)
        return ListCheck(Step(step), nonce, ip_address(value[_LAYOUT.size :]))
    except (struct.error, ValueError):
        return None
