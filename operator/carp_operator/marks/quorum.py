"""Tracks which nodes are ready, and which hosts each node reports as silent.

Every replica of the operator needs the votes, but only the leader has the full cache. So this
module runs watches of its own, with a cache that keeps only a few fields of each node.
"""

import asyncio
import logging
import random
from collections.abc import Callable
from typing import TypeVar

from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_operator.api.errors import BadObject
from carp_operator.api.node import read_carp_node, read_node
from carp_operator.controller import handlers
from carp_operator.controller.cache import Body, Kind, VersionedCache
from carp_operator.controller.watch import WatchError, Watches, check_definitions, relist_kind
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError
from carp_operator.marks.silent_hosts import Quorum, Vote, votes_of
from carp_operator.tasks import until_one_ends

_WATCHED = {"nodes": Kind.NODE, "carpnodes": Kind.CARP_NODE}
_RETRY_RANGE_S = (0.5, 1.0)
"""The pause after a failure is a random time in this range."""

_log = logging.getLogger("carp_operator.controller.quorum")
_T = TypeVar("_T")


class QuorumCache(VersionedCache):
    """Keeps the readiness and the votes of each node, and calls ``changed`` if they change."""

    def __init__(self, changed: Callable[[], None]) -> None:
        super().__init__()
        self._changed = changed
        self._ready_uids: dict[str, str] = {}
        self._votes: dict[str, dict[Vote, bool | None]] = {}
        """The votes of each node, as ``Quorum.votes`` has them."""

    def quorum(self) -> Quorum:
        return Quorum(frozenset(self._ready_uids), dict(self._votes))

    def uid_of(self, node: str) -> str:
        """Return the uid of a ready node, or an empty string for any other name."""
        return self._ready_uids.get(node, "")

    def _store(self, kind: Kind, name: str, body: Body) -> None:
        try:
            if kind is Kind.NODE:
                node = read_node(body)
                self._set(self._ready_uids, name, node.uid if node.ready else None)
            else:
                self._set(self._votes, name, _read_votes(body))
        except BadObject:  # The leader logs it.
            self._remove(kind, name)

    def _remove(self, kind: Kind, name: str) -> None:
        if kind is Kind.NODE:
            self._set(self._ready_uids, name, None)
        else:
            self._set(self._votes, name, None)

    def _set(self, values: dict[str, _T], name: str, value: _T | None) -> None:
        if value == values.get(name):
            return
        if value is None:
            del values[name]
        else:
            values[name] = value
        self._changed()


def _read_votes(body: Body) -> dict[Vote, bool | None] | None:
    """Parse only the part of a CarpNode with the votes. The rest is large and would take long."""
    detour = salvage(k8s.CustomObject, body).status.get("detour")
    return votes_of(read_carp_node({"metadata": body["metadata"], "status": {"detour": detour}}))


class QuorumWatch:
    """Keeps a ``QuorumCache`` up to date. Calls ``changed`` when ``quorum()`` may have changed."""

    def __init__(self, api: Api, changed: Callable[[], None]) -> None:
        self._api = api
        self._changed = changed
        self._cache = QuorumCache(changed)
        self._watches: Watches | None = None

    def quorum(self) -> Quorum | None:
        """Return the current votes, or None while they may be stale because a watch is down."""
        watches = self._watches
        if watches and watches.has_listed.is_set() and watches.are_streaming:
            return self._cache.quorum()
        return None

    def uid_of(self, node: str) -> str:
        """Return the uid of a ready node, or an empty string for any other name."""
        return self._cache.uid_of(node)

    async def run(self) -> None:
        """Watch until cancelled. If the watches end, start over with an empty cache."""
        last_message = None
        while True:
            pause_s = random.uniform(*_RETRY_RANGE_S)  # noqa: S311  jitter
            try:
                await self._watch()
            except (ApiError, WatchError) as error:
                has_worked = self._watches is not None and self._watches.are_open
                if has_worked or str(error) != last_message:
                    _log.warning("this replica marks no pods until it can watch nodes: %s", error)
                last_message = str(error)
                if isinstance(error, ApiError):
                    pause_s += error.retry_after_s
            self._watches = None
            self._changed()
            await asyncio.sleep(pause_s)

    async def _watch(self) -> None:
        await check_definitions(self._api)
        needs_list = asyncio.Event()
        self._cache = QuorumCache(self._changed)
        self._watches = Watches(
            self._api,
            self._cache,
            wake=lambda: None,  # The cache reports those changes that matter.
            relist=needs_list.set,
            namespace=None,
            watched=_WATCHED,
            registry=handlers.QUORUM,
            streaming_changed=self._changed,
        )
        await until_one_ends(self._watches.run(), self._relist_when(needs_list))

    async def _relist_when(self, needs_list: asyncio.Event) -> None:
        """List the objects again after a watch has broken.

        A new watch normally resumes where the broken one ended, and delivers the missed changes.
        The list is a safeguard for when it cannot: it reveals objects that were deleted in the gap,
        and shows whether etcd was restored from a backup. ``quorum()`` does not wait for the list,
        because the watch delivers the missed votes sooner.
        """
        while True:
            await needs_list.wait()
            needs_list.clear()
            pause_s = random.uniform(*_RETRY_RANGE_S)  # noqa: S311  jitter
            try:
                await relist_kind(self._api, self._cache, Kind.NODE, paths.nodes())
                await relist_kind(self._api, self._cache, Kind.CARP_NODE, paths.carp_nodes())
            except ApiError as error:
                _log.debug("the nodes could not be listed after a broken watch: %s", error)
                needs_list.set()
                pause_s += error.retry_after_s
            await asyncio.sleep(pause_s)
