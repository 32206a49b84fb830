"""Divides the source ports of each address among the nodes.

A block cannot shrink or move while it is in use, and nobody knows how many nodes will follow. So
the blocks are fixed: the first nodes get large ones, and small ones remain for a hundred nodes.
"""

__all__ = ["LAYOUT", "BlockOwners"]

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence

from carp_common.egress import Block


def _blocks(start: int, count: int, size: int) -> list[tuple[int, int]]:
    return [(first, first + size - 1) for first in range(start, start + count * size, size)]


LAYOUT = (
    *_blocks(32768, 3, 8192),
    *_blocks(57344, 4, 2048),
    *_blocks(19712, 20, 512),
    *reversed(_blocks(1024, 73, 256)),
)
"""The first and last port of each block, in the order of assignment.

It omits the NodePorts, and begins with the high ports, at which few Services listen.
"""


class BlockOwners:
    """Which node has each block of each address. A Service has the same at all its addresses."""

    def __init__(self) -> None:
        self._owners = defaultdict[Hashable, dict[tuple[int, int], str]](dict)

    def claim(self, addresses: Iterable[Hashable], block: Block) -> bool:
        """Record the block, unless another node has it at one of the addresses."""
        ports = block.first, block.last
        tables = [self._owners[address] for address in addresses]
        if any(owners.get(ports, block.node) != block.node for owners in tables):
            return False
        for owners in tables:
            owners[ports] = block.node
        return True

    def assign(self, addresses: Sequence[Hashable], node: str) -> Block | None:
        """Give the node the block that it has for a Service at the same address, or a free one."""
        own = [
            ports
            for address in addresses
            for ports, owner in self._owners[address].items()
            if owner == node
        ]
        candidates = (Block(node, *ports) for ports in (*own, *LAYOUT))
        return next((block for block in candidates if self.claim(addresses, block)), None)
