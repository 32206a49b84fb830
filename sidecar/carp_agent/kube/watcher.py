"""Watches this node's CarpNode, and counts those of all nodes.

The watcher reports either the current object, or that the API server says it does not exist. While
the API server does not respond, the watcher reports nothing and keeps retrying. So an outage is
never mistaken for a deletion.
"""

import contextlib
import threading
from typing import Protocol

from carp_agent.carpnode import (
    PATH,
    CarpNode,
    parse_count_untrusted,
    parse_event_untrusted,
    parse_list_untrusted,
)
from carp_agent.errors import ApiError, BadResponse
from carp_agent.kube.kubeapi import ApiConnection
from carp_agent.kube.list_watch import WATCH_S, ListWatch
from carp_common.runtime.logs import Log

_HTTP_GONE = 410
_ACCEPT_ONLY_METADATA = (
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json"
)


class Listener(Protocol):
    """The callbacks of a ``Watcher``. They run in the watcher's thread."""

    def found(self, node: CarpNode) -> None:
        """Receive the current object."""

    def missing(self) -> None:
        """Handle the absence of the object."""

    def reached(self) -> None:
        """Handle a response of the API server, which shows that the server is reachable."""


class Watcher(ListWatch):
    """Follows the CarpNode named ``node``. Call ``run()`` in a dedicated thread."""

    def __init__(self, connection: ApiConnection, node: str, listener: Listener, log: Log) -> None:
        super().__init__(connection)
        self._node = node
        self._listener = listener
        self._log = log
        self._last_warning = ""
        self._wake_up = threading.Event()
        self._ended = threading.Event()
        self.node_count = 0
        """The number of CarpNodes when the current watch began, or 0 if it is not known."""

    def run(self) -> None:
        """List and watch until ``end()`` is called."""
        try:
            while not self._ended.is_set():
                wait_s = self.once()
                # A wake-up that came during the attempt must not cancel the new backoff.
                self._wake_up.clear()
                if not self._ended.is_set():
                    self._wake_up.wait(wait_s)
        finally:
            self._connection.close()

    def end(self) -> None:
        """Make ``run()`` return when the current watch ends."""
        self._ended.set()
        self._wake_up.set()

    def hurry(self) -> None:
        """Cut the backoff short, because the API server has responded to another thread."""
        self._wake_up.set()

    def _failed(self, error: ApiError | BadResponse) -> None:
        if isinstance(error, BadResponse):
            self._warn_once(f"the API server sent something that cannot be read: {error}")
        elif error.status in {403, 404}:
            self._warn_once(f"the CarpNode cannot be read: {error}")

    def _warn_once(self, message: str) -> None:
        """Log a warning unless it repeats the previous one."""
        if message != self._last_warning:
            self._last_warning = message
            self._log.warning(message)

    def _list_untrusted(self) -> None:
        data = self._connection.request("GET", f"{PATH}?fieldSelector=metadata.name%3D{self._node}")
        node, self._version = parse_list_untrusted(data, self._node)
        self._last_warning = ""
        self._listener.reached()
        self._notify(node)
        self._count_untrusted()

    def _count_untrusted(self) -> None:
        """Count the CarpNodes by listing one. Only the heartbeat needs that, so it may fail."""
        with contextlib.suppress(ApiError, BadResponse):
            data = self._connection.request("GET", f"{PATH}?limit=1", accept=_ACCEPT_ONLY_METADATA)
            self.node_count = parse_count_untrusted(data)

    def _watch_untrusted(self) -> None:
        """Watch until the server ends it. The next attempt lists again, to catch missed changes."""
        query = (
            f"watch=1&fieldSelector=metadata.name%3D{self._node}&resourceVersion={self._version}"
        )
        path = f"{PATH}?{query}&allowWatchBookmarks=true&timeoutSeconds={WATCH_S}"
        try:
            lines = self._open_watch(path)
            self._listener.reached()
            for line in lines:
                event = parse_event_untrusted(line, self._node)
                if event.expired:
                    self._connection.close()
                    break
                self._version = event.version
                if not event.bookmark:
                    self._notify(event.node)
        except ApiError as error:
            if error.status != _HTTP_GONE:
                raise
        self._version = ""
        # Even if every watch is short, a new configuration must not wait for a long backoff.
        self._backoff.reset()

    def _notify(self, node: CarpNode | None) -> None:
        if node is None:
            self._listener.missing()
        else:
            self._listener.found(node)
