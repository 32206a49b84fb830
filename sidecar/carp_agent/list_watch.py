"""The loop that follows objects of the API server: it lists them, watches them, and decides how long to wait after a failure."""

__all__ = ["WATCH_S", "ListWatch"]

import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from http import HTTPStatus

from carp_agent.errors import ApiError, BadResponse, ResponseTooLarge
from carp_agent.kubeapi import Connection
from carp_common.backoff import Backoff

WATCH_S = 240
"""Seconds after which the server ends a watch, so a watch that is lost silently costs no more. client-go uses 300 to 600."""
_SILENCE_S = 255.0
"""Longer than the server lets a watch live."""
_FIRST_WAIT_S = 0.2
_LONGEST_WAIT_S = 30.0
_LONGEST_ASKED_S = 60.0
"""A longer Retry-After counts as this one."""
_UNREACHABLE_WAIT_S = 3.0
"""Seconds between attempts while no connection is possible. They cost the API server nothing."""
_GOOD_WATCH_S = 5.0
"""A watch that lived at least this long was a success, so the next wait is a short one again."""


class ListWatch(ABC):
    """For one thread. A subclass reads the answers, and knows what a failure means to its users."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._backoff = Backoff(_FIRST_WAIT_S, _LONGEST_WAIT_S)
        self._version = ""
        """The resourceVersion from which the next watch begins. If it is empty, we have to list first."""

    def once(self) -> float:
        """List if necessary, and watch until that ends. Returns the seconds to wait before the next call."""
        began = time.monotonic()
        failure = None
        try:
            if self._version and not self._can_resume_untrusted():
                self._version = ""
            if not self._version:
                self._list_untrusted()
            began = time.monotonic()
            self._watch_untrusted()
        except (ApiError, BadResponse) as error:
            failure = error
        was_good = time.monotonic() - began >= _GOOD_WATCH_S
        if was_good:
            self._backoff.reset()
        if failure is not None:
            return self._recover(failure)
        return 0.0 if was_good else self._backoff.next_s()

    def _recover(self, error: ApiError | BadResponse) -> float:
        """Prepare the next attempt. Returns the seconds to wait for it."""
        self._connection.close()
        self._failed(error)
        if _needs_new_list(error):
            self._version = ""
        if isinstance(error, BadResponse):
            return self._backoff.next_s()
        own_wait_s = self._backoff.next_s(
            longest_s=_UNREACHABLE_WAIT_S if error.unreachable else None
        )
        asked_wait_s = min(error.retry_after_s, _LONGEST_ASKED_S)
        return max(own_wait_s, asked_wait_s)

    def _open_watch(self, url: str) -> Iterator[bytes]:
        """The lines of a watch. Raises ApiError."""
        return self._connection.stream(url, silence_s=_SILENCE_S)

    def _can_resume_untrusted(self) -> bool:
        """Whether a watch from ``_version`` would still report every change. Raises ApiError and BadAnswer."""
        return True

    @abstractmethod
    def _list_untrusted(self) -> None:
        """Read the objects, and set ``_version``. Raises ApiError and BadAnswer."""

    @abstractmethod
    def _watch_untrusted(self) -> None:
        """Follow the objects from ``_version`` on, until the server ends the watch. Raises ApiError and BadAnswer."""

    @abstractmethod
    def _failed(self, error: ApiError | BadResponse) -> None:
        """An attempt has failed. If ``_version`` is empty, it was the list."""


def _needs_new_list(error: ApiError | BadResponse) -> bool:
    """Only a watch whose connection broke, or that an overloaded server has put off, can go on where it was."""
    if isinstance(error, (BadResponse, ResponseTooLarge)):
        return True  # The watch would send the same line again.
    if error.status == HTTPStatus.TOO_MANY_REQUESTS:
        return False
    # The version has expired, or etcd may have been restored from a backup during the outage.
    return bool(error.status) or error.unreachable
