"""Remembers what one of the detour's nftables tables has, so that it is not written in vain."""

from collections.abc import Sequence

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel.leases import fingerprint, is_intact


class KernelTable:
    """A table that has a lease. All methods can raise OSError.

    Its *content* is any value from which the rules follow.
    """

    def __init__(self, netfilter: Netfilter, table: nft.Table) -> None:
        self._netfilter = netfilter
        self._table = table
        self._content: object = None
        self._fingerprint: list[bytes] = []

    def exists(self) -> bool:
        """Return whether the table is in the kernel, perhaps from an earlier process."""
        return self._netfilter.finds(self._table.find())

    def is_intact(self) -> bool:
        """Return whether the last write succeeded, and no other program has undone it."""
        return is_intact(self._netfilter, self._table, self._fingerprint)

    def has(self, content: object) -> bool:
        """Return whether the table still has the rules that were written for this content."""
        return content == self._content and self.is_intact()

    def write(self, content: object, messages: Sequence[bytes]) -> None:
        """Apply the messages that give the table this content."""
        self._fingerprint = []
        self._netfilter.commit(messages)
        self._content = content
        self._fingerprint = fingerprint(self._netfilter, self._table)

    def remove(self) -> None:
        """Delete the table if it exists."""
        self._fingerprint = []
        if self.exists():
            self._netfilter.commit(self._table.remove())
