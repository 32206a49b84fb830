"""Divides the source ports of each egress address among the nodes.

The invariant is that each port of an address belongs to at most one node. Ports are assigned in
ranges, called *blocks*. A block cannot shrink or move while it is in use, and nobody knows how many
nodes will follow. So the layout of the blocks is fixed: the first nodes get large ones, and small
ones remain for a hundred nodes. A node that needs more ports gets further blocks, and moves to a
larger block as soon as one is free.
"""

from collections import defaultdict
from collections.abc import Container, Hashable, Iterable, Sequence

from carp_common.documents.egress import Block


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
_RESERVED = 16
"""How many of the last blocks are reserved for nodes that have no block yet.

Otherwise busy nodes could take all ports.
"""


class BlockOwners:
    """Tracks which node owns each block of source ports at each egress address.

    A Service has the same blocks at all its addresses.
    """

    def __init__(self) -> None:
        self._owners = defaultdict[Hashable, dict[tuple[int, int], str]](dict)

    def claim(self, addresses: Iterable[Hashable], block: Block) -> bool:
        """Record the block's node as its owner at these addresses, and return True.

        Returns False, and records nothing, if another node owns the block at one of the addresses.
        """
        ports = block.first, block.last
        tables = [self._owners[address] for address in addresses]
        if any(owners.get(ports, block.node) != block.node for owners in tables):
            return False
        for owners in tables:
            owners[ports] = block.node
        return True

    def assign(self, addresses: Sequence[Hashable], node: str) -> Block | None:
        """Assign a first block of source ports to the node, or return None if none is free.

        If the node owns a block for another Service at the same address, that block is reused.
        """
        candidates = (*self._shared(addresses, node), *(Block(node, *ports) for ports in LAYOUT))
        return next((block for block in candidates if self.claim(addresses, block)), None)

    def adjust(
        self,
        addresses: Sequence[Hashable],
        blocks: Sequence[Block],
        desired: int,
        empty: Container[int],
    ) -> list[Block]:
        """Grow or shrink one node's blocks of source ports to its need. Returns them, oldest first.

        The node asks for ``desired`` ports, which it gets from its largest blocks. The blocks that
        it does not need are marked as draining. A draining block is released when the node reports
        that no connection uses it, which means that its first port is in ``empty``.
        """
        node = blocks[0].node
        had = {block.first for block in blocks}
        kept = [block for block in blocks if not (block.is_draining and block.first in empty)]
        free = (Block(node, *ports) for ports in LAYOUT[:-_RESERVED])
        for block in _largest_first((*self._shared(addresses, node), *free)):
            sizes = [one.size for one in kept]
            if sum(sizes) >= desired and block.size <= max(sizes):
                break
            # A block that is still reported as empty would be taken away again at once.
            if block.first not in had and block.first not in empty and self.claim(addresses, block):
                had.add(block.first)
                kept.append(block)
        draining = set()
        for block in _largest_first(kept):
            if desired <= 0:
                draining.add(block)
            desired -= block.size
        return [block._replace(is_draining=block in draining) for block in kept]

    def _shared(self, addresses: Iterable[Hashable], node: str) -> list[Block]:
        """Return the blocks that the node has at these addresses, for whichever Service."""
        return _largest_first(
            Block(node, *ports)
            for address in addresses
            for ports, owner in self._owners[address].items()
            if owner == node
        )


def _largest_first(blocks: Iterable[Block]) -> list[Block]:
    return sorted(blocks, key=lambda block: -block.size)
