"""Tracks the writes that the API server keeps rejecting, as it does for a policy or a quota.

The result is ``World.refused``, from which the planners build conditions. A write stays listed
until it succeeds, or until a retry shows that it is no longer needed. A *round* is one iteration of
the reconcile loop.
"""

import re
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple, TypeVar

from carp_operator.api.group import CarpGroup
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import WriteTarget, Written, refusal_message
from carp_operator.api.service import Service
from carp_operator.controller.cache import Cache
from carp_operator.groups.status.events import Event
from carp_operator.groups.world import World
from carp_operator.kube.api import ApiError

_PLANNED_FOR_SERVICES = (Written.GROUP, Written.SERVICE_STATUS, Written.POOL_STATUS)
_SERVER_ERROR = 500
_SLOW_S = 1.0
"""A rejection that takes this long is attributed to an admission webhook that hangs.

Such a write blocks the whole iteration of the reconcile loop, so it is repeated only in retries.
"""
_WEBHOOK = re.compile(r'webhook "[^"]+"')

_T = TypeVar("_T")


class _Refusal(NamedTuple):
    item: object
    error: ApiError
    is_slow: bool

    @property
    def webhook(self) -> str:
        """The admission webhook that the API server's error names, or ""."""
        found = _WEBHOOK.search(str(self.error))
        return found[0] if found else ""


class Refusals:
    """Records which writes the API server rejects, and skips attempts that would only fail again.

    In each iteration of the reconcile loop, call ``begin_round``, then ``write`` for each write,
    and then ``end_round``.
    """

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._refusals: dict[WriteTarget, _Refusal] = {}
        self._untried: set[WriteTarget] = set()
        """In a retry, the rejected writes that the planners have not requested again yet."""
        self._is_retry = False
        self._postponed: set[WriteTarget] = set()
        """The writes that this iteration skips, because a hanging webhook has rejected them."""

    def begin_round(self, *, is_retry: bool) -> None:
        """Start an iteration of the reconcile loop, and choose which rejected writes to skip.

        Writes that were slow to fail, as with a hanging webhook, are skipped. ``is_retry`` says
        that this iteration plans all failed writes again. A retry still attempts the oldest slow
        write of each webhook.
        """
        self._is_retry = is_retry
        self._untried = set(self._refusals) if is_retry else set()
        slow = {target: refusal for target, refusal in self._refusals.items() if refusal.is_slow}
        self._postponed = set(slow)
        if is_retry:
            # Each retry can cost a timeout, so only the oldest write of each webhook is retried.
            oldest = {refusal.webhook: target for target, refusal in reversed(slow.items())}
            self._postponed.difference_update(oldest.values())

    def end_round(self) -> None:
        """End an iteration of the reconcile loop.

        If it was a retry, forget the rejected writes that the planners no longer request.
        """
        for target in self._untried:
            self._forget(target)

    def __contains__(self, target: WriteTarget) -> bool:
        return target in self._refusals

    async def write(
        self, target: WriteTarget, item: _T, write: Callable[[_T], Awaitable[None]]
    ) -> None:
        """Write ``item`` with the function ``write``, and record whether the API server rejects it.

        Raises ApiError. If the write is skipped because it is known to fail, its last error is
        raised again without a request.
        """
        self._untried.discard(target)
        known = self._refusals.get(target)
        # Each change of any Service plans these writes again, and an unchanged one would get the
        # same answer, so it waits for the next retry. The exception is a server error (5xx),
        # because a webhook that is down may be back at any moment.
        may_wait = target.kind in _PLANNED_FOR_SERVICES and not self._is_retry
        is_final = may_wait and known and known.item == item and known.error.status < _SERVER_ERROR
        if known and (is_final or target in self._postponed):
            raise known.error.with_traceback(None)
        began_s = time.monotonic()
        try:
            await write(item)
        except ApiError as error:
            if error.is_refusal:
                self._refusals.pop(target, None)  # Move it to the end of the order of retries.
                self._refusals[target] = _Refusal(item, error, time.monotonic() > began_s + _SLOW_S)
                self._cache.set_refused(target, str(error))
            raise
        if known and known.is_slow:
            self._end_postponement(known.webhook)
        self._forget(target)

    def _end_postponement(self, webhook: str) -> None:
        """Stop skipping the writes that were slow to fail at ``webhook``, which answers again.

        Some of those writes have already been skipped in this iteration, and are tried in the next.
        """
        for target, refusal in self._refusals.items():
            if refusal.is_slow and refusal.webhook == webhook:
                self._postponed.discard(target)
                self._refusals[target] = refusal._replace(is_slow=False)

    def _forget(self, target: WriteTarget) -> None:
        if self._refusals.pop(target, None):
            self._cache.set_refused(target, "")


def refusal_events(world: World, target: WriteTarget, error: str) -> list[Event]:
    """Return a warning Event if the rejected write is the status of a group, Service or pool.

    A condition cannot report that error, because conditions are part of the status.
    """
    owners: dict[str, tuple[str, Mapping[str, CarpGroup | Service | CarpPool]]] = {
        Written.GROUP_STATUS: ("CarpGroup", world.groups),
        Written.SERVICE_STATUS: ("Service", world.services),
        Written.POOL_STATUS: ("CarpPool", world.pools),
    }
    kind, objects = owners.get(target.kind, ("", {}))
    owner = objects.get(target.name)
    if owner is None:
        return []
    namespace, _, name = target.name.rpartition("/")
    event = Event(
        kind=kind,
        namespace=namespace,
        group=name,
        uid=owner.uid,
        reason=EventReason.WRITE_REFUSED,
        action="Write",
        note=refusal_message(target, error),
        warning=True,
    )
    return [event]
