"""The door of one group. Every input comes in here, and every effect of the election is passed on from here.

After every input, ``_process`` does three things in this order: carry out the effects, send the packets, arm one timer.
"""

__all__ = ["FENCE", "SYNC_GROUP", "GroupRunner"]

import asyncio
import logging
import secrets
from collections.abc import Mapping
from dataclasses import replace

from carp_protocol import effects
from carp_protocol.config import Fence, GroupConfig
from carp_protocol.counter import Identity
from carp_protocol.effects import State
from carp_protocol.engine import Engine
from carp_protocol.failure_detector import ProbeAnswer
from carp_protocol.fitness import Fitness
from carp_protocol.health import HealthStatus, health_demotions, health_fitness
from carp_protocol.messages import Origin
from carp_protocol.ownership import AddressState, Ownership
from carp_protocol.timing import PARKED_S
from carp_sidecar.group.addresses import Addresses
from carp_sidecar.group.breaker import Breaker, contained
from carp_sidecar.group.desired import DesiredState
from carp_sidecar.group.health import HealthChecker
from carp_sidecar.group.lease import Lease
from carp_sidecar.group.mismatches import MismatchAnalyzer
from carp_sidecar.group.own_address_guard import OwnAddressGuard
from carp_sidecar.group.placement import Placement
from carp_sidecar.group.reports import EventReporter
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.group.succession import Succession
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.address_plan import AddressPlan, config_changes_interface
from carp_sidecar.kernel.links import Address, Link
from carp_sidecar.runtime.timers import Urgency

FENCE = "fence"
"""The demotion of a group that requires a fence where there is none."""
SYNC_GROUP = "sync-group"
"""The demotion that a group shares with the others of its sync group."""
_HEALTH = "health/"
"""Before the name of a health check in the name of its demotion."""
_CLOSE_LIMIT_S = 2.0
_CHECK_TICKS = 5
"""Every 3 s, a group looks for changes that the kernel does not report."""
_ASK_OTHERS_TICKS = range(40, 51)
"""Every 24 to 30 s, a master asks whether another host answers for its addresses too. Such a host announces nothing."""


class GroupRunner:
    """Runs one group from ``start`` to ``close``. It begins when its interface exists."""

    def __init__(
        self,
        config: GroupConfig,
        identity: Identity,
        services: HostServices,
        demotions: Mapping[str, int | None],
    ) -> None:
        self._services, self._now = services, services.loop.time
        self.engine = Engine(config, identity.for_group(config.name), secrets.randbits)
        self.engine.since = self._now()
        for name, amount in demotions.items():
            self.engine.set_demotion(name, amount, self.engine.since)
        self.ownership = Ownership(self.engine)
        self.breaker = Breaker(services.loop, config.name, self._breaker_changed)
        group = self._group = GroupState(
            services=services,
            engine=self.engine,
            ownership=self.ownership,
            breaker=self.breaker,
            process=self._process,
            config=config,
        )
        self.statistics = group.statistics
        self._reports = EventReporter(group)
        self._lease = Lease(group)
        self.wire = Sender(group, self)
        self.addresses = Addresses(group, self.wire, self._lease)
        self._objections = OwnAddressGuard(group, Sender(group, self))
        self.placement = Placement(group, self.wire, self.addresses, self._objections)
        self.succession = Succession(group)
        self.mismatches = MismatchAnalyzer(group)
        self.health = HealthChecker(
            services.netlink.snapshot,
            self.breaker.around(self._reports.health),
            self._health_changed,
        )
        self.lowest_address = _lowest_address(config)
        self._synced: tuple[object, ...] = ()
        self.armed_for: float | None = None
        self._ticks = secrets.randbelow(
            _CHECK_TICKS
        )  # Both are random, so that the groups of a host take turns.
        self._ask_others_after = secrets.choice(_ASK_OTHERS_TICKS)
        self._ticks_as_master = 0
        self._closed = asyncio.Event()
        self._is_parked = False

    @property
    def config(self) -> GroupConfig:
        return self._group.config

    @property
    def wanted(self) -> DesiredState | None:
        return self._group.wanted

    @property
    def plan(self) -> AddressPlan | None:
        return self._group.plan

    @property
    def link(self) -> Link | None:
        return self.wanted.link if self.wanted else None

    @property
    def advert_link(self) -> Link | None:
        return self.wanted.advert_link if self.wanted else None

    @property
    def fence_problem(self) -> str:
        """Why there is no fence on this host. Empty if there is one."""
        return self._services.fence.problem

    def link_at(self, index: int) -> Link | None:
        """The interface with this index, if the group uses it."""
        return next(
            (link for link in (self.link, self.advert_link) if link and link.index == index), None
        )

    # ---- from the user ----------------------------------------------------------------------------------------

    @contained
    def start(self, unchecked: HealthStatus = HealthStatus.FAILING) -> None:
        """Start the health checks at once, and the election as soon as the interface exists.

        ``unchecked``: what a health check counts as until it has a result.
        """
        self.health.update(self.config.health_checks, new=unchecked)
        self._apply_health()
        self.fence_changed()
        self.placement.reconcile()

    def needs_restart(self, config: GroupConfig) -> bool:
        """Whether the group has to leave and start again with this configuration."""
        config = self.placement.mac_choice.apply(config)
        has_to_move = self.breaker.call(
            config_changes_interface,
            self._services.netlink.snapshot,
            self.link,
            self.config,
            config,
        )
        return has_to_move or _identity(config) != _identity(self.config)

    @contained
    def reconfigure(self, config: GroupConfig) -> None:
        """Go on with other settings in the same state. Addresses that stay are not touched.

        A new or changed health check demotes the group only after it has failed, or if the former check of that name was failing.
        """
        self.placement.configure(config)
        self.mismatches.forget()
        self.statistics.wrong_key = (
            None  # If the new settings do not fit either, the next advert shows it.
        )
        self.lowest_address, self._synced = _lowest_address(config), ()
        if not config.sync_group:
            self.engine.set_demotion(SYNC_GROUP, 0, self._now())
            self.engine.restraint.waits_for_first = False
        self.health.update(config.health_checks)
        self._apply_health()
        self.engine.reconfigure(self.config, self._now())
        self.ownership.reconsider(self._now())
        self.fence_changed()
        self.placement.reconcile()

    def _breaker_changed(self) -> None:
        if self.breaker.problem or self.engine.closed:
            self.placement.reconcile()
        else:
            self.reconfigure(
                self.placement.given
            )  # The error may have interrupted a start or a reload.

    def use_generation(self, generation: int) -> None:
        """Put the generation of the configuration into adverts, so that peers can report a difference."""
        if self.engine.strict:
            self.engine.strict.generation = generation

    @contained
    def demote(self, name: str, amount: int | None, fitness: Fitness = Fitness.ABLE) -> None:
        """Set one named demotion, 0 to lift it, None for out of the election."""
        self.engine.set_demotion(name, amount, self._now(), fitness)
        self._process()

    @contained
    def hand_over(self, successor_id: int, *, force: bool = False) -> None:
        """Give the addresses to this member, or to the best backup (0), which has prepared."""
        self.engine.handover(self._now(), successor_id, force=force)
        self._process()

    def leave_sync_group(self) -> None:
        """The group was removed from the configuration, so it does not demote the others when it closes."""
        self.placement.configure(replace(self.placement.given, sync_group=""))

    async def park(self) -> bool:
        """Instead of ``close``: leave the addresses to the next sidecar of this host. Returns False if the group has to close after all."""
        if not await self.addresses.parking.announce():
            return False
        self._group.log(
            logging.INFO,
            "no backup can serve, so the addresses stay for the next sidecar of this host",
        )
        self.wire.close()
        self.breaker.call(self.addresses.parking.park)
        self._is_parked = True
        self._services.timers.set(self, None)
        await self.health.close()
        return True

    async def close(self, successor: effects.SuccessorReady | None = None) -> None:
        """Hand over, remove everything, leave the segment. ``successor``: the result of ``prepare``, if it was called before."""
        successor = successor or await self.succession.prepare()
        if successor.problem:
            self._group.log(logging.WARNING, f"hands over although {successor.problem}")
        await self.health.close()
        self.breaker.call(self.engine.close, self._now(), successor.successor_id)
        self.breaker.call(self._process)
        try:
            async with asyncio.timeout(_CLOSE_LIMIT_S):
                await self._closed.wait()
        except TimeoutError:
            self._group.log(logging.WARNING, "the addresses were not removed in time; they expire")
        await self.placement.close()
        self._services.timers.set(self, None)

    # ---- from the network -------------------------------------------------------------------------------------

    @contained
    def receive_packet(self, payload: bytes, origin: Origin) -> None:
        self.statistics.received += 1
        had_addresses = self.engine.state.holds_addresses
        self.engine.receive_packet(payload, origin, self._now())
        if had_addresses and not self.engine.state.holds_addresses:
            self.wire.announce_successor(origin.mac)
        self._process()
        self._reports.packet_received()
        self.mismatches.packet_received(payload, origin)
        self._objections.receive_packet(payload, origin)
        if self._objections.review():
            self.placement.reconcile()

    def is_signed(self, payload: bytes, source: str, destination: str) -> bool:
        return bool(
            self.breaker.call(self.engine.is_signed_untrusted, payload, source, destination)
        )

    @contained
    def mac_taken(self) -> None:
        """A stranger has the virtual MAC of this group."""
        self.placement.review_mac()

    @contained
    def receive_probe_answer(self, answer: ProbeAnswer, source: str) -> None:
        self.engine.receive_probe_answer(answer, source, self._now())
        self._process()

    @contained
    def learn_of_death(self, dead: effects.MasterDead) -> None:
        self.engine.learn_of_death(dead, self._now())
        self._process()

    @contained
    def questions_changed(self) -> None:
        self.engine.questions_changed()

    @contained
    def address_claimed(self, mac: str) -> None:
        """Another host answers for one of the addresses, or claims it. Some switches send our own claims back to us."""
        may_be_ours = self.plan and self.link and mac in (self.plan.mac, self.link.mac)
        if not (may_be_ours and self.engine.state is State.MASTER):
            self.ownership.claimed(mac, self._now())
        elif self.wire.interface and self.wire.interface.sockets.is_reflected:
            return  # This host answers its own questions, which would look like a second master.
        elif self.engine.would_yield:
            self.ownership.claimed(mac, self._now())  # A parked host has our virtual MAC too.
        self.placement.address_claimed(mac)
        self._process()

    # ---- from the host ----------------------------------------------------------------------------------------

    @contained
    def host_changed(self) -> None:
        """A link or an address of the host has changed that may concern the group."""
        self.placement.reconcile()
        self.addresses.stay_behind_the_node()

    @contained
    def interface_gone(self, index: int | None = None) -> None:
        """The sockets of an interface are dead, although there may be one with the same index again."""
        self._objections.make(None)
        # A master whose adverts use another interface can still send its bow-out.
        can_send = (
            index is not None and self.advert_link is not None and self.advert_link.index != index
        )
        self.placement.leave(
            can_send=can_send
        )  # This reconciles a little later, when all groups have left those sockets.

    @contained
    def device_changed(self, index: int, device: Link | None) -> None:
        """The device of a virtual MAC has changed, or is gone (None)."""
        if self.engine.closed or not (self.plan and self.wanted and index == self.plan.macvlan):
            return
        known = self.wanted.device
        if not (device and known) or replace(device, up=known.up, running=known.running) != known:
            self.placement.reconcile()
        if device and device.up:
            self.addresses.keep_device_down(was_set_up=True)
        else:
            self.addresses.verify()

    @contained
    def address_removed(self, address: Address) -> None:
        if self.addresses.includes(address):
            self.addresses.removal_reported()

    @contained
    def address_answers(self, address: Address) -> None:
        """The kernel answers for an address from now on."""
        if self.addresses.includes(address):
            self.ownership.answers(address.address, self._now())
            self._process()

    @contained
    def fence_changed(self) -> None:
        """There is a fence now, or there is none any more. A group that requires one cannot become master without it."""
        self._lease.renew_soon()
        lacking = self.config.fence is Fence.REQUIRED and self.fence_problem
        self.demote(FENCE, None if lacking else 0)

    @contained
    def _health_changed(self) -> None:
        self._apply_health()
        self._process()

    def _apply_health(self) -> None:
        """Demote the member as its health checks say."""
        former = [name for name, _ in self.engine.demotions.items() if name.startswith(_HEALTH)]
        standings = self.health.standings()
        amounts = health_demotions(standings, self.config.required_checks, demoted=bool(former))
        fitness = health_fitness(standings, amounts)
        new = {f"{_HEALTH}{name}": amount for name, amount in amounts.items()}
        for name, amount in (dict.fromkeys(former, 0) | new).items():
            self.engine.set_demotion(
                name, amount, self._now(), Fitness.ABLE if amount == 0 else fitness
            )

    # ---- from the clock ---------------------------------------------------------------------------------------

    @contained
    def on_timer(self, due: float) -> None:
        """A deadline has come."""
        now = max(due, self._now())
        self._services.measurements.observe_lateness(now - due)
        self.ownership.handle_timer(now)
        self._process()

    def renewals(self, now: float) -> tuple[bytes, ...]:
        """The requests that extend the lifetime of the addresses. The daemon sends those of all groups together."""
        return () if self._is_parked else self.breaker.call(self._lease.renewals, now) or ()

    @contained
    def tick(self) -> None:
        """Do what needs no exact time. The daemon calls this every 0.6 s."""
        if self._is_parked:
            return
        if self.addresses.parking.is_waiting:
            self.addresses.parking.review()
        self._ticks += 1
        if self._ticks % _CHECK_TICKS == 0:
            self._check()
        wanted, plan = self._group.wanted, self._group.plan
        if self.engine.closed or not (wanted and plan):
            return
        if self.ownership.state is AddressState.HELD:
            self.addresses.routes.restore(plan.routes, self._now())
        else:
            self.addresses.keep_device_down()
        self._ask_others(wanted.link)
        if self.placement.mac_choice.is_provisional:
            self.placement.test_mac_again(
                {*self.succession.peer_sources(), self._reports.followed} - {""}
            )
        self.placement.review_mac()

    def _ask_others(self, link: Link) -> None:
        if self.engine.state is not State.MASTER or link.is_tunnel:
            self._ticks_as_master = 0
            return
        self._ticks_as_master += 1
        if self._ticks_as_master % self._ask_others_after == 0:
            self.wire.ask_addresses()
        elif self._ticks_as_master % 2 == 0 and self._may_have_missed_parking():
            self.wire.ask_first_address()

    def _may_have_missed_parking(self) -> bool:
        """Whether this member is a new master that cannot serve, and has never heard another one.

        Its switch port may not have forwarded yet when it probed for the addresses at its start.
        """
        engine = self.engine
        is_new = self._now() - engine.since < PARKED_S
        return engine.would_yield and engine.predecessor is None and is_new

    def _check(self) -> None:
        self.addresses.verify()
        self.addresses.stay_behind_the_node()
        self.placement.check_sysctls()
        self._objections.repeat()
        if self._objections.review():
            self.placement.reconcile()

    # ---- after every input ------------------------------------------------------------------------------------

    def _process(self) -> None:
        # Each step fails alone. Otherwise an error in a report could keep the addresses of a group that has to leave.
        if self._is_parked:
            return
        now = self._now()
        self.ownership.fenced = not self._services.fence.problem
        while True:
            while (effect := self.ownership.next_effect(now)) is not None:
                self.breaker.call(self._carry_out, effect)
            if not (packets := self.ownership.packets_to_send()):
                break
            self.breaker.call(
                self._send, packets
            )  # This may have effects, because a master that cannot send adverts steps down.
        if self.addresses.parking.is_waiting:
            self.breaker.call(self.addresses.parking.review)
        urgency = Urgency.ADVERT if self.engine.state.holds_addresses else Urgency.ELECTION
        self._services.timers.set(self, self.ownership.next_timer(), urgency)
        if self.engine.closed and self.ownership.state is AddressState.FREE:
            self._closed.set()
        if self.config.sync_group:
            self._sync()

    def _sync(self) -> None:
        """The sync group looks at all its groups, so it is not called for an advert that changes nothing."""
        engine = self.engine
        situation = (
            engine.state,
            engine.master is None,
            engine.restraint.refused_until,
            self.placement.lacks_link,
            engine.demotions.own_fitness,
            *engine.demotions.items(),
        )
        if situation != self._synced:
            self._synced = situation
            self._services.sync(self.config.sync_group)

    def _send(self, packets: list[bytes]) -> None:
        error = self.wire.send(packets)
        self.engine.packets_sent(self._now())
        if self.engine.state is State.MASTER:
            self._lease.sent(error)

    def _carry_out(self, effect: effects.Effect) -> None:
        match effect:
            case effects.AddAddresses():
                self.addresses.add(effect)
            case effects.AddressesHeld():
                began = self._now()
                self.wire.announce_new()
                if effect.took_s is not None:  # Only a takeover has a duration.
                    self._reports.serving(effect.took_s, self._now() - began)
            case effects.LeaveToSuccessor():
                self.addresses.leave_to_successor()
            case effects.RemoveAddresses():
                self.addresses.remove(effect.request)
            case effects.AddressesFree():
                self.addresses.forget()
            case effects.Announce():
                self.wire.announce_all()
            case effects.ProbeMaster():
                self.wire.ask_host(effect.source)
            case effects.MasterDead():
                self.wire.spread_death(effect)
            case effects.ProbeAddress():
                self.wire.ask_addresses()
            case effects.SuccessorReady():
                self.succession.ready(effect)
            # The guardian keeps bow-outs that were signed in advance. They contain identity and demotion, so they follow both.
            case effects.IdentityChanged():
                self._services.identity_changed(effect.epoch, twin=effect.twin)
                self.addresses.renew_bow_outs()
            case effects.DemotionChanged():
                self._reports.note(effect)
                self.addresses.renew_bow_outs()
            case _:  # The other effects need no action. They only report what has happened.
                self._reports.note(effect)


def _identity(config: GroupConfig) -> tuple[object, ...]:
    """What cannot change while a group runs."""
    return config.vhid, config.mac_address, config.authentication.mode, config.advert_interface


def _lowest_address(config: GroupConfig) -> tuple[int, bytes]:
    return min((address.version, address.packed) for address in config.addresses)
