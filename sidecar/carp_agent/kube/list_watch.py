"""The list-and-watch loop with which the agent follows Kubernetes objects.

It lists the objects, watches them from the resourceVersion of the list, and decides how long to
back off after a failure.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from http import HTTPStatus

from carp_agent.errors import ApiError, BadResponse, ResponseTooLarge
from carp_agent.kube.kubeapi import ApiConnection
from carp_common.runtime.backoff import Backoff

WATCH_S = 240
"""The server ends each watch after this time, so a silently broken watch is noticed.

client-go uses 300 to 600 s.
"""
_READ_TIMEOUT_S = 255.0
"""The timeout for the next event, a little longer than the lifetime of a watch."""
_FIRST_WAIT_S = 0.2
_LONGEST_WAIT_S = 30.0
_MAX_RETRY_AFTER_S = 60.0
"""The upper limit for the server's Retry-After header."""
_UNREACHABLE_WAIT_S = 3.0
"""The longest backoff while no connection is possible. Such attempts cost the server nothing."""
_HEALTHY_WATCH_S = 5.0
"""A watch that lasts this long counts as a success, and resets the backoff."""


class ListWatch(ABC):
    """The base class for following objects in one thread.

    A subclass sends the requests, parses the responses and reports failures.
    """

    def __init__(self, connection: ApiConnection) -> None:
        self._connection = connection
        self._backoff = Backoff(_FIRST_WAIT_S, _LONGEST_WAIT_S)
        self._version = ""
        """The resourceVersion for the next watch. If it is empty, we must list first."""

    def once(self) -> float:
        """List if necessary, and watch until the watch ends.

        Returns the pause that should follow.
        """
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
        was_healthy = time.monotonic() - began >= _HEALTHY_WATCH_S
        if was_healthy:
            self._backoff.reset()
        if failure is not None:
            return self._recover(failure)
        return 0.0 if was_healthy else self._backoff.next_s()

    def _recover(self, error: ApiError | BadResponse) -> float:
        """Prepare the next attempt. Returns the seconds to wait for it."""
        self._connection.close()
        self._failed(error)
        if _needs_new_list(error):
            self._version = ""
        if isinstance(error, BadResponse):
            return self._backoff.next_s()
        backoff_s = self._backoff.next_s(
            longest_s=_UNREACHABLE_WAIT_S if error.unreachable else None
        )
        retry_after_s = min(error.retry_after_s, _MAX_RETRY_AFTER_S)
        return max(backoff_s, retry_after_s)

    def _open_watch(self, url: str) -> Iterator[bytes]:
        """Start a watch, and return its lines. Raises ApiError."""
        return self._connection.stream(url, silence_s=_READ_TIMEOUT_S)

    def _can_resume_untrusted(self) -> bool:
        """Return whether a watch from ``_version`` would still deliver every change.

        Raises ApiError and BadResponse.
        """
        return True

    @abstractmethod
    def _list_untrusted(self) -> None:
        """List the objects, and set ``_version``. Raises ApiError and BadResponse."""

    @abstractmethod
    def _watch_untrusted(self) -> None:
        """Watch from ``_version`` until the server ends it. Raises ApiError and BadResponse."""

    @abstractmethod
    def _failed(self, error: ApiError | BadResponse) -> None:
        """Report a failed attempt. If ``_version`` is empty, the list failed, and not the watch."""


def _needs_new_list(error: ApiError | BadResponse) -> bool:
    """Return whether to list again. Only a broken connection or throttling lets a watch resume."""
    if isinstance(error, (BadResponse, ResponseTooLarge)):
        return True  # The watch would send the same line again.
    if error.status == HTTPStatus.TOO_MANY_REQUESTS:
        return False
    # The version has expired, or etcd may have been restored from a backup during the outage.
    return bool(error.status) or error.unreachable
