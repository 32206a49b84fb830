"""The two address families, IPv4 and IPv6."""

from enum import IntEnum


class Family(IntEnum):
    """An address family. Its value is the length of a packed address in bytes."""

    IPV4 = 4
    IPV6 = 16

    @staticmethod
    def of(address: bytes | str) -> "Family":
        """Return the family of a packed address, or of an address or network as text."""
        is_ipv6 = ":" in address if isinstance(address, str) else len(address) == Family.IPV6
        return Family.IPV6 if is_ipv6 else Family.IPV4

    @property
    def address_bytes(self) -> int:
        """The length of a packed address."""
        return int(self)

    @property
    def version(self) -> int:
        """4 or 6."""
        return 4 if self is Family.IPV4 else 6

    @property
    def af(self) -> int:
        """Linux's AF_INET or AF_INET6, which nftables uses for its families too."""
        return 2 if self is Family.IPV4 else 10
