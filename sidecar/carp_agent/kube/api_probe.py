"""Asks the API server every few seconds whether it still answers this node.

A watch cannot show that. It is silent while nothing changes, and may stay open for minutes on a
server that refuses new requests. With the probe, all nodes notice a common outage within a few
seconds of each other, which ``node_checks/outdated.py`` relies on.
"""

import math
import threading
import time
from collections.abc import Callable
from http import HTTPStatus

from carp_agent.carpnode import PATH
from carp_agent.errors import ApiError
from carp_agent.kube.kubeapi import REQUEST_TIMEOUT_S, ApiConnection

PERIOD_S = 5.0
_RETRY_S = 1.0
_MAX_RETRY_AFTER_S = 7.0
"""With a longer pause, a backup could notice a common outage after its master has stepped back."""
PROBE_URL = f"{PATH}?fieldSelector=metadata.name%3Dkubecarp-probe"
"""An empty list. It needs the credentials, the permission and etcd, but reads no object."""
_ANSWERS = (HTTPStatus.NOT_FOUND, HTTPStatus.TOO_MANY_REQUESTS)
"""These errors come only from a server that has accepted the credentials."""


class ApiProbe:
    """Call ``run()`` in a dedicated thread. It calls ``on_change`` when its results change."""

    def __init__(self, connection: ApiConnection, on_change: Callable[[], None]) -> None:
        self._connection = connection
        self._on_change = on_change
        self._ended = threading.Event()
        self.cut_off_since = math.inf
        """Since when each probe has failed in a way that may concern only this node."""
        self.error = "the API server has not answered yet"
        """Why the last probe failed. It is empty after an answer."""

    def run(self) -> None:
        """Probe until ``end()`` is called."""
        while not self._ended.wait(self.once()):
            pass
        self._connection.close()

    def end(self) -> None:
        self._ended.set()

    def once(self) -> float:
        """Send one probe, and return the pause that should follow."""
        began = time.monotonic()
        try:
            self._connection.request("GET", PROBE_URL)
        except ApiError as error:
            postponed_s = min(error.retry_after_s, _MAX_RETRY_AFTER_S)
            if error.status in _ANSWERS:
                self._record("", math.inf)
                return max(PERIOD_S, postponed_s)
            self._connection.close()  # The next connection may reach another API server.
            # A server that fails, or takes a request and is too slow, does that to any node by
            # chance. No address should move for that.
            is_slow = time.monotonic() - began >= REQUEST_TIMEOUT_S
            is_servers_fault = is_slow or error.status >= HTTPStatus.INTERNAL_SERVER_ERROR
            self._record(
                str(error), math.inf if is_servers_fault else min(began, self.cut_off_since)
            )
            return max(_RETRY_S, postponed_s)
        self._record("", math.inf)
        return PERIOD_S

    def _record(self, error: str, cut_off_since: float) -> None:
        if (error, cut_off_since) != (self.error, self.cut_off_since):
            self.cut_off_since = cut_off_since
            self.error = error
            self._on_change()
