"""Runs kopf with the handlers of ``handlers.py``, and finds out what kopf does not report to a handler.

kopf does not report that a list is complete, that a watch has broken, or what was deleted meanwhile. We see all that in the answers
that its HTTP session gets.
"""

__all__ = [
    "GROUPS",
    "SERVICES",
    "WatchError",
    "Watches",
    "check_definitions",
    "fill_cache",
    "refresh_api_servers",
    "relist",
    "relist_kind",
]

import asyncio
import logging
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any

import kopf
from yarl import URL

from carp_operator.api.errors import OperatorError
from carp_operator.api.names import CONTROLLER, GROUP, VERSION
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError, Json, Listing
from carp_operator.kube.async_api import with_retries
from carp_operator.kube.session import open_session
from carp_operator.plan.world import Changes

from . import handlers
from .cache import Cache, Kind, VersionedCache
from .control_plane import find_api_servers, find_control_plane
from .handlers import CONNECT_TIMEOUT_S, RECONNECT_S, SECRET_FIELDS, SERVER_TIMEOUT_S

GROUPS = {
    "carpgroups": Kind.GROUP,
    "carpnodes": Kind.CARP_NODE,
    "nodes": Kind.NODE,
    "secrets": Kind.SECRET,
}
SERVICES = {"services": Kind.SERVICE, "namespaces": Kind.NAMESPACE, "carppools": Kind.POOL}
"""The kinds that the two registries of ``handlers.py`` watch, by the plural of their names."""
_FIRST_S = 20.0
"""Every kind must be watched this long after kopf has started, or after the last page of its first list."""
_AGAIN_S = SERVER_TIMEOUT_S + 60.0
"""The next watch of a kind must be accepted this long after the one before."""
_CANCEL_S = 1.0
_REFUSED_S = 60.0
"""kopf waits for as long as an overloaded API server asks, which is at most this long."""


_log = logging.getLogger(__name__)


class WatchError(OperatorError):
    """Changes do not arrive any more; the text says why."""


class Watches:
    """One run of kopf. It fills the cache and calls ``wake`` after each change.

    It calls ``relist`` when the cache may have missed something: after kopf has listed a kind again, because kopf does not report what
    was deleted meanwhile, and after a watch that broke, because the API server may have come back with an older etcd.
    ``namespace``: where objects that belong to one are watched; None: everywhere.
    ``registry`` has the handlers for the kinds in ``watched``. You need not name it for GROUPS and SERVICES.
    """

    def __init__(
        self,
        api: Api,
        cache: VersionedCache,
        wake: Callable[[], None],
        relist: Callable[[], None],
        namespace: str | None,
        watched: Mapping[str, Kind] = GROUPS,
        *,
        registry: kopf.OperatorRegistry | None = None,
        streaming_changed: Callable[[], None] = lambda: None,
    ) -> None:
        self._api = api
        self._cache = cache
        self._wake = wake
        self._relist = relist
        self._namespace = namespace
        self._watched = watched
        if registry is None:
            registry = handlers.SERVICES if watched == SERVICES else handlers.GROUPS
        self._registry = registry
        self.has_listed = asyncio.Event()
        """The cache has the first list of every kind, so an object that it lacks does not exist."""
        self._in_cache: set[Kind] = set()
        self._streaming: set[Kind] = set()
        self._streaming_changed = streaming_changed

        # Only the thread of kopf changes the rest once it runs.
        self._first_lists: dict[str, list[Json]] = {name: [] for name in watched}
        """The objects so far of each first list that is not complete."""
        self._listed_again: set[str] = set()
        """Kinds that kopf has listed again and does not watch yet."""
        self._accepted: set[str] = set()
        self._due: dict[str, float] = {}
        """Until when the API server must accept the next watch of each kind (monotonic)."""
        self._credentials_refused = False

    @property
    def are_open(self) -> bool:
        """Whether changes of every kind arrive."""
        return self._accepted == self._watched.keys()

    @property
    def are_streaming(self) -> bool:
        """Whether every watch is connected at this moment.

        Unlike ``are_open``, this is false while kopf reconnects, even for a few milliseconds.
        """
        return len(self._streaming) == len(self._watched)

    async def run(self) -> None:
        """Fill the cache with what happens and call ``wake``, until cancelled. If the watches end or do not begin: WatchError."""
        self._due = dict.fromkeys(self._watched, time.monotonic() + _FIRST_S)
        work = asyncio.create_task(self._run_kopf())
        try:
            while not work.done():
                name = min(self._due, key=self._due.__getitem__)
                if (left_s := self._due[name] - time.monotonic()) <= 0:
                    raise WatchError(f"the API server has not accepted a watch of {name} in time")
                await asyncio.wait({work}, timeout=left_s)
            await work
        finally:
            work.cancel()

    async def _run_kopf(self) -> None:
        """It gets a thread and an event loop of its own, because it takes over the loop in which it runs."""
        runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        loop = runner.get_loop()
        loop.set_exception_handler(_ignore)

        def run() -> None:
            with runner:
                loop.run_forever()
                while tasks := asyncio.all_tasks(
                    loop
                ):  # a watcher of kopf that is cancelled between two requests goes on
                    for task in tasks:
                        task.cancel()
                    loop.run_until_complete(asyncio.wait(tasks, timeout=_CANCEL_S))

        thread = threading.Thread(target=run, name="kopf", daemon=True)
        thread.start()
        operator = asyncio.run_coroutine_threadsafe(self._operate(asyncio.get_running_loop()), loop)
        try:
            await asyncio.wrap_future(operator)
        except Exception as error:
            why = (
                "the API server does not accept the credentials"
                if self._credentials_refused
                else _reason(error)
            )
            raise WatchError(f"the watches ended: {why}") from error
        finally:
            loop.call_soon_threadsafe(loop.stop)
        raise WatchError("the watches ended, and kopf does not say why")

    async def _operate(self, main: asyncio.AbstractEventLoop) -> None:
        """Until the first of kopf's tasks ends. ``kopf.operator`` would wait for all of them, and some do not end."""
        async with open_session(
            self._api,
            partial(self._note_answer, main),
            partial(self._note_page, main),
            partial(self._note_request, main),
        ) as session:

            def deliver(kind: Kind, event: kopf.RawEvent) -> None:
                main.call_soon_threadsafe(self._take_event, kind, event)

            tasks = await kopf.spawn_tasks(
                registry=self._registry,
                memo=handlers.Memo(
                    kopf.AiohttpSession(server=self._api.server, aiohttp_session=session), deliver
                ),
                standalone=True,
                namespaces=[self._namespace] if self._namespace else (),
                clusterwide=self._namespace is None,
                identity=CONTROLLER,  # type: ignore[arg-type]  # its own default needs the name of a user, which a container may not have
            )
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in ended:
                task.result()

    def _note_request(self, main: asyncio.AbstractEventLoop, url: URL) -> None:
        """kopf sends a request. If it is about a watched kind, the last watch of that has ended."""
        if kind := self._watched.get(url.name):
            main.call_soon_threadsafe(self._set_streaming, kind, False)

    def _note_page(self, main: asyncio.AbstractEventLoop, url: URL, page: Json) -> None:
        """kopf has received a page of a list. Its first list of each kind is ours too, which spares the API server a second one."""
        name = url.name
        if name not in self._watched:
            return
        if name not in self._first_lists:
            self._listed_again.add(name)
            return
        if (
            "continue" not in url.query
        ):  # kopf begins again if the connection breaks between two pages.
            self._first_lists[name] = []
        self._first_lists[name] += page.get("items") or ()
        self._due[name] = max(self._due[name], time.monotonic() + _FIRST_S)
        metadata = page.get("metadata") or {}
        if not metadata.get("continue"):
            version = int(metadata.get("resourceVersion") or 0)
            main.call_soon_threadsafe(
                self._take_first_list, self._watched[name], self._first_lists.pop(name), version
            )

    async def _note_answer(self, main: asyncio.AbstractEventLoop, url: URL, status: int) -> None:
        """The API server has begun to answer a request of kopf."""
        if status == HTTPStatus.UNAUTHORIZED:
            self._credentials_refused = (
                True  # kopf closes the other watches, and may report only those.
            )
        if status == HTTPStatus.TOO_MANY_REQUESTS:  # A new run of kopf would begin all lists again.
            for waiting in self._watched.keys() - self._accepted:
                self._due[waiting] = time.monotonic() + _REFUSED_S + _FIRST_S
        name = url.name
        if status != HTTPStatus.OK or name not in self._watched or "watch" not in url.query:
            return
        main.call_soon_threadsafe(
            self._cache.note_version, self._watched[name], url.query.get("resourceVersion")
        )

        now = time.monotonic()
        previous_began_at = self._due[name] - _AGAIN_S
        previous_lasted_s = now - previous_began_at
        previous_has_broken = (
            name in self._accepted and previous_lasted_s < SERVER_TIMEOUT_S - CONNECT_TIMEOUT_S
        )
        self._accepted.add(name)
        main.call_soon_threadsafe(self._set_streaming, self._watched[name], True)
        if name in self._listed_again:
            self._listed_again.remove(name)
            if not self._listed_again:  # Our list covers all kinds, so one is enough.
                main.call_soon_threadsafe(self._relist)
        elif previous_has_broken:
            main.call_soon_threadsafe(self._relist)

        # kopf asks for the next watch without a pause, so a proxy that closes every stream would keep both sides busy.
        pause_s = max(0.0, RECONNECT_S - previous_lasted_s)
        self._due[name] = now + pause_s + _AGAIN_S
        await asyncio.sleep(pause_s)

    def _set_streaming(self, kind: Kind, is_streaming: bool) -> None:
        if is_streaming:
            self._streaming.add(kind)
        else:
            self._streaming.discard(kind)
        self._streaming_changed()

    def _take_first_list(self, kind: Kind, bodies: list[Json], version: int) -> None:
        self._cache.replace_all(kind, bodies, version)
        self._in_cache.add(kind)
        if len(self._in_cache) == len(self._watched):
            self.has_listed.set()

    def _take_event(self, kind: Kind, event: kopf.RawEvent) -> None:
        if event["type"] == "DELETED":
            self._cache.drop(kind, event["object"])
        else:
            self._cache.put(kind, event["object"])
        self._wake()


def _ignore(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """kopf 1.45 breaks its own assertion when it stops while a watch begins. What ends the watches is raised elsewhere."""
    _log.debug("kopf: %s", context["message"])


def _reason(error: BaseException) -> str:
    """What the API server said, or what happened to the connection."""
    return str(getattr(error, "message", None) or error) or repr(error)


async def check_definitions(api: Api, *, services: bool = False) -> None:
    """ApiError unless the API server names our kinds in its discovery. kopf reads that once, and watches only what it finds."""
    groups = await asyncio.to_thread(api.get, "/apis")
    resources: Json = {}
    if any(group["name"] == GROUP for group in groups.get("groups") or ()):
        resources = await asyncio.to_thread(api.get, f"/apis/{GROUP}/{VERSION}")
    wanted = {"carpgroups", "carpnodes"} | ({"carppools"} if services else set())
    if not wanted <= {resource["name"] for resource in resources.get("resources") or ()}:
        raise ApiError(
            404,
            "NotFound",
            "the API server does not know all kinds of kubecarp; "
            "install the CustomResourceDefinitions of this release",
        )


async def fill_cache(api: Api, cache: Cache, namespace: str, *, services: bool = False) -> None:
    """Fill a cache once, without watches. ApiError."""
    await check_definitions(api, services=services)
    await relist(api, cache, namespace, services=services)


async def relist(api: Api, cache: Cache, namespace: str, *, services: bool = False) -> None:
    """Bring the cache up to date with lists of our own, which also show what was deleted. ApiError.

    WatchError if etcd was restored. The cache would reject every older object then, and the watches wait for versions that do not exist.
    """
    where = {
        Kind.GROUP: paths.carp_groups(),
        Kind.NODE: paths.nodes(),
        Kind.CARP_NODE: paths.carp_nodes(),
        Kind.SECRET: paths.secrets(namespace),
    }
    if services:
        where |= {
            Kind.POOL: paths.carp_pools(),
            Kind.NAMESPACE: paths.namespaces(),
            Kind.SERVICE: paths.services(),
        }
        await refresh_api_servers(api, cache)
    for kind, path in where.items():
        await relist_kind(api, cache, kind, path)


async def relist_kind(api: Api, cache: VersionedCache, kind: Kind, path: str) -> None:
    """Bring one kind up to date. Raises ApiError and WatchError, as ``relist`` does."""
    seen = cache.seen(kind)
    fields = SECRET_FIELDS if kind is Kind.SECRET else ""
    bodies, version = await _list(api, Listing(path, fields))
    if seen.is_undone_by(bodies, version):
        raise WatchError(
            f"the API server has an older state of {kind}s than before, as after a restore of etcd"
        )
    cache.replace_all(kind, bodies, version)


async def _list(api: Api, listing: Listing) -> tuple[list[Json], int]:
    """Return the objects and their resourceVersion. A retry continues with the same page."""
    await with_retries(partial(asyncio.to_thread, api.finish, listing))
    return listing.items, listing.version


async def refresh_api_servers(api: Api, cache: Cache) -> None:
    """Read the addresses of the API servers and of the control plane. Raises ApiError."""
    world = cache.world
    api_servers = await find_api_servers(api)
    control_plane = await find_control_plane(api, world.control_plane)
    if (api_servers, control_plane) != (world.api_servers, world.control_plane):
        world.api_servers = api_servers
        world.control_plane = control_plane
        cache.give_back(Changes(services=True))
