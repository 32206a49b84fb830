"""Computes which node serves a client of a spread address, an address that several nodes serve.

Clients are hashed into ``SLOTS`` buckets, the *slots*, and each slot belongs to one node::

    slot(client) = jhash(address and port of the client), scaled to range(SLOTS)
    owner(slot)  = the node with the highest score(node, slot)

This is rendezvous hashing. The scores are pseudo-random, and depend only on the slot and the node's
name. All nodes therefore compute the same table without communicating, and a node that joins or
leaves moves only its own slots.
"""

import struct
from array import array
from functools import lru_cache
from itertools import accumulate, pairwise

from carp_common.documents.detour_view import SLOTS

SEED = 0xCA7B
"""A fixed seed, so that all nodes hash a client to the same slot."""
_PRIME = (1 << 61) - 1
_MASK_32 = (1 << 32) - 1
_MASK_64 = (1 << 64) - 1
_BLOCK = struct.Struct("<III")


def slot_of(address: bytes, port: int | None) -> int:
    """Return the hash slot that the kernel computes for a client of a spread address.

    ``port`` is None with session affinity, so that only the client's address is hashed.
    """
    key = address if port is None else address + struct.pack("!H2x", port)
    return _jhash(key) * SLOTS >> 32


def _jhash(key: bytes) -> int:
    """Return the same hash as the expression ``jhash`` of nftables: Bob Jenkins' lookup3."""
    state = [0xDEADBEEF + len(key) + SEED] * 3
    for number, block in enumerate(_BLOCK.iter_unpack(key + bytes(-len(key) % _BLOCK.size))):
        for bits in (4, 6, 8, 16, 19, 4) if number else ():
            a, b, c = state
            state = [b, c + b, (a - c) ^ _rotated(c, bits)]
        state = [word + addend for word, addend in zip(state, block, strict=True)]
    for bits in (14, 11, 25, 16, 4, 14, 24):
        a, b, c = state
        state = [b, (c ^ b) - _rotated(b, bits), a]
    return state[1] & _MASK_32


def _rotated(word: int, bits: int) -> int:
    word &= _MASK_32
    return word << bits | word >> (32 - bits)


@lru_cache(1024)
def weighted_owners(nodes: tuple[str, ...], weights: tuple[int, ...]) -> bytes:
    """Divide the slots among ``nodes`` in proportion to ``weights``.

    Returns for each slot the index of its owner in ``nodes``. As in ``owners``, the node with the
    highest score gets a slot, but a node gets no more slots once it has its share. A change of the
    weights therefore leaves most slots where they are.
    """
    bounds = [SLOTS * subtotal // sum(weights) for subtotal in accumulate(weights, initial=0)]
    lacking = [end - start for start, end in pairwise(bounds)]
    bids = [
        (score, slot, index)
        for index, node in enumerate(nodes)
        if weights[index]
        for slot, score in enumerate(_scores(node))
    ]
    winners: dict[int, int] = {}
    for _, slot, index in sorted(bids, reverse=True):
        if lacking[index] and slot not in winners:
            winners[slot] = index
            lacking[index] -= 1
    return bytes(winners[slot] for slot in range(SLOTS))


@lru_cache(1024)
def owners(nodes: tuple[str, ...]) -> bytes:
    """Divide the hash slots about equally among ``nodes``, and return each slot's index in it."""
    return bytes(scores.index(max(scores)) for scores in zip(*map(_scores, nodes), strict=True))


@lru_cache(256)
def _scores(node: str) -> "array[int]":
    """Return the node's pseudo-random score for each slot, for rendezvous hashing.

    The generator is SplitMix64, because nodes with different versions of kubecarp or Python have to
    get the same numbers.
    """
    state = int.from_bytes(node.encode()) % _PRIME
    scores = array("Q")
    for _ in range(SLOTS):
        state = score = state + 0x9E3779B97F4A7C15 & _MASK_64
        score = (score ^ score >> 30) * 0xBF58476D1CE4E5B9 & _MASK_64
        score = (score ^ score >> 27) * 0x94D049BB133111EB & _MASK_64
        scores.append(score ^ score >> 31)
    return scores
