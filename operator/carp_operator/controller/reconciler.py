"""The reconcile loop: it plans what has to change in the cluster, and writes that.

There is one loop for all objects, because the VHID and the members of one group depend on all other
groups. A change in the cache wakes the loop. Each round takes the accumulated changes, passes them
to the planners of groups and Services, which do no IO, and carries out their plans. The response to
each write goes straight into the cache, so the next round does not have to wait for the watch.

An object that cannot be written blocks no other object. The changes of a failed round are planned
again after a backoff, and newer changes do not wait for that. ``refusals.py`` tracks the writes
that fail for good, so that users see why they wait.

The order of the writes matters:

- The CarpGroups generated for Services come first, so that the same round can roll them out.
- A key ring (the Secret with a group's keys) comes before the CarpNodes that refer to its keys.
- The CarpNode of the node that should hold a group's addresses comes before the other CarpNodes.
- CarpNodes come before Events and statuses, because nodes act on them and only people read the
  rest. But a status with a new master comes before a mere roll call or change of witnesses.
- An Event comes before the status that records it, so that it is not lost if the operator dies.
"""

import asyncio
import contextlib
import logging
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import TypeVar

from carp_common.documents.group_entry import GroupEntry
from carp_common.documents.json_types import Json
from carp_common.objects.node import NO_KEYS
from carp_common.runtime.backoff import Backoff
from carp_operator.api.group import CarpGroup
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import WriteTarget, Written
from carp_operator.controller.cache import Cache, Kind
from carp_operator.controller.refusals import Refusals, refusal_events
from carp_operator.groups.plan.keys import keys_for
from carp_operator.groups.planner import CarpNodeWrite, Plan, Planner
from carp_operator.groups.status.events import Event
from carp_operator.groups.world import Changes, KeyRing
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.bodies import (
    carp_node_body,
    egress_status_patch,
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
from carp_operator.services.backoff import StatusWrite
from carp_operator.services.planner import GroupWrite, ServicePlan, ServicePlanner

_PARALLEL_WRITES = 4
"""The number of requests that run at the same time.

More would gain nothing, because one Python process encodes them all. They would also flood an API
server after an outage.
"""
_RETRY_S = (0.4, 30.0)
"""The first and the longest pause after a failed round."""
_LONGEST_WAIT_S = 60.0
"""The loop runs at least this often, so that the liveness probe can tell idle from hung."""
_DEBOUNCE_S = 0.05
"""The delay after a node's report, so that one status covers the other nodes' reports too.

A change by a user is not delayed.
"""
_LONG_ROUND_S = 0.5
_LONGEST_BATCH_PAUSE_S = 5.0
_BATCH_PAUSE_FACTOR = 2.0
"""The pause after a long round in which users made more changes, as a multiple of its duration.

The changes accumulate meanwhile, so a CarpNode is written once for many new Services.
"""
_EVENT_PAUSE_S = 0.2
_EVENT_BACKLOG = 20
"""While more Events than this are queued, the background task pauses after each write.

That leaves the API server's capacity to the writes that give Services their addresses.
"""
_EVENTS_NAMESPACE = "default"
"""The API server accepts Events about cluster-scoped objects only in this namespace."""
_EVENTS = WriteTarget(Written.EVENT, "")
"""The one key under which refused writes of Events are tracked. The last write decides."""
_INVALID_ENTRY = re.compile(r"is invalid: \[?spec\.groups\[(\d+)\]")
_TOO_LARGE = re.compile(
    r"spec\.groups: Too many|request is too large|Request entity too large|message larger than max"
)
"""Matches the errors about a CarpNode that is too large.

They come from the schema, etcd, the API server and its etcd client, in that order.
"""

_log = logging.getLogger(__name__)
_T = TypeVar("_T")
_S = TypeVar("_S", bound=StatusWrite)


class Reconciler:
    """The reconcile loop. Start ``run``, and call ``wake`` whenever the cache changes.

    ``services`` is None if the operator gives no addresses to Services.
    """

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
        self._api = api
        self._cache = cache
        self._planner = planner
        self._services = services
        self._metrics = metrics
        self._namespace = namespace
        self._identity = identity
        self._woken = asyncio.Event()
        self._backoff = Backoff(*_RETRY_S)
        self._normal_events: asyncio.Queue[Event] = asyncio.Queue()
        """The deferred Events, which many Services may get at once.

        A background task writes them.
        """
        self._services_timer: asyncio.TimerHandle | None = None
        self._refusals = Refusals(cache)
        self._refused_event: Event | None = None
        self._failed: list[Changes] = []
        self._retry_at = 0.0
        """When the changes in ``_failed`` are planned again (monotonic)."""
        self.last_step_s = time.monotonic()
        """When a round last began or a request last ended (monotonic), for the liveness probe.

        Requests update it too, so that a round with thousands of slow writes does not look hung.
        """

    def wake(self) -> None:
        self._woken.set()

    async def run(self) -> None:
        """Reconcile until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._write_normal_events())
            tasks.create_task(self._retry_refused_event())
            await self._loop()

    async def _write_normal_events(self) -> None:
        while True:
            await self._write_event(await self._normal_events.get())
            if self._normal_events.qsize() > _EVENT_BACKLOG:
                await asyncio.sleep(_EVENT_PAUSE_S)

    async def _retry_refused_event(self) -> None:
        """Send the last refused Event again, to find out when the refusal has ended."""
        while True:
            await asyncio.sleep(_RETRY_S[1])
            if self._refused_event:
                await self._send_event(self._refused_event)

    async def _loop(self) -> None:
        again_in_s: float | None = 0.0
        while True:
            await self._wait(again_in_s)
            if self._cache.only_reports():
                await asyncio.sleep(_DEBOUNCE_S)
            began_s = time.monotonic()
            self.last_step_s = began_s
            again_in_s = await self._reconcile()
            if not self._failed:
                self._backoff.reset()
            duration_s = time.monotonic() - began_s
            if duration_s > _LONG_ROUND_S and self._cache.users_changed():
                await asyncio.sleep(min(_BATCH_PAUSE_FACTOR * duration_s, _LONGEST_BATCH_PAUSE_S))

    async def _wait(self, timeout_s: float | None) -> None:
        """Wait for ``wake``, for the planner's ``timeout_s``, or until a retry is due."""
        waits = [_LONGEST_WAIT_S] if timeout_s is None else [_LONGEST_WAIT_S, timeout_s]
        if self._failed:
            waits.append(self._retry_at - time.monotonic())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(waits)):
                await self._woken.wait()
        self._woken.clear()

    async def _reconcile(self) -> float | None:
        """Plan and write once. Return the delay after which the planner asks to run again."""
        is_retry = bool(self._failed) and time.monotonic() >= self._retry_at
        if is_retry:
            for failed_changes in self._failed:
                self._cache.give_back(failed_changes)
            self._failed = []
        refused_before = set(self._cache.world.refused)
        self._refusals.begin_round(is_retry=is_retry)
        again_in_s = await self._plan_and_write()
        self._refusals.end_round()
        if self._cache.world.refused.keys() != refused_before:
            self.wake()  # Plan again, because conditions show the refused writes.
        return again_in_s

    async def _plan_and_write(self) -> float | None:
        changes = self._cache.take_changes()
        if not self._services or not changes.concern_services:
            return await self._reconcile_groups(changes)

        # The groups of Services are written first, so that this round can bring them to the nodes.
        plan = self._services.plan(self._cache.world, time.time())
        errors = await self._write_all(plan.groups, self._write_group, _group_target)
        errors += await self._write_all(plan.empty_groups, self._delete_group, _group_target)
        newer = self._cache.take_changes()
        changes.add(newer)
        # Our own writes above also cause changes that concern Services. This does not loop forever,
        # because the next plan has nothing to write.
        if newer.concern_services:
            self._plan_services_again()
        # Each plan covers all deadlines, so one timer is enough.
        if self._services_timer is not None:
            self._services_timer.cancel()
        if plan.again_in_s is not None:
            self._services_timer = asyncio.get_running_loop().call_later(
                plan.again_in_s, self._plan_services_again
            )

        again_in_s = await self._reconcile_groups(changes)
        errors += await self._write_service_statuses(plan)
        if errors:
            self._retry_later(Changes(services=True), errors[0])
        return again_in_s

    async def _write_service_statuses(self, plan: ServicePlan) -> list[ApiError]:
        """Write the Events and the statuses of Services and pools, and return the errors."""
        warnings = [event for event in plan.events if not _is_deferrable(event)]
        normal_events = [event for event in plan.events if _is_deferrable(event)]
        outage_events = [event for write in plan.unserved for event in write.events]

        # An Event comes before the condition that records it. Otherwise it would be lost if the
        # operator died between the two writes.
        errors = await _write_each(warnings, self._write_event)
        errors += await self._write_services(plan.services, service_status_patch)
        errors += await self._write_services(plan.spread, spread_status_patch)
        errors += await self._write_services(plan.egress, egress_status_patch)
        errors += await _write_each(outage_events, self._write_event)
        errors += await self._write_services(plan.unserved, unserved_status_patch)
        # There can be a Normal Event for each Service, so the next round does not wait for them.
        for event in normal_events:
            self._normal_events.put_nowait(event)
        errors += await self._write_all(
            plan.pools,
            self._write_pool_status,
            lambda item: WriteTarget(Written.POOL_STATUS, item[0]),
        )
        return errors

    async def _write_services(
        self, writes: Iterable[_S], patch: Callable[[_S], Json]
    ) -> list[ApiError]:
        return await self._write_all(
            writes,
            lambda write: self._write_service(write, patch(write)),
            lambda write: WriteTarget(Written.SERVICE_STATUS, write.service.key),
        )

    async def _write_all(
        self,
        items: Iterable[_T],
        write: Callable[[_T], Awaitable[None]],
        target_of: Callable[[_T], WriteTarget],
    ) -> list[ApiError]:
        """Write the items a few at a time, track those that are refused, and return the errors."""

        async def write_and_record(item: _T) -> None:
            target = target_of(item)
            is_known = target in self._refusals
            try:
                await self._refusals.write(target, item, write)
            except ApiError as error:
                if error.is_refusal and not is_known:
                    for event in refusal_events(self._cache.world, target, str(error)):
                        self._normal_events.put_nowait(event)
                raise

        return await _write_each(items, write_and_record)

    def _plan_services_again(self) -> None:
        self._cache.give_back(Changes(services=True))
        self.wake()

    async def _reconcile_groups(self, changes: Changes) -> float | None:
        """Plan and write the groups. Return the seconds after which to plan again."""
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
        return plan.again_in_s

    def _retry_later(self, changes: Changes, error: ApiError) -> None:
        """Plan these changes again after a backoff. Newer changes do not wait for that."""
        # A retry that is due already is not postponed, or frequent failures would starve it.
        if not self._failed:
            self._retry_at = time.monotonic() + self._backoff.next_s()
        self._failed.append(changes)
        delay_s = max(0.0, self._retry_at - time.monotonic())
        _log.warning("not everything could be written, trying again in %.1f s: %s", delay_s, error)

    async def _apply(self, plan: Plan) -> list[ApiError]:
        """Carry out a plan, and return the errors.

        If the key ring of a group cannot be written, the group stays unchanged on all nodes. So no
        CarpNode refers to a key that is not stored.
        """
        groups_without_ring = {group.name for group, _ in plan.rings}

        async def write_ring(item: tuple[CarpGroup, KeyRing]) -> None:
            await self._write_ring(item)
            groups_without_ring.discard(item[0].name)

        errors = await self._write_all(
            plan.rings, write_ring, lambda item: WriteTarget(Written.KEY, item[0].name)
        )
        writes: Iterable[CarpNodeWrite | None] = plan.carp_nodes
        if groups_without_ring:
            writes = [
                self._without_changes_of(groups_without_ring, write) for write in plan.carp_nodes
            ]
        nodes = list(filter(None, writes))
        errors += await self._write_carp_nodes(one for one in nodes if not one.keeps_groups)
        errors += await _write_each(plan.events, self._write_event)
        errors += await self._write_statuses(one for one in plan.statuses if one[0] in plan.moved)
        errors += await self._write_carp_nodes(one for one in nodes if one.keeps_groups)
        errors += await self._write_statuses(
            one for one in plan.statuses if one[0] not in plan.moved
        )
        return errors

    async def _write_carp_nodes(self, writes: Iterable[CarpNodeWrite]) -> list[ApiError]:
        return await self._write_all(
            writes, self._write_carp_node, lambda write: WriteTarget(Written.CARP_NODE, write.name)
        )

    async def _write_statuses(self, statuses: Iterable[tuple[str, Json]]) -> list[ApiError]:
        return await self._write_all(
            statuses, self._write_status, lambda item: WriteTarget(Written.GROUP_STATUS, item[0])
        )

    def _without_changes_of(self, names: set[str], write: CarpNodeWrite) -> CarpNodeWrite | None:
        """Return ``write`` with the entries of the groups ``names`` as the CarpNode has them now.

        Returns None if the write would then change nothing.
        """
        cached = self._cache.world.carp_nodes.get(write.name)
        current = cached.spec_groups if cached else {}
        planned = {entry["name"]: entry for entry in write.groups if entry["name"] not in names}
        # A write replaces the whole list, so omitting these groups would stop them on the node.
        kept = {name: entry.copy() for name, entry in current.items() if name in names}
        groups = planned | kept
        is_unchanged = (
            cached is not None
            and groups == current
            and write.roll_call == cached.roll_call
            and not (write.omit_master_of ^ cached.omit_master_of) - names
        )
        if is_unchanged:
            return None
        return replace(write, groups=tuple(groups[name] for name in sorted(groups)))

    async def _write_group(self, write: GroupWrite) -> None:
        assert self._services is not None
        body = group_body(write)
        if write.version:
            method = partial(self._api.replace_group, version=write.version)
            stored = await self._write(Kind.GROUP, method, paths.carp_group(write.name), body)
        else:
            stored = await self._write(Kind.GROUP, self._api.create, paths.carp_groups(), body)
        self._services.note(write, stored["spec"])
        self._cache.put(Kind.GROUP, stored)

    async def _delete_group(self, group: CarpGroup) -> None:
        assert group.made is not None
        body = {"metadata": {"name": group.name, "uid": group.uid}}
        with _unless_deleted():
            await self._request(
                partial(
                    self._api.delete, paths.carp_group(group.name), group.uid, group.made.version
                )
            )
        self._cache.drop(Kind.GROUP, body)

    async def _write_service(self, write: StatusWrite, patch: Json) -> None:
        assert self._services is not None
        service = write.service
        path = f"{paths.service(service.namespace, service.name)}/status"
        with _unless_deleted():
            stored = await self._write(Kind.SERVICE, self._api.merge_strategic, path, patch)
            self._cache.put(Kind.SERVICE, stored)
            if undone_event := self._services.note_status(write, time.time()):
                await self._write_event(undone_event)

    async def _write_pool_status(self, item: tuple[str, Json]) -> None:
        name, status = item
        path = paths.carp_pool(name)
        body = pool_status_body(name, status)
        with _unless_deleted():
            stored = await self._write(Kind.POOL, self._api.store_status, path, body)
            self._cache.put(Kind.POOL, stored)

    async def _write_ring(self, item: tuple[CarpGroup, KeyRing]) -> None:
        group, ring = item
        body = ring_body(group, ring, self._namespace)
        version = self._cache.ring_versions.get(group.name)
        if version is None:
            stored = await self._write(
                Kind.SECRET, self._api.create, paths.secrets(self._namespace), body
            )
        else:
            body["metadata"]["resourceVersion"] = version
            stored = await self._write(
                Kind.SECRET,
                self._api.replace,
                paths.secret(self._namespace, body["metadata"]["name"]),
                body,
            )
        self._cache.put(Kind.SECRET, stored)
        step = "has a new key ring" if version is None else "takes a step of its key rotation"
        _log.info(
            "group %s %s",
            group.name,
            step,
            extra={"fields": {"group": group.name, "sign": ring.sign}},
        )

    async def _write_carp_node(self, write: CarpNodeWrite) -> None:
        cached = self._cache.world.carp_nodes.get(write.name)
        keys = keys_for(self._cache.world, write.name, write.groups)
        sealed = await asyncio.to_thread(seal, write.name, keys, cached.keys if cached else NO_KEYS)
        body = carp_node_body(write, sealed)
        current = cached.spec_groups if cached else {}
        applied, errors = await self._store_entries(write.name, body, current)
        self._cache.put_answer(Kind.CARP_NODE, body, applied, errors)

    async def _store_entries(
        self, node: str, body: Json, current: Mapping[str, GroupEntry]
    ) -> tuple[Json, dict[str, str]]:
        """Write a CarpNode with as many of its group entries as the API server accepts.

        The API server rejects the whole object if one entry is invalid, and one group must not
        block the others. So we retry with that entry as it is in ``current``, and then without it.
        If the object is too large, we retry with fewer new groups.

        Returns the stored object, and the server's reason for each entry that was left out.
        """
        errors: dict[str, str] = {}
        entries = list(body["spec"]["groups"])
        fallbacks = dict(current)
        while True:
            attempt = body | {"spec": body["spec"] | {"groups": entries}}
            try:
                path = paths.carp_node(node)
                stored = await self._write(Kind.CARP_NODE, self._api.store_spec, path, attempt)
            except ApiError as error:
                # We use only the first match, because the rest of the message quotes a user's
                # values.
                invalid = _INVALID_ENTRY.search(str(error))
                new_names = [entry["name"] for entry in entries if entry["name"] not in current]
                if invalid and int(invalid[1]) < len(entries):
                    index = int(invalid[1])
                    name = entries.pop(index)["name"]
                    errors.setdefault(name, str(error))
                    _log.error(
                        "the entry of group %s cannot be written for node %s: %s", name, node, error
                    )
                    if name in fallbacks:  # Each is tried once, so the loop ends.
                        entries.insert(index, fallbacks.pop(name))
                elif not invalid and new_names and _TOO_LARGE.search(str(error)):
                    # We do not know how much fits, so each attempt drops half of the new groups.
                    # The groups that already run are kept.
                    waiting = set(new_names[len(new_names) // 2 :])
                    entries = [entry for entry in entries if entry["name"] not in waiting]
                    errors |= dict.fromkeys(waiting, str(error))
                    _log.error(
                        "the CarpNode %s is full, so %d new groups wait: %s",
                        node,
                        len(waiting),
                        error,
                    )
                else:
                    raise
            else:
                return stored, errors

    async def _write_status(self, item: tuple[str, Json]) -> None:
        name, status = item
        path = paths.carp_group(name)
        body = status_body(name, status)
        with _unless_deleted():
            stored = await self._write(Kind.GROUP, self._api.store_status, path, body)
            self._cache.put_answer(Kind.GROUP, body, stored)
        if self._services:
            self.wake()  # A Service may be waiting for its group to run.

    async def _write_event(self, event: Event) -> None:
        log = _log.warning if event.warning else _log.info
        log(
            "%s: %s: %s",
            event.group,
            event.reason,
            event.note,
            extra={"fields": {"group": event.group, "reason": str(event.reason)}},
        )
        await self._send_event(event)

    async def _send_event(self, event: Event) -> None:
        namespace = event.namespace or _EVENTS_NAMESPACE
        body = event_body(event, namespace, self._identity, time.time())
        refusal = ""
        try:
            await self._write("Event", self._api.create, paths.events(namespace), body)
        except ApiError as error:
            if not error.is_conflict:  # A conflict means that the Event exists already.
                _log.warning("an Event was not written: %s", error)
            # A namespace that is being deleted refuses all new objects, which is no fault.
            if error.is_refusal and "being terminated" not in str(error):
                refusal = str(error)
        self._refused_event = event if refusal else None
        self._cache.set_refused(_EVENTS, refusal)

    async def _write(
        self, kind: str, method: Callable[[str, Json], Json], path: str, body: Json
    ) -> Json:
        """Send a write with ``method``, and count it in the metrics."""
        try:
            response = await self._request(partial(method, path, body))
        except ApiError:
            self._metrics.writes.labels(str(kind), "error").inc()
            raise
        self._metrics.writes.labels(str(kind), "ok").inc()
        return response

    async def _request(self, send: Callable[[], _T]) -> _T:
        try:
            return await asyncio.to_thread(send)
        except ApiError as error:
            # The next write would go to the same overloaded server, so it has to wait too.
            await asyncio.sleep(error.retry_after_s)
            raise
        finally:
            self.last_step_s = time.monotonic()


@contextlib.contextmanager
def _unless_deleted() -> Iterator[None]:
    """End the block without an error if the object that it writes no longer exists."""
    try:
        yield
    except ApiError as error:
        if not error.is_missing:
            raise


def _group_target(group: GroupWrite | CarpGroup) -> WriteTarget:
    return WriteTarget(Written.GROUP, group.name)


def _is_deferrable(event: Event) -> bool:
    """Return whether an Event may be written later by the background task.

    That holds for Normal Events, and for ``AtRisk``, which one faulty node causes on every Service.
    """
    return not event.warning or event.reason is EventReason.AT_RISK


def _writes_anything(plan: Plan) -> bool:
    return bool(plan.rings or plan.carp_nodes or plan.statuses or plan.events)


async def _write_each(
    items: Iterable[_T], write: Callable[[_T], Awaitable[None]]
) -> list[ApiError]:
    """Write the items in order, a few at a time, and return the errors."""
    queue = iter(items)
    errors: list[ApiError] = []

    async def work() -> None:
        for item in queue:
            try:
                await write(item)
            except ApiError as error:
                errors.append(error)

    await asyncio.gather(*(work() for _ in range(_PARALLEL_WRITES)))
    return errors
