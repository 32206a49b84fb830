"""The sender ID and the packet counter of Strict mode, which protect against replayed packets.

A counter has 64 bits: an *epoch*, which grows with every start of the process, and a sequence
number within the epoch. Counters therefore keep growing across restarts, whatever the clock does.
The sender ID and the epoch together are the member's *identity*. The caller writes the identity to
disk once per start, before the first packet, so sending a packet never waits for the disk.
"""

import hashlib
from dataclasses import dataclass

_GROUP_BITS = 32
_SEQUENCE_BITS = 32
_LAST_SEQUENCE = (1 << _SEQUENCE_BITS) - 1
_LAST_EPOCH = 2**32 - 1


@dataclass(frozen=True, slots=True)
class Identity:
    """A member's random 64-bit sender ID, which survives restarts, and its current epoch."""

    sender_id: int
    epoch: int

    def for_group(self, name: str) -> "Identity":
        """Derive the identity for one group.

        Each group gets a different sender ID, so that a packet recorded in one group cannot be
        replayed in another group with the same key.
        """
        digest = hashlib.sha256(self.sender_id.to_bytes(8, "big") + name.encode()).digest()
        return Identity(int.from_bytes(digest[:8], "big") or 1, self.epoch)

    def for_synced_group(self, name: str) -> "Identity":
        """Derive the identity for one group of a sync group.

        The upper half of the sender ID is the host's, so all these groups break a tie between equal
        priorities in favor of the same host.
        """
        of_host = self.sender_id >> _GROUP_BITS
        of_group = self.for_group(name).sender_id >> _GROUP_BITS
        return Identity(of_host << _GROUP_BITS | of_group or 1, self.epoch)


def is_same_host(sender_id: int, other_id: int) -> bool:
    """Return whether two sender IDs in the groups of a sync group belong to one host."""
    return sender_id >> _GROUP_BITS == other_id >> _GROUP_BITS


def epoch_of(counter: int) -> int:
    """Return the epoch of a packet's counter."""
    return counter >> _SEQUENCE_BITS


class Counter:
    """Generates increasing packet counters.

    The last sequence number of each epoch is reserved for the bow-out that is signed in advance,
    the "I am leaving" advert that a watchdog process sends if this process is killed.
    """

    def __init__(self, epoch: int, sequence: int = 0) -> None:
        self._value: int = min(epoch, _LAST_EPOCH) << _SEQUENCE_BITS | sequence

    @property
    def value(self) -> int:
        """The most recent counter."""
        return self._value

    @property
    def epoch(self) -> int:
        """The upper 32 bits of the counter."""
        return epoch_of(self._value)

    def next(self) -> int:
        """Return the counter for the next packet."""
        self._value += 1
        if self._value & _LAST_SEQUENCE == _LAST_SEQUENCE:
            self._value += 2  # Skip the reserved counter, and continue in the next epoch.
        return self._value

    def presigned_bow_out(self) -> int:
        """Return the reserved counter, which is higher than any other in this epoch."""
        return self._value | _LAST_SEQUENCE

    def jump_past(self, remembered: int) -> None:
        """Continue in an epoch above ``remembered``, the last counter that a peer saw from us."""
        epoch = min(epoch_of(remembered) + 1, _LAST_EPOCH)
        self._value = max(self._value, epoch << _SEQUENCE_BITS)
