"""Keeps the routes with which a master connects to its Services from the node's own address.

``kernel/source_routes.py`` explains the routes. The requests that remove them are part of the
group's plan, so whoever removes the addresses removes the routes too.
"""

import logging
import os
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address

from carp_sidecar.group.state import GroupState
from carp_sidecar.kernel import source_routes
from carp_sidecar.kernel.address_plan import AddressPlan


class OwnSource:
    """The source routes of one group. They exist between ``start`` and ``stop``."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._requests: list[bytes] = []
        """The requests that bring the routes into the desired state, encoded before a takeover."""
        self._fence_problem = ""
        """The state of the fence for which the requests were encoded."""
        self._is_started = False
        self._last_error = 0

    def start(self) -> None:
        """Add the routes. The caller has just asked the kernel for the addresses."""
        self._is_started = True
        if self._fence_problem == self._group.services.fence.problem:
            self._submit()
        else:
            self.reconcile()

    def stop(self) -> None:
        """Stop maintaining the routes. The caller removes them."""
        self._is_started = False

    def reconcile(self) -> None:
        """Follow a change of the plan or of the group's interface.

        Even unchanged routes are sent again, because an IPv6 route forgets a source that was gone
        for a moment.
        """
        self._fence_problem = self._group.services.fence.problem
        self._requests = self._desired_requests()
        self._submit()

    def poll(self) -> None:
        """Follow a change of the fence or of another interface."""
        if self._desired_requests() != self._requests:
            self.reconcile()

    def _desired_requests(self) -> list[bytes]:
        plan = self._group.plan
        if not plan or plan.device is None:
            return []
        requests = []
        for address in plan.source_routed:
            if source := self._source_of(plan, address):
                requests += source_routes.encode_add(plan.device, address, source)
            else:
                requests += source_routes.encode_del(plan.device, address)
        return requests

    def _source_of(
        self, plan: AddressPlan, address: IPv4Address | IPv6Address
    ) -> IPv4Address | IPv6Address | None:
        services = self._group.services
        # Linux answers ARP for every local route, and an IPv4 route ends only with the last address
        # of its device. So on a NIC, only the fence could silence the route of a hung daemon.
        is_fenced = self._group.config.may_be_fenced and not services.fence.problem
        if address.version == 4 and plan.macvlan is None and not is_fenced:
            return None
        return source_routes.choose_source(services.netlink.snapshot, plan.parent, address)

    def _submit(self) -> None:
        group = self._group
        if self._is_started and self._requests:
            group.services.netlink.submit(self._requests, group.breaker.around(self._on_answered))

    def _on_answered(self, errnos: Sequence[int]) -> None:
        error = next(filter(None, errnos), 0)
        if error and error != self._last_error:
            self._group.log(
                logging.INFO,
                f"the kernel refused a local route ({os.strerror(error)}), so this node's own "
                "connections to the addresses may end in a handover; "
                "for IPv6, use a kernel with CONFIG_IPV6_SUBTREES",
            )
        self._last_error = error
