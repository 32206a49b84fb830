"""Follows the ConfigMap with the pools and groups of the Helm values, and applies its entries.

This is a loop of its own, so that a missing right or a refused entry delays nothing else.
``carp_operator.helm_values`` decides what to write.
"""

import asyncio
import contextlib
import logging
import socket
import time
from functools import partial

import aiohttp
import msgspec

from carp_common.documents.json_types import Json
from carp_common.runtime.backoff import Backoff
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import WriteTarget, Written, refusal_message
from carp_operator.controller.cache import Cache
from carp_operator.controller.handlers import SERVER_TIMEOUT_S
from carp_operator.groups.status.events import Event
from carp_operator.helm_values.objects import FIELD_MANAGER, Entry, new_object, plan_update
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.bodies import event_body
from carp_operator.kube.session import open_session
from carp_operator.tasks import until_one_ends

_PAUSE_S = 0.2
_RETRY_S = (0.5, 30.0)
_REPORT_AFTER_S = 5.0
"""How long an error has to last. Helm writes the ConfigMap before the CRDs and our rights."""
_FIRST_ROUND_S = 10.0
"""For how long a new leader is not ready because the objects of the values are missing."""
_WRITE = {"fieldManager": FIELD_MANAGER, "fieldValidation": "Strict"}
_ALL = WriteTarget(Written.VALUES, "")

_log = logging.getLogger(__name__)


class HelmValues:
    """Keeps the objects in line with the values. Start ``run``, and call ``wake`` after changes."""

    def __init__(self, api: Api, cache: Cache, namespace: str, name: str) -> None:
        self._api = api
        self._cache = cache
        self._path = paths.config_maps(namespace)
        self._selector = f"metadata.name={name}"
        self._entries: list[Entry] = []
        self._woken = asyncio.Event()
        self._applied: dict[WriteTarget, object] = {}
        """Each entry that needs no write, with the state of its object at that time."""
        self._failing_since: dict[WriteTarget, float] = {}
        self._first_round_ends = time.monotonic() + _FIRST_ROUND_S

    @property
    def is_starting(self) -> bool:
        """Whether the first objects are still to come. An error ends that after a few seconds."""
        return time.monotonic() < self._first_round_ends

    def wake(self) -> None:
        self._woken.set()

    async def run(self) -> None:
        """Apply the values until cancelled."""
        await until_one_ends(self._follow(), self._apply())

    async def _follow(self) -> None:
        """Read the ConfigMap again after each change."""
        backoff = Backoff(*_RETRY_S)
        async with open_session(self._api, answered=lambda *_: asyncio.sleep(0)) as session:
            while True:
                try:
                    found, version = await asyncio.to_thread(
                        self._api.list, self._path, self._selector
                    )
                    self._entries = _read_entries(found)
                    self.wake()
                    await self._note(_ALL, "")
                    await self._wait_for_change(session, version)
                except (ApiError, msgspec.DecodeError) as error:
                    await self._note(_ALL, str(error))
                except (aiohttp.ClientError, TimeoutError):
                    pass  # The next list says what is wrong.
                else:
                    backoff.reset()
                await asyncio.sleep(backoff.next_s())

    async def _wait_for_change(self, session: aiohttp.ClientSession, version: int) -> None:
        query = {
            "watch": "true",
            "fieldSelector": self._selector,
            "resourceVersion": str(version),
            "timeoutSeconds": str(SERVER_TIMEOUT_S),
        }
        async with session.get(
            self._api.server + self._path,
            params=query,
            timeout=aiohttp.ClientTimeout(SERVER_TIMEOUT_S + 30),
            raise_for_status=True,
        ) as response:
            await response.content.readany()

    async def _apply(self) -> None:
        backoff = Backoff(*_RETRY_S)
        while True:
            self._woken.clear()
            entries = {
                WriteTarget(Written.VALUES, f"{entry.kind} {entry.name}"): entry
                for entry in self._entries
            }
            for target in self._failing_since.keys() - {_ALL, *entries}:
                await self._note(target, "")
            self._applied = {key: one for key, one in self._applied.items() if key in entries}
            for target, entry in entries.items():
                await self._apply_if_due(target, entry)
            if is_done := self._applied.keys() == entries.keys():
                backoff.reset()
            if is_done and entries:
                self._first_round_ends = 0.0
            await asyncio.sleep(_PAUSE_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if is_done else backoff.next_s()):
                    await self._until_changed(entries)

    async def _until_changed(self, entries: dict[WriteTarget, Entry]) -> None:
        """Wait for new values or an edit. Other changes of the cache must not repeat a refusal."""
        while list(entries.values()) == self._entries and all(
            state == self._state(entries[target]) for target, state in self._applied.items()
        ):
            self._woken.clear()
            await self._woken.wait()

    def _state(self, entry: Entry) -> object:
        world = self._cache.world
        cached = (world.pools if entry.kind == "CarpPool" else world.groups).get(entry.name)
        return entry, cached and (cached.uid, cached.generation)

    async def _apply_if_due(self, target: WriteTarget, entry: Entry) -> None:
        state = self._state(entry)
        if self._applied.get(target) == state:
            return
        self._applied.pop(target, None)
        try:
            await self._write(entry)
        except ApiError as error:
            is_final = error.is_invalid and target in self._failing_since
            await self._note(target, str(error), entry, is_final=is_final)
            await asyncio.sleep(error.retry_after_s)
        else:
            self._applied[target] = state
            await self._note(target, "")

    async def _write(self, entry: Entry) -> None:
        path = (paths.carp_pool if entry.kind == "CarpPool" else paths.carp_group)(entry.name)
        patch = partial(self._api.request, "PATCH", path, query=_WRITE)
        try:
            body = await asyncio.to_thread(self._api.get, path)
        except ApiError as error:
            if not error.is_missing:
                raise
            # A role can limit an apply to one name, but not a POST.
            body = await asyncio.to_thread(patch, new_object(entry), kind="apply")
            value = "pools" if entry.kind == "CarpPool" else "groups"
            note = (
                "it was created from the Helm values; "
                f"to delete it, first upgrade with `--set {value}.{entry.name}=null`"
            )
            await self._tell(entry, body, EventReason.VALUES_APPLIED, note)
            return
        update = plan_update(entry, body)
        if update.patch:
            await asyncio.to_thread(patch, update.patch, kind="json patch")
        if update.removed:
            note = f"the entry {', '.join(update.removed)} has left spec.addresses with the values"
            await self._tell(entry, body, EventReason.VALUES_APPLIED, note)
        for warning in update.warnings:
            await self._tell(entry, body, EventReason.VALUES_DIFFER, warning)

    async def _note(
        self, target: WriteTarget, error: str, entry: Entry | None = None, *, is_final: bool = False
    ) -> None:
        """Record the result of an attempt, and report an error that is final or that lasts."""
        if not error:
            self._failing_since.pop(target, None)
            self._cache.set_refused(target, "")
            return
        since = self._failing_since.setdefault(target, time.monotonic())
        if time.monotonic() - since < _REPORT_AFTER_S and not is_final:
            return
        before = self._cache.world.refused.get(target)
        self._cache.set_refused(target, error)
        if self._cache.world.refused[target] == before:
            return
        if entry:
            await self._tell(entry, {}, EventReason.WRITE_REFUSED, refusal_message(target, error))
        else:
            _log.warning("%s", refusal_message(target, error))

    async def _tell(self, entry: Entry, body: Json, reason: EventReason, note: str) -> None:
        metadata = body.get("metadata", {})
        event = Event(
            kind=entry.kind,
            group=entry.name,
            uid=metadata.get("uid", ""),
            reason=reason,
            action="Apply",
            note=note,
            warning=reason is not EventReason.VALUES_APPLIED,
            when=metadata.get("resourceVersion", ""),
        )
        log = _log.warning if event.warning else _log.info
        log("%s %s: %s: %s", entry.kind, entry.name, reason, note)
        sent = event_body(event, "default", socket.gethostname(), time.time())
        # An error does not matter: the log has the message, and the Event may already exist.
        with contextlib.suppress(ApiError):
            await asyncio.to_thread(self._api.create, paths.events("default"), sent)


def _read_entries(config_maps: list[Json]) -> list[Entry]:
    texts = (one.get("data", {}).get("entries.json", "[]") for one in config_maps)
    return [entry for text in texts for entry in msgspec.json.decode(text, type=list[Entry])]
