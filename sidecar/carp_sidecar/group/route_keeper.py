"""Keeps the routes and rules of one master in the kernel. A route that the kernel refuses never moves the addresses."""

__all__ = ["RouteKeeper"]

import errno
import logging
from collections.abc import Sequence

from carp_common.logs import log_event
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.route_requests import RoutePlan

_log = logging.getLogger("carp_sidecar.route_keeper")

_AGAIN_S = 3.0
"""Routes are added again this often. The kernel removes some without a report, for example when their interface goes down for a moment."""


class RouteKeeper:
    """``answered`` after a takeover, then ``restore`` now and then, and ``stop`` when the addresses are removed."""

    def __init__(self, group: str, services: HostServices, breaker: Breaker) -> None:
        self.problem = ""
        """Which route or rule of this master is missing, a sentence; empty if none is."""
        self._group = group
        self._services = services
        self._breaker = breaker
        self._serves = False
        self._due = 0.0

    def answered(self, plan: RoutePlan, errnos: Sequence[int]) -> None:
        """The kernel has answered the requests of ``plan.add``."""
        self._serves = True
        self._due = self._services.loop.time() + _AGAIN_S
        self._note(plan, errnos)

    def restore(self, plan: RoutePlan, now: float) -> None:
        """Add again what is missing. What exists stays as it is, and no program gets a report about it."""
        if self._serves and now >= self._due:
            self.replace(plan)

    def replace(self, plan: RoutePlan) -> None:
        """The configuration has other routes now, and those that it had before are removed."""
        now = self._services.loop.time()
        self._due = now + _AGAIN_S
        self._services.netlink.submit(
            plan.add, self._breaker.around(self._note, plan), expires=now + _AGAIN_S
        )

    def stop(self) -> None:
        """This member is not master any more, so it needs no routes."""
        self._serves, self.problem = False, ""

    def _note(self, plan: RoutePlan, errnos: Sequence[int]) -> None:
        if not self._serves or {errno.ETIME, errno.ETIMEDOUT} & {
            *errnos
        }:  # without an answer, the next one counts
            return
        before, self.problem = self.problem, plan.problem(errnos)
        if self.problem and self.problem != before:
            sentence = f"{self.problem}. This master serves its addresses without it, and tries again every {_AGAIN_S:g} s"
            log_event(_log, logging.WARNING, sentence, group=self._group)
        elif before and not self.problem:
            log_event(
                _log, logging.INFO, "all routes and rules are in place now", group=self._group
            )
