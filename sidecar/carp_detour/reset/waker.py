"""The part of the detour that wakes all clients of this node's addresses when a node is lost.

``waking.py`` decides when. The sidecar sends the tickles, because its client list has every
connection with current sequence numbers, even those that have been silent since before the address
came here. Where the sidecar has no list, the detour tickles the clients that it has seen lately.
"""

import contextlib
import time
from ipaddress import ip_address

from carp_common.documents.control_requests import (
    WakeRequest,
    WakeResult,
)
from carp_common.documents.detour_view import View, packed
from carp_common.family import Family
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.control_connection import ControlConnection
from carp_detour.forward.drainer import Drainer
from carp_detour.forward.ring import Ring
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.reset import tickles
from carp_detour.reset.waking import WakePlanner
from carp_detour.worker import Worker

_STEP_S = 0.1
"""How often the planner runs while a round of tickles is scheduled."""
_SIDECAR_TIMEOUT_S = 2.0
_ADDRESSES_PER_REQUEST = 200
_MAX_RESPONSE_BYTES = 1 << 16
_REPORT_S = 600.0
"""How long the status reports a round that has failed, unless a later one succeeds."""


class Waker:
    """The ``Part`` that wakes clients. It has its own thread, because the sidecar may be slow."""

    def __init__(
        self, drainer: Drainer, control_socket: str, reset_after_s: float, kernel: Kernel = LINUX
    ) -> None:
        self._kernel = kernel
        self._drainer = drainer
        self._control_socket = control_socket
        self._planner = WakePlanner(reset_after_s)
        self._inputs = View(""), HostSnapshot()
        self._rings: list[Ring] = []
        self._problem = ""
        self._report_until = 0.0
        self._worker = Worker("waker", self._step)

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Pass a new view or new states of the hosts to the thread, starting it if necessary."""
        self._inputs = view, snapshot
        self._worker.wake()

    def tick(self) -> None:
        """Let the thread look at the ring again."""
        self._worker.wake()

    @property
    def is_idle(self) -> bool:
        """Whether no timer runs, and the thread has seen the current rings."""
        return self._planner.is_idle and self._drainer.rings == self._rings

    def status(self) -> DetourReport:
        """Return the error of the last round."""
        return DetourReport(
            problems=(self._problem,) if time.monotonic() < self._report_until else ()
        )

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Stop the thread."""
        self._worker.stop(timeout_s=0)

    def _step(self) -> float | None:
        try:
            self._wake_due(*self._inputs)
        except Exception as error:  # noqa: BLE001 - the next loss needs this thread
            self._report(f"silent clients of a dead node were not reset: {error}")
        return _STEP_S if self._planner.is_waiting else None

    def _wake_due(self, view: View, snapshot: HostSnapshot) -> None:
        rings = self._rings = self._drainer.rings
        needs_addresses = self._planner.is_waiting or any(ring.lost for ring in rings)
        addresses = self._kernel.local_addresses() if needs_addresses else []
        held = frozenset(address for _, address in addresses)
        if due := self._planner.step(view, snapshot, rings, held, time.monotonic()):
            self._report_until = 0.0
            self._wake_recent_clients(due - self._ask_sidecar(due))

    def _ask_sidecar(self, addresses: frozenset[bytes]) -> set[bytes]:
        """Ask the sidecar to wake the clients of these addresses, and return those it accepts."""
        accepted = set[bytes]()
        if not self._control_socket:
            return accepted
        texts = [str(ip_address(address)) for address in sorted(addresses)]
        try:
            with _Sidecar(self._control_socket, _SIDECAR_TIMEOUT_S, _MAX_RESPONSE_BYTES) as sidecar:
                for start in range(0, len(texts), _ADDRESSES_PER_REQUEST):
                    accepted.update(sidecar.wake(texts[start : start + _ADDRESSES_PER_REQUEST]))
        except ConnectionError as error:
            self._report(
                f"some silent clients of a dead node were not reset, because {error}; "
                "read the log of the sidecar"
            )
        return accepted

    def _wake_recent_clients(self, addresses: frozenset[bytes]) -> None:
        for family in set(map(Family.of, addresses)):
            with contextlib.closing(self._kernel.connect()) as netfilter:
                recent = tickles.waiting_clients(netfilter, family).values()
            if tickles.wake(family, [one for one in recent if one.source in addresses]):
                self._report(tickles.REFUSED)

    def _report(self, problem: str) -> None:
        self._problem = problem
        self._report_until = time.monotonic() + _REPORT_S


class _Sidecar(ControlConnection):
    """A connection to the sidecar's control socket. Every failure is a ConnectionError."""

    def wake(self, addresses: list[str]) -> list[bytes]:
        response = self.ask(**WakeRequest(command="wake", addresses=addresses))
        if not response.get("ok"):
            raise ConnectionError(f"the sidecar has refused: {response.get('error')}")
        result: WakeResult = response["result"]
        return list(map(packed, result["addresses"]))

    def _unreachable(self, error: OSError | ValueError) -> Exception:
        return ConnectionError(f"the sidecar cannot be reached at {self._path} ({error})")

    def _gone(self, silence: str = "") -> Exception:
        return ConnectionError(silence or "the sidecar has closed the connection")

    def _bad_line(self, fault: str, /) -> Exception:
        return ConnectionError(f"the sidecar's answer is {fault}")
