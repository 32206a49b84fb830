"""Functions that earlier releases offered, and that no program uses."""

from collections.abc import Iterable

from carp_common.kernel import nft_encoding as nft
from carp_detour.reset.waiting_rules import REMEMBER_S, TABLES, WAITING


def count_as_waiting(size: int, keys: Iterable[bytes]) -> list[bytes]:
    """Return the messages that add these clients to ``unanswered``, without their numbers."""
    elements = [nft.element(key, lasts_ms=round(1000 * REMEMBER_S)) for key in keys]
    return list(TABLES[size].elements(WAITING, elements))
