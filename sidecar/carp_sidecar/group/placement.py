"""Gives the host what ``wanted`` says it should have: open interfaces, the device of the virtual MAC, settings, and a plan for takeovers.

``reconcile`` never asks what has happened. It compares, changes what differs, and may be called at any time and any number of times. A step
that takes a while, such as testing the network or making a device, ends by calling it again. So there is no order of events to get right,
and the state after any history is that of a fresh start.
"""

__all__ = ["HOST", "Placement"]

import asyncio
import logging
from dataclasses import replace

from carp_protocol.config import GroupConfig, HostPorts, MacAddress, PeerMode
from carp_protocol.effects import State
from carp_protocol.ownership import AddressState
from carp_sidecar.group.addresses import Addresses
from carp_sidecar.group.carriers import CARRIER, CarrierMonitor
from carp_sidecar.group.desired import (
    DesiredState,
    HostSnapshot,
    OwnAddress,
    desired_state,
    mac_clash,
    without_addresses,
)
from carp_sidecar.group.device import Device
from carp_sidecar.group.mac_choice import UNVERIFIED, MacChoice
from carp_sidecar.group.own_address_guard import OwnAddressGuard
from carp_sidecar.group.route_watch import RouteWatch
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.host.calico import virtual_mac_error
from carp_sidecar.kernel.address_plan import NoInterface, choose_interface, find_device
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.macvlan import owner
from carp_sidecar.kernel.sysctls import Sysctls

HOST = "host"
"""The demotion of a member whose host has an obstacle."""
_LOOKING = "the sidecar is looking for the interface"
_RETRY_S = 1.0
_NETWORK_RESTART_S = 0.5
"""A restart of the network adds the address again within this time, and should move nothing."""
_RULES_LIMIT_S, _RULES_CHECK_S = 2.0, 0.02
_MASTER_MOVES_S = 2.0
"""A master that was alone needs this long to test with a new member and take the virtual MAC. The new one does not preempt before."""


class Placement:
    """Where and how one group runs on this host."""

    def __init__(
        self, group: GroupState, wire: Sender, addresses: Addresses, objections: OwnAddressGuard
    ) -> None:
        self.given = group.config
        """The settings as the user wrote them."""
        self.waiting_for = _LOOKING
        self.mac_choice = MacChoice(group.services.loop, group.breaker.around(self.review_mac))
        self._group, self._wire, self._addresses = group, wire, addresses
        self._objections = objections
        self._sysctls = Sysctls()
        self._routes = RouteWatch(group, self.reconcile)
        self._former_port: int | None = None
        self._device = Device(group.config.name, group.services, group.breaker)
        self._carriers: CarrierMonitor | None = None
        self._planned_for: tuple[object, ...] = ()
        self._retry: asyncio.TimerHandle | None = None
        self._rules_due: float | None = None
        self._has_started = False
        self._has_waited = False
        """Whether the interface was missing at first, so that the network may have come up only now."""

    @property
    def lacks_link(self) -> bool:
        """Whether the interface is missing or has no carrier. A group that is about to start lacks nothing yet."""
        group = self._group
        lacks_carrier = group.wanted is not None and not (
            group.wanted.link.running or group.config.ignore_carrier
        )
        return group.engine.state is State.INIT and (
            self._has_started or self._has_waited or lacks_carrier
        )

    @property
    def reported_link(self) -> Link | None:
        """The interface for the status. A group uses none before its start and after its end, but then the host does not lack it."""
        group = self._group
        if group.wanted:
            return group.wanted.link
        if self.waiting_for not in ("", _LOOKING):
            return None
        found = choose_interface(group.services.netlink.snapshot, self.given)
        return None if isinstance(found, NoInterface) else found

    def configure(self, given: GroupConfig) -> None:
        """Use these settings from the next ``reconcile`` on."""
        self.given = given
        self._group.config = self.mac_choice.apply(given)

    def reconcile(self) -> None:
        """Compare the host with what it should have, and change what differs."""
        group = self._group
        if group.engine.closed:
            return
        wanted = self._wanted()
        if group.wanted and (isinstance(wanted, NoInterface) or wanted.place != group.wanted.place):
            self.leave()
            wanted = self._wanted()  # The choice of the MAC was for the former interface.
        self._objections.make(wanted if isinstance(wanted, OwnAddress) else None)
        if isinstance(wanted, NoInterface):
            self._wait_for(wanted.reason)
        elif group.wanted or self._enter(wanted):
            self._furnish(wanted)
            self._judge_links()
        group.process()

    def check_sysctls(self) -> None:
        """Look at the settings whose changes the kernel does not report."""
        self._device.restore_sysctls()
        self._routes.look()
        if self._sysctls.is_outdated():
            self._sysctls.clear()
            self.reconcile()

    def _wanted(self) -> DesiredState | NoInterface:
        group = self._group
        if group.breaker.problem:
            return NoInterface(group.breaker.problem)
        taken = frozenset(
            address for address in self._objections.taken if address in self.given.addresses
        )
        group.config = without_addresses(self.mac_choice.apply(self.given), taken)
        links = group.services.netlink.snapshot
        if (card := links.named(self.given.interface or "")) and card.port_of is not None:
            self._former_port = card.index
        host = HostSnapshot(
            links,
            self._sysctls,
            owner(group.services.state_dir),
            taken,
            lacks_route=self._routes.lacks_route,
            last_subnets=group.services.store.last_subnets(self.given.name),
            former_port=self._former_port,
            has_lost_default_route=self._routes.has_lost_default_route,
        )
        return desired_state(group.config, host, group.wanted)

    # ---- coming and going -------------------------------------------------------------------------------------

    def _enter(self, wanted: DesiredState) -> bool:
        if trouble := self._wire.open(wanted.link, wanted.advert_link):
            self._wait_for(trouble)
            self._retry_later()
            return False
        self._carriers = CarrierMonitor(
            self._group.services.loop, self._group.breaker.around(self._judge_links)
        )
        self.waiting_for = ""
        return True

    def leave(self, *, can_send: bool = True) -> None:
        """Hand over without waiting for a successor, and take back all that the host has for the group."""
        group = self._group
        group.breaker.call(
            self._step_down, can_send=can_send
        )  # The rest has to happen also if the election is what fails.
        if self._carriers:
            self._carriers.stop()
        group.wanted = group.plan = self._carriers = None
        group.config = self.given
        self._planned_for, self._routes.lacks_route = (), None
        self._sysctls.clear()
        self.mac_choice = MacChoice(group.services.loop, group.breaker.around(self.review_mac))
        self._wire.close()
        group.services.fence.guard(group.config.name, None)
        group.services.store.routes.keep(group.config.name, ())
        self._device.release(self.reconcile)

    def _step_down(self, *, can_send: bool) -> None:
        group, engine = self._group, self._group.engine
        has_link = group.wanted and group.services.netlink.snapshot.get(
            group.wanted.advert_link.index
        )
        if can_send and has_link and engine.state is State.MASTER:
            group.breaker.call(
                engine.set_demotion, CARRIER, None, group.now()
            )  # This sends a bow-out.
            group.process()
        engine.link_changed(False, group.now())
        for name in (CARRIER, HOST):
            engine.set_demotion(name, 0, group.now())
        group.process()
        group.ownership.stop_yielding(group.now())
        group.process()

    async def close(self) -> None:
        """Leave for good, and wait until the kernel has removed the device."""
        self._group.breaker.call(self.leave)
        self._group.breaker.call(self._objections.close)
        await self._device.released()

    def _wait_for(self, what: str) -> None:
        self._has_waited = True
        if what not in (self.waiting_for, self._group.breaker.problem):
            self._group.log(logging.WARNING, what)
        self.waiting_for = what

    def _retry_later(self) -> None:
        def retry() -> None:
            self._retry = None
            self.reconcile()

        if not self._retry:
            self._retry = self._group.services.loop.call_later(
                _RETRY_S, self._group.breaker.around(retry)
            )

    # ---- what the group needs on its interface ----------------------------------------------------------------

    def _furnish(self, wanted: DesiredState) -> None:
        """Go as far as is possible now: the MAC, then its device, then the plan."""
        group = self._group
        former = group.wanted
        group.wanted = wanted
        auto_has_chosen_virtual = (
            self.given.mac_address is MacAddress.AUTO and self.mac_choice.obstacle == ""
        )
        if wanted.mac_obstacle and auto_has_chosen_virtual:
            self.review_mac()  # The other MAC removes the obstacle, so the member must not hand over because of it.
            return
        had_lost_subnet = former and former.lost_subnet
        if (
            wanted.lost_subnet and not had_lost_subnet
        ):  # Another route may still lead to the clients, or the address may return.
            group.services.loop.call_later(
                _NETWORK_RESTART_S, group.breaker.around(self._routes.look)
            )
        if wanted.subnets:
            group.services.store.keep_subnets(self.given.name, wanted.link.name, wanted.subnets)
        for sentence in wanted.warnings:
            if not former or sentence not in former.warnings:
                group.log(logging.WARNING, sentence)
        if self._wire.interface:
            self._wire.interface.vhid_users.carrier_changed(wanted.link.running, group.now())

        # We return at the first step that takes a while. That step calls ``reconcile`` again when it has ended.
        if (
            group.config.mac_address is MacAddress.AUTO
        ):  # After the choice, ``group.config`` names the chosen MAC.
            self._choose_mac(wanted)
            return
        multicasts_here = (
            group.config.peers.mode is PeerMode.MULTICAST
            and wanted.link.index == wanted.advert_link.index
        )
        if (
            self._wire.interface and multicasts_here
        ):  # Our adverts can silence a VRRP router, so its silence proves nothing from now on.
            self._wire.interface.vhid_users.set_sending(group.config.vhid, True, group.now())
        if self._device.is_busy:  # The picture may show a device that is half made, or about to go.
            return
        self._device.silence(wanted.silent)
        if wanted.device is None:
            self._make_device(wanted)
            return
        self.waiting_for = ""
        self._plan(wanted, wanted.device.index)
        self._device.use(wanted.device, wanted.link, self.reconcile)
        if self._wire.encode():  # The guardian has bow-outs that were made from the former frames.
            self._addresses.renew_bow_outs()
        group.engine.set_demotion(HOST, wanted.demotion, group.now(), wanted.fitness)

    def _plan(self, wanted: DesiredState, device: int) -> None:
        """Encode everything that a takeover needs, unless that is done."""
        group, config = self._group, self._group.config
        inputs = config, wanted.link.name, wanted.link.mac, device, wanted.routes
        if inputs == self._planned_for:
            return
        self._planned_for = inputs
        group.ownership.stop_yielding(group.now())
        group.process()
        former, group.plan = group.plan, self._device.plan(config, wanted.link)
        group.services.fence.guard(config.name, group.plan.fenced)
        group.services.store.routes.keep(config.name, group.plan.routes.drop)
        if self.given.mac_address is MacAddress.AUTO and config.has_virtual_mac:
            group.services.store.keep_virtual_mac(config.name, wanted.link.name)
        if former and group.engine.state.holds_addresses:
            self._addresses.change(former, group.plan)

    def _make_device(self, wanted: DesiredState) -> None:
        """A group that comes from the MAC of the interface keeps its plan meanwhile, so that a master answers all the time."""
        group = self._group
        if group.plan and group.plan.macvlan is not None:
            group.log(
                logging.WARNING,
                f"{group.plan.device_name} was removed or altered; the sidecar makes it again",
            )
            group.engine.addresses_failed(group.now())
            group.process()
            group.plan, self._planned_for = None, ()
        if not self._retry:
            self._device.make(group.config, wanted.link, self._made)

    def _made(self, trouble: str) -> None:
        group = self._group
        self._sysctls.clear()
        if (
            trouble
            and self.given.mac_address is MacAddress.AUTO
            and (self._device.refusal or group.plan)
        ):
            self.mac_choice.tested(self._device.refusal or trouble)
        elif trouble:
            group.engine.link_changed(False, group.now())
            self._wait_for(trouble)
            self._retry_later()
        self.reconcile()

    # ---- the MAC, if the user leaves it to the sidecar --------------------------------------------------------

    def _choose_mac(self, wanted: DesiredState) -> None:
        group, link, interface = self._group, wanted.link, self._wire.interface
        if not interface:
            return
        links = group.services.netlink.snapshot
        left = find_device(
            replace(group.config, mac_address=MacAddress.VIRTUAL),
            link,
            links,
            owner(group.services.state_dir),
        )
        if (
            left and not self._device.is_busy
        ):  # An earlier run has left it. It has to go if the choice is against it.
            self._device.use(left, link, self.reconcile)
        if link.running and not interface.vhid_users.has_listened(group.config.vhid, group.now()):
            interface.watch(self._wire.member, tuple(map(str, group.config.addresses)))
            self.mac_choice.listen(group.config, interface)
        has_worked = left is not None or group.services.store.has_used_virtual_mac(
            group.config.name, link.name
        )
        self.mac_choice.test(group.config, interface, link, links, has_worked=has_worked)

    def test_mac_again(self, members: set[str]) -> None:
        """A member that was alone tests the network when another one appears, so that all members answer from the same MAC."""
        if self.given.mac_address is MacAddress.AUTO and self._wire.interface:
            self.mac_choice.test_again(
                self._group.config,
                self._wire.interface,
                self._group.services.netlink.snapshot,
                members,
            )

    def review_mac(self) -> None:
        """Move to the MAC that is right now."""
        group = self._group
        choice = self.mac_choice
        interface = self._wire.interface
        if self.given.mac_address is not MacAddress.AUTO or not (interface and group.wanted):
            return
        # An obstacle is a phrase against the virtual MAC. It is empty if there is none, and None while that is not known.
        obstacle = choice.judge(group.config, interface.vhid_users, group.now())
        if obstacle in (
            "",
            UNVERIFIED,
        ):  # Nothing is known against the network, but the host may have an obstacle of its own.
            obstacle = self._mac_obstacle_of_host(group.wanted) or obstacle
        if obstacle == choice.obstacle:
            return
        if obstacle:
            if (
                not group.wanted.link.is_tunnel
            ):  # A tunnel never has a virtual MAC, so that is no news.
                group.log(
                    logging.INFO, f"answers from the MAC of the interface, because {obstacle}"
                )
        elif choice.obstacle:
            situation = group.engine.state, group.ownership.state
            is_at_rest = situation in (
                (State.MASTER, AddressState.HELD),
                (State.BACKUP, AddressState.FREE),
            )
            if not is_at_rest:
                return  # This move is not urgent, so it waits for the end of a takeover.
            group.log(logging.INFO, "answers from the virtual MAC now")
        if (
            obstacle == UNVERIFIED
        ):  # The master may still change its MAC, which this member has to know before it preempts.
            group.engine.restraint.patient_until = group.now() + _MASTER_MOVES_S
        choice.obstacle = obstacle
        self.reconcile()

    def _mac_obstacle_of_host(self, wanted: DesiredState) -> str:
        """Why clients would reach this host worse with the virtual MAC, although the network carries it."""
        group, services = self._group, self._group.services
        links = services.netlink.snapshot
        answers_for_all = not (
            services.arp_sysctls.before(wanted.link).ignore
            or self._sysctls["ipv4/conf/all/arp_ignore"]
        )
        return (
            wanted.mac_obstacle
            or virtual_mac_error(services.store.state, self._sysctls)
            or mac_clash(group.config, links, wanted.link)
            or services.servers.obstacle(
                group.config, links, wanted.link, group.now(), answers_for_all=answers_for_all
            )
        )

    # ---- carriers ---------------------------------------------------------------------------------------------

    def address_claimed(self, mac: str) -> None:
        """Another host answers for an address. Without a carrier for the adverts, that is the only sign of another master."""
        self.mac_choice.address_answered(from_virtual_mac=mac == self.given.virtual_mac_address)
        if self._carriers and self._carriers.claimed():
            self._judge_links()

    def _waits_for_rules(self) -> bool:
        """A group with closed ports starts when they are closed. If nftables is blocked for long, serving matters more."""
        group = self._group
        if (
            self._has_started
            or group.config.host_ports is HostPorts.OPEN
            or not group.services.fence.is_writing(group.config.name)
        ):
            return False
        self._rules_due = self._rules_due or group.now() + _RULES_LIMIT_S
        if group.now() >= self._rules_due:
            return False
        group.services.loop.call_later(
            _RULES_CHECK_S, group.services.idle_queue.call, group.breaker.around(self._judge_links)
        )
        return True

    def _judge_links(self) -> None:
        """Report to the election whether this member can serve and whether it receives adverts."""
        group = self._group
        engine = group.engine
        wanted = group.wanted
        if (
            not (wanted and group.plan and self._carriers)
            or engine.closed
            or self._waits_for_rules()
        ):
            return
        is_master = engine.state.holds_addresses
        verdict = self._carriers.judge(
            group.config,
            wanted.link,
            wanted.advert_link,
            is_master=is_master,
            ask=self._wire.ask_first_address,
        )
        demotion = 0 if verdict.may_serve else None  # None takes the member out of the election.
        engine.set_demotion(CARRIER, demotion, group.now())
        if verdict.is_connected and not self._has_started:
            # A group that did not wait for its interface is new on a host that has had its network since the sidecar started.
            up_since = None if self._has_waited else group.services.started
            engine.start(group.now(), up_since)
        else:
            engine.link_changed(verdict.is_connected, group.now())
        self._has_started = True
        if self._carriers.has_rival_left():  # Clients may still have the MAC of that second master.
            self._wire.announce_all()
        group.process()
