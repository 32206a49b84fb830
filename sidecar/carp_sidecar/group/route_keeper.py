"""Keeps the configured routes and policy rules of a group in the kernel while this host is master.

A route that the kernel rejects causes a warning and retries, but never a failover.
"""

import errno
import logging
from collections.abc import Sequence

from carp_common.runtime.logs import log_event
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.route_requests import RoutePlan

_log = logging.getLogger("carp_sidecar.route_keeper")

_REFRESH_S = 3.0
"""The routes are added again at this interval.

The kernel removes some routes without a notification, for example when their interface goes down
for a moment.
"""


class RouteKeeper:
    """Restores the routes of one group.

    Call ``answered`` after a takeover, then ``restore`` periodically, and ``stop`` when the
    addresses are removed.
    """

    def __init__(self, group: str, services: HostServices, breaker: Breaker) -> None:
        self.problem = ""
        """A message that says which route or rule is missing. It is empty if none is."""
        self._group = group
        self._services = services
        self._breaker = breaker
        self._is_serving = False
        self._refresh_at = 0.0

    def answered(self, plan: RoutePlan, errnos: Sequence[int]) -> None:
        """Record the kernel's replies to ``plan.add``, and keep those routes from now on."""
        self._is_serving = True
        self._refresh_at = self._services.loop.time() + _REFRESH_S
        self._record_result(plan, errnos)

    def restore(self, plan: RoutePlan, now: float) -> None:
        """Add the routes again if the refresh interval has passed.

        Routes that exist stay unchanged, and cause no netlink notification to other programs.
        """
        if self._is_serving and now >= self._refresh_at:
            self.replace(plan)

    def replace(self, plan: RoutePlan) -> None:
        """Add the routes of ``plan`` now. The caller has removed the obsolete routes."""
        now = self._services.loop.time()
        self._refresh_at = now + _REFRESH_S
        self._services.netlink.submit(
            plan.add, self._breaker.around(self._record_result, plan), expires=now + _REFRESH_S
        )

    def stop(self) -> None:
        """Stop restoring routes, because this member is no longer master."""
        self._is_serving = False
        self.problem = ""

    def _record_result(self, plan: RoutePlan, errnos: Sequence[int]) -> None:
        # After a timeout we know nothing new, so we wait for the next refresh.
        has_timed_out = errno.ETIME in errnos or errno.ETIMEDOUT in errnos
        if not self._is_serving or has_timed_out:
            return
        previous = self.problem
        self.problem = plan.problem(errnos)
        if self.problem and self.problem != previous:
            message = (
                f"{self.problem}. This master serves its addresses without it, "
                f"and tries again every {_REFRESH_S:g} s"
            )
            log_event(_log, logging.WARNING, message, group=self._group)
        elif previous and not self.problem:
            log_event(
                _log, logging.INFO, "all routes and rules are in place now", group=self._group
            )
