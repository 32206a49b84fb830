"""Notices that a program has changed nftables, and whether that has damaged our tables.

The kernel's notifications would be too expensive for the host (``events.py``), so a thread asks
for the number of the last transaction. Whoever owns a table notices if it is missing. This module
finds the tables that still exist, but no longer have the rules that we wrote.
"""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Collection

from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.events import NftablesFlag
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_protocol.rate_limit import TokenBucket

_PERIOD_S = 0.25
_URGENT_PERIOD_S = 0.025
_REVIEWS_PER_S = 0.5
_REVIEWS_AT_ONCE = 8
"""The rate limit of reviews. kube-proxy changes nftables for every pod that comes or goes."""


class NftablesWatch:
    """Calls back in a thread, at first and after each change of nftables.

    ``on_change`` learns of every change. ``on_review`` gets the names of the damaged ones among
    our ``tables``, and should check for missing ones. It is called less often while the changes
    continue, unless ``is_urgent`` returns that clients would suffer at once if a table were gone.
    """

    def __init__(
        self,
        on_change: Callable[[], None],
        on_review: Callable[[Collection[str]], None],
        tables: Collection[str],
        is_urgent: Callable[[], bool],
    ) -> None:
        self._on_change = on_change
        self._on_review = on_review
        self._tables = tables
        self._is_urgent = is_urgent
        self._is_closed = False
        threading.Thread(target=self._run, name="nftables-watch", daemon=True).start()

    def close(self) -> None:
        """Let the thread end."""
        self._is_closed = True

    def _run(self) -> None:
        limit = TokenBucket(_REVIEWS_PER_S, _REVIEWS_AT_ONCE)
        needs_review = False
        with contextlib.closing(NftablesFlag()) as flag:
            while not self._is_closed:
                if flag.take():
                    needs_review = True
                    self._on_change()
                if needs_review and (self._is_urgent() or limit.take(time.monotonic())):
                    needs_review = False
                    self._on_review(_damaged_tables(self._tables))
                time.sleep(_URGENT_PERIOD_S if self._is_urgent() else _PERIOD_S)


def _damaged_tables(names: Collection[str]) -> set[str]:
    try:
        with contextlib.closing(Netfilter()) as kernel:
            generation = kernel.generation()
            damaged = {
                table.name
                for table in _all_tables(kernel)
                if table.name in names and _is_damaged(kernel, table)
            }
            # We may have replaced a table in between. Any transaction leads to another look.
            return damaged if kernel.generation() == generation else set()
    except OSError:
        return set()  # The owners of the tables report that nftables does not work.


def _all_tables(kernel: Netfilter) -> list[nft.Table]:
    # ``skip=0`` keeps the 4-byte netfilter header, whose first byte is the family.
    return [
        nft.Table(reply[0], decode.text(dict(attributes(reply[4:]))[nft.TABLE_NAME]))
        for reply in kernel.dump(nft.message(nft.GETTABLE, nft.DUMP, socket.AF_UNSPEC), skip=0)
    ]


def _is_damaged(kernel: Netfilter, table: nft.Table) -> bool:
    """Return whether a saved rule set was loaded into the table, or its rules were flushed."""
    if kernel.finds(table.find_copy()):
        return True
    # One rule is enough, so the dump gets a socket of its own and is not read to the end.
    with contextlib.closing(Netfilter()) as reader:
        return kernel.finds(table.find_genuine()) and not any(reader.dump(table.list_rules()))
