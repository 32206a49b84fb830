"""Carries out what ``carp_protocol.ownership`` decides about the addresses of one group, and reports to it what the kernel did.

The order protects against a death at any moment. Guardian and fence learn of addresses before the kernel adds them, and forget them only
after it has removed them.
"""

__all__ = ["Addresses"]

import errno
import logging
from collections.abc import Sequence
from functools import partial
from ipaddress import ip_address

from carp_protocol.effects import AddAddresses, State
from carp_protocol.ownership import AddressState
from carp_protocol.rate_limit import TokenBucket
from carp_sidecar.group.lease import Lease
from carp_sidecar.group.parking import Parking
from carp_sidecar.group.route_keeper import RouteKeeper
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.guardian.supervisor import Cleanup
from carp_sidecar.host.calico import vips_before_node_address
from carp_sidecar.kernel.address_plan import AddressPlan, held_addresses, takeover_error
from carp_sidecar.kernel.links import Address, Link
from carp_sidecar.kernel.macvlan import set_down
from carp_sidecar.kernel.requests import LIFETIME_S, encode_address_add, encode_address_del

_SETTLED_S = 1.0
"""After a change of state, reports about our own requests have arrived within this time, and a first election is over."""


class Addresses:
    """The addresses and routes of one group in the kernel, and whether its device is up."""

    def __init__(self, group: GroupState, wire: Sender, lease: Lease) -> None:
        self.routes = RouteKeeper(group.config.name, group.services, group.breaker)
        self.parking = Parking(group)
        self._group, self._wire, self._lease = group, wire, lease
        self._services = group.services
        self._held: AddressPlan | None = None
        """The plan with the addresses that the kernel was last asked to add."""
        self._request = 0
        """The number of that request."""
        self._refused: set[str] = set()
        """The addresses that the kernel did not add. ``ownership`` asks for them again by itself."""
        self._is_verifying = self._saw_removal = False
        self._set_downs = TokenBucket(rate_per_s=0.1, burst=10)
        self._waiting_set_downs = 0

    # ---- what ownership wants ---------------------------------------------------------------------------------

    def add(self, order: AddAddresses) -> None:
        group, plan = self._group, self._group.plan
        if not plan:  # Another program has removed the device, and it is being made again.
            group.engine.addresses_failed(group.now())
            return
        self._held, self._request = plan, order.request
        self._saw_removal = False
        self._instruct_guardian(self._wire.bow_outs())
        take = self._lease.begin(plan)
        done = group.breaker.around(self._added, order.request, plan)
        self._services.netlink.submit(
            (*take, *plan.routes.add), done, expires=group.now() + order.limit_s
        )

    def _added(self, request: int, plan: AddressPlan, errnos: list[int]) -> None:
        if errno.ETIME in errnos:
            return  # ``ownership`` has noticed itself that there was no answer in time.
        ownership = self._group.ownership
        taken, routed = errnos[: len(plan.take)], errnos[len(plan.take) :]
        if ownership.is_using_addresses and not any(
            taken
        ):  # else it may step down, and the kernel refuses routes from an address
            self.routes.answered(plan.routes, routed)
        by_address = taken[-len(plan.addresses) :]
        self._refused = {
            address for address, error in zip(plan.addresses, by_address, strict=True) if error
        }
        ownership.added(
            request, self._group.now(), takeover_error(plan, taken), some_held=0 in by_address
        )
        self._group.process()

    def change(self, former: AddressPlan, plan: AddressPlan) -> None:
        """This master has another plan. Addresses that stay are not touched."""
        group, netlink = self._group, self._services.netlink
        self._held = plan
        self.renew_bow_outs()
        if plan.device != former.device and group.engine.state is State.MASTER:
            netlink.submit(
                plan.take
            )  # The new device gets the addresses before the former one loses them.
        kept = set(plan.drop)
        netlink.submit(
            [
                request
                for request in former.drop
                if request not in kept and not self._services.is_used(request)
            ]
        )
        if plan.mac != former.mac:
            self._wire.stop_announcing()  # The former MAC may belong to a router now.
        group.ownership.changed(
            group.now(), more=(plan.take, plan.mac) != (former.take, former.mac)
        )
        if plan.routes != former.routes and group.ownership.state is AddressState.HELD:
            self.routes.replace(plan.routes)

    def leave_to_successor(self) -> None:
        self._wire.stop_announcing()
        self._services.fence.hand_over(self._group.config.name)

    def remove(self, request: int) -> None:
        self._wire.stop_announcing()
        self.routes.stop()
        plan, done = self._held, self._group.breaker.around(self._removed, request)
        if not plan:
            done([])
            return
        shared = {
            route for route in plan.routes.drop if self._services.is_used(route)
        }  # by another group, which is master
        self._services.netlink.submit(
            [removal for removal in plan.drop if removal not in shared], done
        )
        if plan.macvlan is not None and not self._group.engine.closed:  # else it is removed at once
            self._set_down(plan.macvlan)
        self._instruct_guardian(())

    def _removed(self, request: int, errnos: list[int]) -> None:
        self._group.ownership.removed(request, self._group.now(), failed=any(errnos))
        self._group.process()

    def forget(self) -> None:
        """The kernel has none of the addresses."""
        self._services.guardian.clear(self._group.config.name)
        self._services.fence.release(self._group.config.name)

    # ---- what the kernel has ----------------------------------------------------------------------------------

    def includes(self, address: Address) -> bool:
        plan = self._group.plan
        return (
            plan is not None and address.index == plan.device and address.address in plan.addresses
        )

    def removal_reported(self) -> None:
        self._saw_removal = True
        self.verify()

    def verify(self) -> None:
        """Make sure that a master has its addresses on a device that is up.

        The picture of the host lags behind. It may show that an address was removed, or the device set down, which this member did itself
        before its takeover. So a difference counts only if it is still there when the kernel has done and reported all it was asked for.
        """
        if not self._is_verifying and self._missing():
            self._is_verifying = True
            self._services.netlink.after_tasks(
                self._group.breaker.around(self._verified, self._request)
            )

    def _verified(self, request: int) -> None:
        self._is_verifying = False
        device = self._device()
        if request != self._request:
            self.verify()
        elif device and (missing := self._missing()):
            if device.up and not self._saw_removal:
                self._ask_for_reports(device, missing)
                return
            self._wire.count_as_new(missing)
            what = f"{min(missing)} was removed" if device.up else f"{device.name} was set down"
            self._group.ownership.lost(what, self._group.now())
            self._group.process()

    def _ask_for_reports(self, device: Link, addresses: set[str]) -> None:
        """The picture has never shown these addresses, although the kernel has accepted them.

        It reports a new IPv6 address a moment later. If a renewal comes first, that report looks like one of a renewal, and our socket
        filters it out. A renewal with an unusual lifetime passes the filter.
        """
        requests = [
            encode_address_add(device.index, ip_address(address), LIFETIME_S + 1)
            for address in addresses
        ]
        self._services.netlink.submit(requests, expires=self._group.now() + _SETTLED_S)
        self._lease.renew_soon()

    def stay_behind_the_node(self) -> None:
        """Calico takes the first IPv4 address of a card. If that of the node was added after ours, ours are added again after it."""
        group, plan = self._group, self._group.plan
        is_master = (
            group.engine.state is State.MASTER and group.ownership.state is AddressState.HELD
        )
        if not (
            self._services.store.state.calico and is_master and plan and plan.device == plan.parent
        ):
            return
        misplaced = vips_before_node_address(
            self._services.netlink.snapshot, plan.parent
        ).intersection(plan.addresses)
        if moves := [
            encode(plan.parent, ip_address(one))
            for one in misplaced
            for encode in (encode_address_del, encode_address_add)
        ]:
            # The kernel gets all requests at once. It removes the routes from an address with that address.
            self._services.netlink.submit(
                (*moves, *plan.routes.add), expires=group.now() + _SETTLED_S
            )
            self._lease.renew_soon()

    def _missing(self) -> set[str]:
        plan = self._group.plan
        if not plan or self._group.ownership.state is not AddressState.HELD:
            return set()
        return (
            set(plan.addresses)
            - self._refused
            - held_addresses(self._services.netlink.snapshot, plan)
        )

    def _device(self) -> Link | None:
        plan = self._group.plan
        if not plan or plan.device is None:
            return None
        return self._services.netlink.snapshot.get(plan.device)

    def keep_device_down(self, *, was_set_up: bool = False) -> None:
        """The device of a backup would send from the virtual MAC, and switches would send the traffic of the master here.

        ``was_set_up``: the kernel has just reported that. Otherwise a former sidecar left it up, and the group may need it in a moment.
        """
        group = self._group
        device = self._device()
        if not (device and device.up):
            return
        is_our_macvlan = (
            group.plan and group.plan.macvlan
        )  # Otherwise the device is the interface of the host.
        if not is_our_macvlan:
            return
        has_addresses = group.ownership.is_using_addresses or self.parking.is_waiting
        if (
            has_addresses or self._waiting_set_downs
        ):  # One request in the queue of the netlink thread is enough.
            return
        is_settled = group.now() > group.engine.since + _SETTLED_S
        if not (was_set_up or is_settled):
            return
        if not self._set_downs.take(
            group.now()
        ):  # Without a limit, we would race a program that sets the device up each time.
            return
        if was_set_up and is_settled:  # An earlier report may be about a request of our own.
            advice = (
                "exclude carp* from programs that manage all interfaces, such as systemd-networkd"
            )
            group.log(logging.WARNING, f"another program set {device.name} up: {advice}")
        self._set_down(device.index)

    def _set_down(self, device: int) -> None:
        """Hundreds of devices may wait for this, so a takeover may pass it. One that comes later sets the device up after it."""

        def done(_error: int) -> None:
            self._waiting_set_downs -= 1

        self._waiting_set_downs += 1
        self._services.netlink.run(
            partial(set_down, device, unless=lambda: self._group.ownership.is_using_addresses), done
        )

    # ---- the guardian -----------------------------------------------------------------------------------------

    def renew_bow_outs(self) -> None:
        """Something has changed that the bow-out of this member contains."""
        if self._group.engine.state.holds_addresses:
            self._instruct_guardian(self._wire.bow_outs())

    def _instruct_guardian(self, bow_outs: Sequence[tuple[str, bytes]]) -> None:
        """Hand the guardian what to send and to remove if this process is killed."""
        plan, wanted, name = self._held, self._group.wanted, self._group.config.name
        if plan and plan.fenced and wanted:
            handover = self._services.fence.handover_packet(name)
            drop, down = b"".join(plan.drop), b"".join(plan.down)
            cleanup = Cleanup(
                plan.parent,
                wanted.advert_link.index,
                bow_outs,
                handover,
                list(plan.fenced.addresses),
                drop,
                down,
            )
            self._services.guardian.set(name, cleanup)
