"""Load, plan, apply: one loop for everything, which changes wake. What fails is tried again after growing pauses.

Order matters: a key ring before the CarpNodes that name its keys, the CarpNode of the node that should become master before
the others, and Events before the status that shows the next operator that they exist.
CarpNodes come before Events and statuses, which only people read.
"""

__all__ = ["Reconciler"]

import asyncio
import contextlib
import logging
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from carp_common.backoff import Backoff
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import NO_KEYS
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError, Json
from carp_operator.kube.bodies import (
    carp_node_body,
    event_body,
    group_body,
    pool_status_body,
    ring_body,
    service_status_patch,
    spread_status_patch,
    status_body,
    unserved_status_patch,
)
from carp_operator.kube.sealing import seal
from carp_operator.metrics import Metrics
from carp_operator.plan.events import Event
from carp_operator.plan.keys import keys_for
from carp_operator.plan.planner import CarpNodeWrite, Plan, Planner
from carp_operator.plan.service_backoff import StatusWrite
from carp_operator.plan.services import GroupWrite, ServicePlan, ServicePlanner
from carp_operator.plan.world import Changes, KeyRing

from .cache import Cache, Kind

_PARALLEL = 4
"""Requests at a time: more gains nothing (one Python process encodes them all) and floods an API server after an outage."""
_RETRY_S = (0.4, 30.0)
"""First and longest wait after a failure."""
_LONGEST_WAIT_S = 60.0
"""The loop goes round at least this often, to show that it lives."""
_GATHER_S = 0.05
"""After a report the others' are on their way: one status for all of them is enough. What users ask for does not wait."""
_LONG_ROUND_S = 0.5
_LONGEST_REST_S = 5.0
_REST = 2.0
"""If users change more during a long round, the operator rests for twice as long. So it writes a CarpNode once for many new Services."""
_NEWS_PAUSE_S = 0.2
_MANY_NEWS = 20
"""If more Events than this wait to say which node serves a Service, the operator pauses after each. The addresses come first."""
_EVENTS_NAMESPACE = "default"
"""Where Events about cluster-scoped objects belong; the API server refuses them elsewhere."""
_REFUSED_ENTRY = re.compile(r"is invalid: \[?spec\.groups\[(\d+)\]")
_FULL = re.compile(
    r"spec\.groups: Too many|request is too large|Request entity too large|message larger than max"
)
"""What the schema, etcd, the API server and its client for etcd say about a CarpNode that holds too much."""

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class Reconciler:
    """``run`` it; ``wake`` it after every change of the cache."""

    def __init__(
        self,
        api: Api,
        cache: Cache,
        planner: Planner,
        metrics: Metrics,
        namespace: str,
        identity: str,
        services: ServicePlanner | None = None,
    ) -> None:
        """``services``: None if Services get no addresses here."""
        self._api = api
        self._cache = cache
        self._planner = planner
        self._services = services
        self._metrics = metrics
        self._namespace = namespace
        self._identity = identity
        self._woken = asyncio.Event()
        self._backoff = Backoff(*_RETRY_S)
        self._news: asyncio.Queue[Event] = asyncio.Queue()
        """Events that nothing waits for."""
        self._services_timer: asyncio.TimerHandle | None = None
        self._failed: list[Changes] = []
        self._retry_at = 0.0
        """When to try again what is owed (monotonic)."""
        self.last_step_s = time.monotonic()
        """When a round began or a request ended (monotonic). A loop that hangs is restarted, but not one with thousands of slow writes."""

    def wake(self) -> None:
        self._woken.set()

    async def run(self) -> None:
        """Until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._write_news())
            await self._go_round()

    async def _write_news(self) -> None:
        while True:
            await self._write_event(await self._news.get())
            if self._news.qsize() > _MANY_NEWS:
                await asyncio.sleep(_NEWS_PAUSE_S)

    async def _go_round(self) -> None:
        again_in_s: float | None = 0.0
        while True:
            await self._wait(again_in_s)
            if self._cache.only_reports():
                await asyncio.sleep(_GATHER_S)
            began_s = self.last_step_s = time.monotonic()
            again_in_s = await self._round()
            if not self._failed:
                self._backoff.reset()
            lasted_s = time.monotonic() - began_s
            if lasted_s > _LONG_ROUND_S and self._cache.users_changed():
                await asyncio.sleep(min(_REST * lasted_s, _LONGEST_REST_S))

    async def _wait(self, longest_s: float | None) -> None:
        """Until woken, or until something must be looked at or tried again."""
        waits = [_LONGEST_WAIT_S] if longest_s is None else [_LONGEST_WAIT_S, longest_s]
        if self._failed:
            waits.append(self._retry_at - time.monotonic())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(waits)):
                await self._woken.wait()
        self._woken.clear()

    async def _round(self) -> float | None:
        """Plan and apply what changed. Returns the seconds after which to look again."""
        if self._failed and time.monotonic() >= self._retry_at:
            for owed in self._failed:
                self._cache.give_back(owed)
            self._failed = []
        changes = self._cache.take_changes()
        if not self._services or not changes.concern_services:
            return await self._run_groups(changes)

        # The groups of Services are written first, so that the same round can bring them to the nodes.
        plan = self._services.plan(self._cache.world, time.time())
        errors = await _each(plan.groups, self._write_group)
        errors += await _each(plan.empty_groups, self._delete_group)
        newer = self._cache.take_changes()
        changes.add(newer)
        if newer.concern_services:  # Some of these changes are the writes above. They end, because the next plan has nothing to write.
            self._plan_services_again()
        if (
            self._services_timer is not None
        ):  # Each plan knows all deadlines, so one timer is enough.
            self._services_timer.cancel()
        if plan.again_in_s is not None:
            self._services_timer = asyncio.get_running_loop().call_later(
                plan.again_in_s, self._plan_services_again
            )

        again_in_s = await self._run_groups(changes)
        errors += await self._report_on_services(plan)
        if errors:
            self._retry_later(Changes(services=True), errors[0])
        return again_in_s

    async def _report_on_services(self, plan: ServicePlan) -> list[ApiError]:
        """Write Events and the statuses of Services and pools. Returns what went wrong."""
        warnings = [event for event in plan.events if event.warning]
        news = [event for event in plan.events if not event.warning]
        outage_events = [event for write in plan.unserved for event in write.events]

        # An Event comes before the condition that records it, or an operator that dies between the two would lose it.
        errors = await _each(warnings, self._write_event)
        errors += await _each(
            plan.services, lambda write: self._write_service(write, service_status_patch(write))
        )
        errors += await _each(
            plan.spread, lambda write: self._write_service(write, spread_status_patch(write))
        )
        errors += await _each(outage_events, self._write_event)
        errors += await _each(
            plan.unserved, lambda write: self._write_service(write, unserved_status_patch(write))
        )
        for (
            event
        ) in news:  # There can be one for each Service, so the next round does not wait for them.
            self._news.put_nowait(event)
        errors += await _each(plan.pools, self._write_pool_status)
        return errors

    def _plan_services_again(self) -> None:
        self._cache.give_back(Changes(services=True))
        self.wake()

    async def _run_groups(self, changes: Changes) -> float | None:
        """Plan and apply what changed about groups. Returns the seconds after which to look again."""
        started = time.monotonic()
        plan = self._planner.plan(self._cache.world, changes, time.time())
        if not _writes_anything(plan):
            return plan.again_in_s
        errors = await self._apply(plan)
        self._metrics.reconciles.labels("error" if errors else "ok").inc()
        self._metrics.duration.observe(time.monotonic() - started)
        self._metrics.last_reconcile.set_to_current_time()
        if errors:
            self._retry_later(changes, errors[0])
        if self._services and plan.statuses:
            self.wake()  # a Service may wait for its group to run
        return plan.again_in_s

    def _retry_later(self, changes: Changes, error: ApiError) -> None:
        """What could not be written is tried again later; what changes meanwhile does not wait for it."""
        delay_s = self._backoff.next_s()
        self._failed.append(changes)
        self._retry_at = time.monotonic() + delay_s
        _log.warning("not everything could be written, trying again in %.1f s: %s", delay_s, error)

    async def _apply(self, plan: Plan) -> list[ApiError]:
        """Returns what went wrong. One object that cannot be written holds up no other, and no CarpNode names a key that is not stored."""
        keyless: set[str] = set()

        async def write_ring(item: tuple[CarpGroup, KeyRing]) -> None:
            try:
                await self._write_ring(item)
            except ApiError:
                keyless.add(item[0].name)
                raise

        errors = await _each(plan.rings, write_ring)
        writes = (
            [self._without_changes_of(keyless, write) for write in plan.carp_nodes]
            if keyless
            else plan.carp_nodes
        )
        errors += await _each(filter(None, writes), self._write_carp_node)
        errors += await _each(plan.events, self._write_event)
        errors += await _each(plan.statuses, self._write_status)
        return errors

    def _without_changes_of(self, names: set[str], write: CarpNodeWrite) -> CarpNodeWrite | None:
        """These groups stay as they are on the node. None if nothing else changes there."""
        known = self._cache.world.carp_nodes.get(write.name)
        held = known.spec_groups if known else {}
        planned = {entry["name"]: entry for entry in write.groups if entry["name"] not in names}
        # A write replaces the whole list, so leaving these groups out would stop them on the node.
        kept = {name: dict(entry) for name, entry in held.items() if name in names}
        groups = planned | kept
        is_unchanged = known is not None and groups == held and write.roll_call == known.roll_call
        if is_unchanged:
            return None
        return replace(write, groups=tuple(groups[name] for name in sorted(groups)))

    async def _write_group(self, write: GroupWrite) -> None:
        assert self._services is not None
        if write.version:
            stored = await self._write(
                Kind.GROUP,
                partial(self._api.replace_group, version=write.version),
                paths.carp_group(write.name),
                group_body(write),
            )
        else:
            stored = await self._write(
                Kind.GROUP, self._api.create, paths.carp_groups(), group_body(write)
            )
        self._services.note(write, stored["spec"])
        self._cache.put(Kind.GROUP, stored)

    async def _delete_group(self, group: CarpGroup) -> None:
        assert group.made is not None
        body = {"metadata": {"name": group.name, "uid": group.uid}}
        try:
            await self._request(
                partial(
                    self._api.delete, paths.carp_group(group.name), group.uid, group.made.version
                )
            )
        except ApiError as error:
            if not error.is_missing:
                raise
        self._cache.drop(Kind.GROUP, body)

    async def _write_service(self, write: StatusWrite, patch: Json) -> None:
        assert self._services is not None
        service = write.service
        path = f"{paths.service(service.namespace, service.name)}/status"
        try:
            self._cache.put(
                Kind.SERVICE,
                await self._write(Kind.SERVICE, self._api.merge_strategic, path, patch),
            )
        except ApiError as error:
            if error.is_missing:
                return
            raise
        if fight := self._services.note_status(write, time.time()):
            await self._write_event(fight)

    async def _write_pool_status(self, item: tuple[str, Json]) -> None:
        name, status = item
        try:
            stored = await self._write(
                Kind.POOL,
                self._api.store_status,
                paths.carp_pool(name),
                pool_status_body(name, status),
            )
        except ApiError as error:
            if error.is_missing:
                return
            raise
        self._cache.put(Kind.POOL, stored)

    async def _write_ring(self, item: tuple[CarpGroup, KeyRing]) -> None:
        group, ring = item
        body = ring_body(group, ring, self._namespace)
        version = self._cache.ring_versions.get(group.name)
        if version is None:
            made = await self._write(
                Kind.SECRET, self._api.create, paths.secrets(self._namespace), body
            )
        else:
            body["metadata"]["resourceVersion"] = version
            made = await self._write(
                Kind.SECRET,
                self._api.replace,
                paths.secret(self._namespace, body["metadata"]["name"]),
                body,
            )
        self._cache.put(Kind.SECRET, made)
        step = "has a new key ring" if version is None else "takes a step of its key rotation"
        _log.info(
            "group %s %s",
            group.name,
            step,
            extra={"fields": {"group": group.name, "sign": ring.sign}},
        )

    async def _write_carp_node(self, write: CarpNodeWrite) -> None:
        known = self._cache.world.carp_nodes.get(write.name)
        keys = keys_for(self._cache.world, write.name, write.groups)
        body = carp_node_body(
            write, await asyncio.to_thread(seal, write.name, keys, known.keys if known else NO_KEYS)
        )
        applied = await self._store_entries(write.name, body, known.spec_groups if known else {})
        self._cache.put_answer(Kind.CARP_NODE, body, applied)

    async def _store_entries(
        self, node: str, body: Json, held: Mapping[str, Mapping[str, Any]]
    ) -> Json:
        """The API server refuses a whole CarpNode for one entry. That one stays as it is ``held``, or goes if that is refused too."""
        entries = list(body["spec"]["groups"])
        fallbacks = dict(held)
        while True:
            attempt = body | {"spec": body["spec"] | {"groups": entries}}
            try:
                return await self._write(
                    Kind.CARP_NODE, self._api.store_spec, paths.carp_node(node), attempt
                )
            except ApiError as error:
                # Only the first place counts, because the message goes on with values that a user wrote.
                refused = _REFUSED_ENTRY.search(str(error))
                new_names = [entry["name"] for entry in entries if entry["name"] not in held]
                if refused and int(refused[1]) < len(entries):
                    index = int(refused[1])
                    name = entries.pop(index)["name"]
                    _log.error(
                        "the entry of group %s cannot be written for node %s: %s", name, node, error
                    )
                    if name in fallbacks:  # Each is tried once, so the loop ends.
                        entries.insert(index, fallbacks.pop(name))
                elif not refused and new_names and _FULL.search(str(error)):
                    # We do not know how much fits, so each attempt leaves out half of the new groups. Those that run stay.
                    waiting = set(new_names[len(new_names) // 2 :])
                    entries = [entry for entry in entries if entry["name"] not in waiting]
                    _log.error(
                        "the CarpNode %s is full, so %d new groups wait: %s",
                        node,
                        len(waiting),
                        error,
                    )
                else:
                    raise

    async def _write_status(self, item: tuple[str, Json]) -> None:
        name, status = item
        body = status_body(name, status)
        try:
            applied = await self._write(
                Kind.GROUP, self._api.store_status, paths.carp_group(name), body
            )
        except ApiError as error:
            if error.is_missing:
                return  # the group went meanwhile
            raise
        self._cache.put_answer(Kind.GROUP, body, applied)

    async def _write_event(self, event: Event) -> None:
        namespace = event.namespace or _EVENTS_NAMESPACE
        body = event_body(event, namespace, self._identity, time.time())
        log = _log.warning if event.warning else _log.info
        log(
            "%s: %s: %s",
            event.group,
            event.reason,
            event.note,
            extra={"fields": {"group": event.group, "reason": str(event.reason)}},
        )
        try:
            await self._write("Event", self._api.create, paths.events(namespace), body)
        except ApiError as error:
            if not error.is_conflict:  # another operator has written it already
                _log.warning("an Event was not written: %s", error)

    async def _write(
        self, kind: str, method: Callable[[str, Json], Json], path: str, body: Json
    ) -> Json:
        try:
            answer = await self._request(partial(method, path, body))
        except ApiError:
            self._metrics.writes.labels(str(kind), "error").inc()
            raise
        self._metrics.writes.labels(str(kind), "ok").inc()
        return answer

    async def _request(self, send: Callable[[], _T]) -> _T:
        try:
            return await asyncio.to_thread(send)
        except ApiError as error:
            await asyncio.sleep(
                error.retry_after_s
            )  # The next object would go to the same overloaded server.
            raise
        finally:
            self.last_step_s = time.monotonic()


def _writes_anything(plan: Plan) -> bool:
    return bool(plan.rings or plan.carp_nodes or plan.statuses or plan.events)


async def _each(items: Iterable[_T], write: Callable[[_T], Awaitable[None]]) -> list[ApiError]:
    """Write every item, in order, a few at a time. Returns what went wrong."""
    queue = iter(items)
    errors: list[ApiError] = []

    async def work() -> None:
        for item in queue:
            try:
                await write(item)
            except ApiError as error:
                errors.append(error)

    await asyncio.gather(*(work() for _ in range(_PARALLEL)))
    return errors
