"""Follows which nodes are ready and which hosts they find silent.

Every replica does this, while only the leader has the cache and its watches. It keeps a few fields of each node, and nothing else.
"""

__all__ = ["JuryWatch"]

import asyncio
import logging
import random
from collections.abc import Callable
from typing import Generic, TypeVar

from carp_operator.api.errors import BadObject
from carp_operator.api.node import read_carp_node, read_node
from carp_operator.kube import paths
from carp_operator.kube.api import ApiError, Json
from carp_operator.kube.quick_api import QuickApi
from carp_operator.plan.silent_hosts import Quorum, Vote, votes_of

_PAUSE_S = (0.5, 1.0)
"""Between a failure and the next list."""

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class _Followed(Generic[_T]):
    """What ``read`` makes of each object of one kind, by name. Objects of which it makes None are left out."""

    def __init__(
        self,
        api: QuickApi,
        path: str,
        read: Callable[[Json], _T | None],
        changed: Callable[[], None],
    ) -> None:
        self._api = api
        self._path = path
        self._read = read
        self._changed = changed
        self.values: dict[str, _T] = {}
        self.is_current = False

    async def run(self) -> None:
        """A list follows each failure, so neither an expired version nor a restored etcd needs a case of its own."""
        logged = ""
        while True:
            asked_s = 0.0
            try:
                version = await self._list()
                while True:
                    version = await self._watch(version)
            except ApiError as error:
                if self.is_current or str(error) != logged:
                    _log.warning(
                        "this replica marks no pods until it can watch %s: %s",
                        self._path.rpartition("/")[2],
                        error,
                    )
                logged = str(error)
                asked_s = error.retry_after_s
            self.is_current = False
            self._changed()
            await asyncio.sleep(asked_s + random.uniform(*_PAUSE_S))  # noqa: S311  jitter

    async def _list(self) -> str:
        self.values = {}
        version = ""
        async for page in self._api.pages(self._path):
            version = page["metadata"]["resourceVersion"]
            for body in page["items"]:
                self._put(body["metadata"]["name"], self._value_of(body))
        self.is_current = True
        self._changed()
        return version

    async def _watch(self, version: str) -> str:
        """Returns the version with which the next watch begins."""
        async for what, body in self._api.changes(self._path, version):
            version = body["metadata"]["resourceVersion"]
            if what == "BOOKMARK":
                continue
            name = body["metadata"]["name"]
            value = None if what == "DELETED" else self._value_of(body)
            if value != self.values.get(name):
                self._put(name, value)
                self._changed()
        return version

    def _value_of(self, body: Json) -> _T | None:
        try:
            return self._read(body)
        except BadObject:  # The leader reports it.
            return None

    def _put(self, name: str, value: _T | None) -> None:
        if value is None:
            self.values.pop(name, None)
        else:
            self.values[name] = value


class JuryWatch:
    """``run`` it. It calls ``changed`` whenever ``jury`` would give another answer."""

    def __init__(self, api: QuickApi, changed: Callable[[], None]) -> None:
        self._ready = _Followed(api, paths.nodes(), _uid_if_ready, changed)
        self._votes = _Followed(api, paths.carp_nodes(), _votes, changed)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._ready.run())
            tasks.create_task(self._votes.run())

    def jury(self) -> Quorum | None:
        """None while changes do not arrive."""
        if self._ready.is_current and self._votes.is_current:
            return Quorum(frozenset(self._ready.values), dict(self._votes.values))
        return None

    def uid_of(self, node: str) -> str:
        return self._ready.values.get(node, "")


def _uid_if_ready(body: Json) -> str | None:
    node = read_node(body)
    return node.uid if node.ready else None


def _votes(body: Json) -> dict[Vote, bool] | None:
    """Most of a CarpNode is about its groups, which would take long to read."""
    detour = (body.get("status") or {}).get("detour")
    return votes_of(read_carp_node({"metadata": body["metadata"], "status": {"detour": detour}}))
