"""The part of the detour that frees the clients which keep trying a pod that has gone.

Conntrack remembers the pod that was chosen for a client's address and port. Some clients, such as
NFS, reconnect from the same port. If their first attempt went to a pod that was just ending, all
further attempts follow that entry. So does an attempt in the ten seconds after the pod has reset
the connection. kube-proxy deletes such entries only for UDP.

This part deletes an entry if its pod gets no new connections any more, and the connection is dead:
the pod has not answered it, or it was reset. A pod that terminates, is not ready or has lost a
label may still serve, so the entries of open connections always stay.

We do not know when kube-proxy drops the pod, and until then a client can get the same pod again. So
the scans of conntrack are repeated, with growing pauses. All Services share them.
"""

import math
import time
from collections.abc import Iterable

from carp_common.documents.detour_view import (
    PROTOCOLS,
    Frontend,
    Rank,
    SkipReason,
    View,
)
from carp_common.kernel import conntrack
from carp_common.objects.detour_report import DetourReport
from carp_detour.avoid.cleaner import target_of
from carp_detour.avoid.translation import PROXY_LAG_S, Target
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.worker import Worker

_PERIOD_S = 1.0
"""The shortest time from one scan to the next."""
_FIRST_SCAN_S = 0.5
"""The time from the loss of a pod to the first scan.

An earlier scan would miss the attempts that clients are about to make, and put off the next scan
until after their first retransmission, which follows after a second.
"""
_PROXY_SYNC_S = 10.0
"""The time in which even a busy kube-proxy stops giving connections to a pod that has left."""
_BACKOFF = 0.25
"""The pause between two scans, as a share of the time since the last pod has left."""
_HANDSHAKE_S = 0.1
"""How long a living pod gets to answer an attempt that a scan has seen."""
_PAUSE_FACTOR = 20
"""The shortest time between two scans of one kind, as a multiple of their processor time."""
_FULL = conntrack.TRANSLATED
_QUICK = conntrack.TRANSLATED | conntrack.SEEN_REPLY
"""The status masks of the two kinds of scan.

In a quick scan, the kernel skips all entries that have had an answer. It misses the connections
that were reset, so it only fills the pauses between the full scans of a large table.
"""


class Retrier:
    """The ``Part`` that lets the next attempt of such a client reach another pod."""

    def __init__(self, kernel: Kernel = LINUX) -> None:
        self._netfilter = kernel.connect()
        self._frontends: tuple[Frontend, ...] = ()
        self._followed: tuple[Frontend, ...] = ()
        """The frontends that the thread has seen last."""
        self._left_at = -math.inf
        """When a frontend last lost a pod."""
        self._departed: dict[bytes, float] = {}
        """When each pod has left. The key is empty for the unknown pods before the first view."""
        self._needs_full_scan = False
        self._scanned_at = time.monotonic() - _PERIOD_S
        self._first_scan_at = -math.inf
        self._allowed_at = {_FULL: -math.inf, _QUICK: -math.inf}
        self._suspects: list[conntrack.Connection] = []
        self._delete_at = 0.0
        self._problem = ""
        self._worker = Worker("retrier", self._step, self._netfilter.close)

    def update(self, view: View, snapshot: HostSnapshot) -> None:  # noqa: ARG002
        """Pass the pods to the thread. A view with a problem lists none, although they exist."""
        if view.frontends != self._frontends and not view.problem:
            self._frontends = view.frontends
            self._worker.wake()

    def tick(self) -> None:
        """Do nothing, because the thread has its own timer."""

    @property
    def is_idle(self) -> bool:
        """True, because ``tick`` has nothing to do."""
        return True

    def status(self) -> DetourReport:
        """Return the error of the last scan."""
        return DetourReport(problems=(self._problem,) if self._problem else ())

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """End the thread."""
        self._worker.stop()

    def _step(self) -> float | None:
        now = time.monotonic()
        try:
            self._follow(self._frontends, now)
            if now >= self._due_at():
                if self._suspects:
                    self._delete()
                else:
                    self._scan(now)
                self._problem = ""
        except Exception as error:  # noqa: BLE001 - the status shows it, and the next scan retries
            self._problem = f"clients that keep their port may not reach a new pod: {error}"
        due_at = self._due_at()
        return max(0.0, due_at - time.monotonic()) if math.isfinite(due_at) else None

    def _follow(self, frontends: tuple[Frontend, ...], now: float) -> None:
        before = self._followed
        self._followed = frontends
        if frontends is before:
            return
        left = _chosen(_changed(before, frontends)) - _chosen(_changed(frontends, before))
        # Pods may have left while no detour ran, so the first view counts as a change too.
        if left or not before:
            self._left_at = now
            self._needs_full_scan = True
            recent = {pod: at for pod, at in self._departed.items() if now - at < PROXY_LAG_S}
            pods = [target.address for target in left] if before else [b""]
            self._departed = recent | dict.fromkeys(pods, now)
            if self._first_scan_at <= self._scanned_at:
                self._first_scan_at = now + _FIRST_SCAN_S

    def _due_at(self) -> float:
        if self._suspects:
            return self._delete_at
        age_s = self._scanned_at - self._left_at
        if age_s >= PROXY_LAG_S:
            return math.inf
        pause_s = max(_PERIOD_S, _BACKOFF * age_s)
        masks = (_FULL, _QUICK) if self._needs_full_scan else (_QUICK,)
        allowed_at = min(self._allowed_at[mask] for mask in masks)
        return max(self._scanned_at + pause_s, self._first_scan_at, allowed_at)

    def _scan(self, now: float) -> None:
        self._scanned_at = now
        began_s = time.thread_time()
        mask = _FULL if self._needs_full_scan and now >= self._allowed_at[_FULL] else _QUICK
        hints = () if mask == _QUICK or b"" in self._departed else self._departed
        dead, has_any = conntrack.dead_connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=mask, hints=hints
        )
        if mask == _FULL and not has_any and now - self._left_at >= _PROXY_SYNC_S:
            self._needs_full_scan = False  # Those pods have no connection that they could reset.
        self._suspects = _misdirected(dead, self._followed)
        self._allowed_at[mask] = now + _PAUSE_FACTOR * (time.thread_time() - began_s)
        self._delete_at = time.monotonic() + _HANDSHAKE_S

    def _delete(self) -> None:
        """Delete the entries of the last scan, unless their pod has answered since."""
        suspects = self._suspects
        self._suspects = []
        for suspect in suspects:
            current = conntrack.read_again(self._netfilter, suspect)
            if current and current.is_dead and current.reply == suspect.reply:
                conntrack.delete_connections(self._netfilter, [current])


def _changed(frontends: Iterable[Frontend], others: Iterable[Frontend]) -> list[Frontend]:
    # The decoder of the view reuses the objects of unchanged lines, which are nearly all.
    unchanged = set(map(id, others))
    return [frontend for frontend in frontends if id(frontend) not in unchanged]


def _chosen(frontends: Iterable[Frontend]) -> set[Target]:
    """Return the TCP targets that get new connections: the ready pods, or else all others."""
    targets = set[Target]()
    for frontend in frontends:
        if frontend.protocol == PROTOCOLS["TCP"]:
            ready = [pod for pod in frontend.endpoints if pod.rank is not Rank.TERMINATING]
            pods = ready or frontend.endpoints
            targets.update(Target(frontend.key, pod.address, pod.port) for pod in pods)
    return targets


def _misdirected(
    connections: list[conntrack.Connection], frontends: Iterable[Frontend]
) -> list[conntrack.Connection]:
    """Return the connections through these frontends to pods that get no new connections."""
    used = {target_of(connection).frontend for connection in connections}
    known = [
        one for one in frontends if one.key in used and one.skip_reason is not SkipReason.TOO_LARGE
    ]
    keys = {frontend.key for frontend in known}
    chosen = _chosen(known)
    return [
        connection
        for connection in connections
        if (target := target_of(connection)).frontend in keys and target not in chosen
    ]
