"""Finds out whether the rules of kube-proxy still send connections to certain pods.

The detour stops translating a frontend when kube-proxy can no longer choose its dead pods. And
it serves a spread address only from pods that kube-proxy has not dropped.

The layout of the rules depends on the mode and the version of kube-proxy. But in every layout, the
address of a pod appears as raw bytes at an offset that is a multiple of four. This module therefore
searches for those bytes and parses nothing, so it does not tell the Services of a pod apart.
"""

import contextlib
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_rules, legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_detour.kernel.access import Kernel

_ENDPOINT_CHAINS = b"KUBE-SEP-"
"""Only these chains of iptables count, because CNI plugins name pods in the same table."""
_PAUSE_FACTOR = 200
"""The shortest pause of a thrifty reader after a search, as a multiple of its processor time."""
_CONCLUSIVE_MISSES = 3
"""How many interrupted searches in a row have to miss a pod before it counts as missing.

On a node whose firewall changes all the time, no search is ever complete. But a search skips only
a few of thousands of rules, and other ones each time.
"""


class Search(NamedTuple):
    """The result of one search."""

    sought: frozenset[bytes]
    found: frozenset[bytes]
    skippable: frozenset[bytes] = frozenset()
    """The pods that the search may only have skipped, because the rules changed meanwhile."""

    @property
    def missing(self) -> frozenset[bytes]:
        """The pods that the rules are known to lack."""
        return self.sought - self.found - self.skippable


class ProxyReader:
    """Searches the rules of kube-proxy every ``period_s``, while there are pods to look for.

    It uses a thread, because the lease of our own rules could expire during a search. A reader
    that runs all the time ``is_thrifty``, and searches less often in a large cluster.
    """

    def __init__(self, kernel: Kernel, period_s: float, *, is_thrifty: bool = False) -> None:
        self._pause_factor = _PAUSE_FACTOR if is_thrifty else 0
        self._kernel = kernel
        self._period_s = period_s
        self._read_at = 0.0
        self._thread: threading.Thread | None = None
        self._result: Search | None = None
        self._misses: dict[bytes, int] = {}

    def poll(self, pods: frozenset[bytes], now: float) -> Search | None:
        """Start a search for these pods if one is due. Return each finished search once."""
        if self._thread and self._thread.is_alive():
            return None
        result = self._result
        self._result = None
        if not pods:
            self._read_at = now + self._period_s
        elif now >= self._read_at:
            self._read_at = now + self._period_s
            self._thread = threading.Thread(
                target=self._search, args=(pods, now), name="proxy", daemon=True
            )
            self._thread.start()
        return result

    def _search(self, pods: frozenset[bytes], began: float) -> None:
        with contextlib.closing(self._kernel.connect()) as netfilter, contextlib.suppress(OSError):
            self._result = self._conclude(search_rules(netfilter, pods))
        self._read_at = max(self._read_at, began + self._pause_factor * time.thread_time())

    def _conclude(self, search: Search) -> Search:
        """Count the misses of each pod, and stop excusing those that have had too many."""
        not_found = search.sought - search.found
        self._misses = {pod: self._misses.get(pod, 0) + 1 for pod in not_found}
        excused = (pod for pod in search.skippable if self._misses[pod] < _CONCLUSIVE_MISSES)
        return search._replace(skippable=frozenset(excused))


def search_rules(netfilter: Netfilter, pods: frozenset[bytes]) -> Search:
    """Look for the packed addresses in the rules of kube-proxy. Raises OSError."""
    generation = netfilter.generation()
    found = pods_in_rules(netfilter, pods)
    is_complete = netfilter.generation() == generation
    return Search(pods, found, skippable=frozenset() if is_complete else pods - found)


def pods_in_rules(netfilter: Netfilter, pods: frozenset[bytes]) -> frozenset[bytes]:
    """Return those of the packed addresses that occur in the rules of kube-proxy.

    This can take seconds in a large cluster. Raises OSError.
    """
    found = set[bytes]()
    for family in Family:
        by_last_word = defaultdict(list)
        for pod in pods:
            if Family.of(pod) == family:
                by_last_word[int.from_bytes(pod[-4:], sys.byteorder)].append(pod)
        last_words = set(by_last_word)
        for chunk in _rule_chunks(netfilter, family.af) if last_words else ():
            for word in last_words.intersection(memoryview(chunk).cast("I")):
                found.update(pod for pod in by_last_word[word] if pod in chunk)
    return frozenset(found)


def _rule_chunks(netfilter: Netfilter, nft_family: int) -> Iterator[bytes]:
    """Yield the rules of the modes nftables, iptables-nft and iptables-legacy."""
    own = nft.Table(nft_family, "kube-proxy")
    if netfilter.finds(own.find()):
        yield from netfilter.dump(own.list_rules())
        for map_name in _maps_with_values(netfilter, own):
            with contextlib.suppress(FileNotFoundError):  # A sync has just replaced the map.
                yield from netfilter.dump(own.list_elements(map_name))
    nat = nft.Table(nft_family, "nat")
    if netfilter.finds(nat.find()):
        yield from (rule for rule in netfilter.dump(nat.list_rules()) if _ENDPOINT_CHAINS in rule)
    for legacy in legacy_rules(nft_family, legacy_table(nft_family, "nat")):
        if legacy.chain.startswith(_ENDPOINT_CHAINS):
            yield legacy.encoded_target


def _maps_with_values(netfilter: Netfilter, table: nft.Table) -> Iterator[str]:
    """Yield the names of the maps whose values are data rather than chains."""
    verdict_type = nft.VERDICT.code.to_bytes(4)
    for answer in netfilter.ask(table.request(nft.GETSET, nft.DUMP)):
        fields = dict(attributes(answer))
        if fields.get(nft.SET_DATA_TYPE, verdict_type) != verdict_type:
            yield decode.text(fields[nft.SET_NAME])
