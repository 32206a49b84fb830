"""Counters of Strict adverts: (epoch, sequence) in 64 bits, which grow across restarts and steps of the clock.

``carp_sidecar`` stores the identity once per start, before the first packet; nothing here waits for a disk.
"""

__all__ = ["Counter", "Identity"]

import hashlib
from dataclasses import dataclass

_SEQUENCE_BITS = 32
_LAST_SEQUENCE = (1 << _SEQUENCE_BITS) - 1
_LAST_EPOCH = 2**32 - 1


@dataclass(frozen=True, slots=True)
class Identity:
    """A random 64-bit sender id, which a member keeps across restarts, and the epoch of this run."""

    sender_id: int
    epoch: int

    def for_group(self, name: str) -> "Identity":
        """The identity in one group: ids differ, so a packet recorded in one group proves nothing in another with the same key."""
        digest = hashlib.sha256(self.sender_id.to_bytes(8, "big") + name.encode()).digest()
        return Identity(int.from_bytes(digest[:8], "big") or 1, self.epoch)


class Counter:
    """Hands out counters, each above the one before. The last sequence of an epoch is kept for the bow-out that is signed in advance."""

    def __init__(self, epoch: int) -> None:
        self._value: int = min(epoch, _LAST_EPOCH) << _SEQUENCE_BITS

    @property
    def value(self) -> int:
        """The counter given out last."""
        return self._value

    @property
    def epoch(self) -> int:
        return self._value >> _SEQUENCE_BITS

    def next(self) -> int:
        self._value += 1
        if self._value & _LAST_SEQUENCE == _LAST_SEQUENCE:
            self._value += (
                2  # past the bow-out that was signed in advance for the epoch that ends here
            )
        return self._value

    def presigned_bow_out(self) -> int:
        """The highest counter of the epoch: a packet signed with it beats every other of this run, and only the next run beats it."""
        return self._value | _LAST_SEQUENCE

    def jump_past(self, remembered: int) -> None:
        """Continue in an epoch above the last counter that a peer remembers of us."""
        self._value = max(
            self._value, min((remembered >> _SEQUENCE_BITS) + 1, _LAST_EPOCH) << _SEQUENCE_BITS
        )
