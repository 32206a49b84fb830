"""Reports to the sidecar which virtual IPs have a local pod, so that it seldom asks kube-proxy.

The sidecar forgets these hints when our connection ends, and then asks twice a second again. So no
error here needs more than another attempt.
"""

import contextlib
import threading
from collections.abc import Mapping

from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.sidecar.client import SidecarConnection, send_local_pods

_REPEAT_S = 10.0
"""How often unchanged hints are sent again, which shows whether the sidecar has restarted."""


class PodHints:
    """Sends each change at once. Run it in a dedicated thread."""

    def __init__(self, control_socket: str) -> None:
        self._control_socket = control_socket
        self._pods: Mapping[str, bool] = {}
        self._changed = threading.Event()
        self._has_ended = False

    def follow(self, pods: Mapping[str, bool]) -> None:
        """Set whether each address has a ready pod here. Leave out those that are in doubt."""
        if pods != self._pods:
            self._pods = pods
            self._changed.set()

    def run(self) -> None:
        """Send until ``end()`` is called."""
        while not self._has_ended:
            self._wait()
            if self._pods:
                with contextlib.suppress(SidecarGone, SidecarRefused, BadResponse):
                    self._send_while_known()

    def end(self) -> None:
        self._has_ended = True
        self._changed.set()

    def _send_while_known(self) -> None:
        with SidecarConnection(self._control_socket) as control:
            while self._pods and not self._has_ended:
                send_local_pods(control, self._pods)
                self._wait()

    def _wait(self) -> None:
        self._changed.wait(_REPEAT_S)
        self._changed.clear()
