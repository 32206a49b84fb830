"""Follows the CarpNode of this node: lists it, watches it, and starts again after each outage.

It reports the object, or that the API server says that there is none. If the API server does not answer, it reports nothing.
"""

__all__ = ["Listener", "Watcher"]

import threading
from typing import Protocol

from carp_agent.carpnode import PATH, CarpNode, parse_event_untrusted, parse_list_untrusted
from carp_agent.errors import ApiError, BadResponse
from carp_agent.kubeapi import Connection
from carp_agent.list_watch import WATCH_S, ListWatch
from carp_common.logs import Log

_EXPIRED = 410


class Listener(Protocol):
    """Gets the news, in the thread of the watcher."""

    def found(self, node: CarpNode) -> None:
        """The object as it is now."""

    def missing(self) -> None:
        """The API server says that there is no such object."""

    def reached(self) -> None:
        """The API server answers."""


class Watcher(ListWatch):
    """``run`` it in a thread of its own."""

    def __init__(self, connection: Connection, node: str, listener: Listener, log: Log) -> None:
        super().__init__(connection)
        self._node = node
        self._listener = listener
        self._log = log
        self._complaint = ""
        self._hurry = threading.Event()
        self._ended = threading.Event()

    def run(self) -> None:
        """Until ``end``."""
        try:
            while not self._ended.is_set():
                wait_s = self.once()
                self._hurry.clear()  # it was for an earlier wait
                if not self._ended.is_set():
                    self._hurry.wait(wait_s)
        finally:
            self._connection.close()

    def end(self) -> None:
        """After the watch that is open now."""
        self._ended.set()
        self._hurry.set()

    def hurry(self) -> None:
        """The API server has answered another thread, so do not wait for the end of a long backoff."""
        self._hurry.set()

    def _failed(self, error: ApiError | BadResponse) -> None:
        if isinstance(error, BadResponse):
            self._complain(f"the API server sent something that cannot be read: {error}")
        elif error.status in {403, 404}:
            self._complain(f"the CarpNode cannot be read: {error}")

    def _complain(self, sentence: str) -> None:
        """Log a sentence once, and not with every attempt."""
        if sentence != self._complaint:
            self._complaint = sentence
            self._log.warning(sentence)

    def _list_untrusted(self) -> None:
        data = self._connection.request("GET", f"{PATH}?fieldSelector=metadata.name%3D{self._node}")
        node, self._version = parse_list_untrusted(data, self._node)
        self._complaint = ""
        self._listener.reached()
        self._tell(node)

    def _watch_untrusted(self) -> None:
        """Until the server ends it. The next time lists again, which corrects everything that was missed."""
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
                    self._tell(event.node)
        except ApiError as error:
            if error.status != _EXPIRED:
                raise
        self._version = ""
        self._backoff.reset()  # Even if each watch is short, a new configuration must not wait for long.

    def _tell(self, node: CarpNode | None) -> None:
        if node is None:
            self._listener.missing()
        else:
            self._listener.found(node)
