"""Notices that a program has changed nftables, and whether that has damaged our tables.

The kernel's notifications would be too expensive for the host (``events.py``), so a thread asks
for the number of the last transaction. Whoever owns a table notices if it is missing. This module
finds the tables that still exist, but no longer have the rules that we wrote.
"""

import contextlib
import socket
import threading
from collections.abc import Callable, Collection

from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.events import NftablesFlag
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

_PERIOD_S = 0.25
_URGENT_PERIOD_S = 0.025


class NftablesWatch:
    """Calls ``on_change`` in a thread, at first and after each change, with the damaged tables.

    ``tables`` has the names of ours. ``is_urgent`` returns whether clients would suffer at once if
    one of them were gone.
    """

    def __init__(
        self,
        on_change: Callable[[Collection[str]], None],
        tables: Collection[str],
        is_urgent: Callable[[], bool],
    ) -> None:
        self._on_change = on_change
        self._tables = tables
        self._is_urgent = is_urgent
        self._closed = threading.Event()
        threading.Thread(target=self._run, name="nftables-watch", daemon=True).start()

    def close(self) -> None:
        """Let the thread end."""
        self._closed.set()

    def _run(self) -> None:
        with contextlib.closing(NftablesFlag()) as flag:
            while True:
                if flag.take():
                    self._on_change(_damaged_tables(self._tables))
                if self._closed.wait(_URGENT_PERIOD_S if self._is_urgent() else _PERIOD_S):
                    return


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
