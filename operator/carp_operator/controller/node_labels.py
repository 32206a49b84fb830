"""Labels each Node with the virtual IPs that it currently holds (``--node-labels``).

The labels are written by a loop of their own, so that a missing permission to patch Nodes delays
nothing else.
"""

import asyncio
import contextlib
import logging
import socket
import time

from carp_common.objects import k8s
from carp_common.runtime.backoff import Backoff
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import WriteTarget, Written
from carp_operator.controller.cache import Cache, Kind
from carp_operator.groups.node_labels import label_changes
from carp_operator.groups.status.events import Event
from carp_operator.groups.undone_writes import UndoneWrites, undone_note
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.bodies import event_body

_PAUSE_S = 0.5
"""The pause between two rounds of writes.

It lets one write cover all addresses that move together. Each write is costly, because many
programs watch Nodes.
"""
_LONGEST_PAUSE_S = 60.0

_log = logging.getLogger(__name__)


class NodeLabels:
    """Keeps the labels up to date. Start ``run``, and call ``wake`` when the cache changes.

    Unless ``enabled``, it only removes labels that were written while the option was on.
    """

    def __init__(self, api: Api, cache: Cache, *, enabled: bool) -> None:
        self._api = api
        self._cache = cache
        self._enabled = enabled
        self._woken = asyncio.Event()
        self._undone_writes = UndoneWrites()
        self._waits_s: list[float] = []
        """The remaining delay of each write that the last round has postponed.

        A write is postponed if another controller keeps undoing it.
        """

    def wake(self) -> None:
        self._woken.set()

    async def run(self) -> None:
        """Update the labels until cancelled. After an error, retry with a backoff."""
        backoff = Backoff(2 * _PAUSE_S, _LONGEST_PAUSE_S, jitter=False)
        while True:
            self._woken.clear()
            if errors := await self._update_labels():
                retry_s = backoff.next_s()
                _log.warning(
                    "the labels of the addresses on Nodes are out of date, "
                    "trying again in %.0f s: %s",
                    retry_s,
                    errors[0],
                )
                await asyncio.sleep(max(retry_s, *(error.retry_after_s for error in errors)))
            else:
                backoff.reset()
                await asyncio.sleep(_PAUSE_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(self._waits_s, default=None)):
                        await self._woken.wait()

    async def _update_labels(self) -> list[ApiError]:
        """Patch each Node whose labels are out of date, and return the errors."""
        world = self._cache.world
        groups = world.groups.values() if self._enabled else ()
        errors = []
        refused = {target: "" for target in world.refused if target.kind == Written.NODE_LABELS}
        self._waits_s = []
        for name, labels in label_changes(groups, world.nodes.values()):
            if wait_s := self._undone_writes.wait_s(name, labels, time.monotonic()):
                self._waits_s.append(wait_s)
                continue
            try:
                node = await asyncio.to_thread(
                    self._api.merge, f"{paths.nodes()}/{name}", {"metadata": {"labels": labels}}
                )
            except ApiError as error:
                if not error.is_missing:
                    errors.append(error)
                # Switching the option off may take the right away before the labels are gone.
                if error.is_refusal and self._enabled:
                    refused[WriteTarget(Written.NODE_LABELS, name)] = str(error)
            else:
                self._cache.put(Kind.NODE, node)
                if self._undone_writes.note(name, labels, time.monotonic()):
                    await self._report_undone_writes(name, k8s.metadata_of(node).uid)
        for target, reason in refused.items():
            self._cache.set_refused(target, reason)
        return errors

    async def _report_undone_writes(self, node: str, uid: str) -> None:
        note = undone_note("the labels of the virtual addresses")
        reason = EventReason.WRITE_UNDONE
        _log.warning("%s: %s: %s", node, reason, note)
        event = Event(
            kind="Node", group=node, uid=uid, reason=reason, action="Write", note=note, warning=True
        )
        body = event_body(event, "default", socket.gethostname(), time.time())
        # An error does not matter: the log has the message, and the Event may already exist.
        with contextlib.suppress(ApiError):
            await asyncio.to_thread(self._api.create, paths.events("default"), body)
