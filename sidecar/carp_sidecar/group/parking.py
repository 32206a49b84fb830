"""Keeps a master's virtual IPs in service while its daemon is replaced, if no backup can serve.

Theory of operation
===================

The kernel and kube-proxy serve the clients, and do not need this daemon (the *sidecar*) for that.
So a master that could only hand over to a member that cannot serve *parks* its addresses instead:
it leaves the addresses in the kernel for a minute when it exits, and the next sidecar on this host
takes them over. A pod does that for any group. A plain host does it for a group that follows a
role, such as the primary of a database, whose backups cannot serve by design.

The master's last adverts say that it is recovering, a rank between able and unable to serve, and
announce an advertisement interval that is as long as the parking. So a backup that cannot serve
keeps waiting, and one that can serve takes over at once, or as soon as it recovers. A backup that
starts while the addresses are parked has not received those adverts. But it finds that the
addresses answer its probes, and waits for the same time.

A backup may miss both the adverts and the probe replies, because its switch port does not forward
yet. If it becomes master but cannot serve, it keeps probing for the addresses, and steps down when
another host answers.

If the pods of all nodes are replaced together, a backup may be stopped just after it has offered to
take over. The master then leaves without parking. So that backup completes the takeover first, and
then hands over or parks the addresses itself.

While the addresses are parked, no process is there to step down if a backup takes over. So the
fence gets a rule that silences the addresses when the new master announces them.

``helm uninstall`` and ``systemctl stop`` park nothing. If no sidecar follows after all, an unused
device and nftables tables remain until the next boot.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from ipaddress import ip_address

from carp_protocol.effects import State
from carp_protocol.election.ownership import AddressState
from carp_protocol.election.timing import HANDOVER_LIMIT_S, PARKED_S
from carp_protocol.fitness import FAILING_DEMOTION, Fitness
from carp_sidecar.group.state import GroupState
from carp_sidecar.kernel.requests import encode_address_add

_DEMOTION = "parked"
"""The name of the demotion (a penalty in the election) with which a master announces parking."""
_PICK_UP_TIMEOUT_S = 10.0
"""The next sidecar removes the parked addresses if it has not become master within this time."""
_TAKEOVER_TIMEOUT_S = 2.0
"""A sidecar that is stopped waits this long at most for a takeover. Then it closes the group."""
_POLL_S = 0.01


class Parking:
    """Keeps one group's addresses in the kernel while the sidecar is replaced.

    The old sidecar calls ``park``, and the new one calls ``pick_up``.
    """

    def __init__(self, group: GroupState, on_park: Callable[[], None] = lambda: None) -> None:
        self._on_park = on_park
        self._group = group
        self._removals: Sequence[bytes] = ()
        self._pick_up_until = 0.0

    @property
    def is_parked(self) -> bool:
        """Whether this sidecar is about to park the addresses, or has found them parked."""
        engine = self._group.engine
        has_announced = engine.state is State.MASTER and _DEMOTION in dict(engine.demotions.items())
        return has_announced or self.is_waiting

    # ---- in the sidecar that exits ---------------------------------------------------------------

    async def finish_takeover(self) -> None:
        """Before a shutdown, wait for a takeover that this member has offered or begun.

        From now on, the member makes no further offer to take over.
        """
        group = self._group
        group.engine.stop_offering()
        deadline = group.now() + _TAKEOVER_TIMEOUT_S
        while group.now() < deadline:
            is_taking = group.ownership.state is AddressState.TAKING
            if not (is_taking or group.engine.status(group.now()).has_open_offer):
                return
            await asyncio.sleep(_POLL_S)

    @property
    def is_possible(self) -> bool:
        """Whether this member is a serving master that may park.

        Groups that fail over together (a sync group) may not park, because they could end up on
        different hosts. Nor may a group in ``Compatible`` mode (plain CARP), because BSD's carp(4)
        ignores the interval that we announce.
        """
        engine = self._group.engine
        is_serving = (
            engine.state is State.MASTER and self._group.ownership.state is AddressState.HELD
        )
        if not is_serving or engine.strict is None:
            return False
        return not (engine.demotions.fitness.is_unable or self._group.config.sync_group)

    async def announce(self) -> bool:
        """Send the last adverts, and return whether parking is still possible.

        Parking is no longer possible if those adverts have made a backup take over, or if this
        member can no longer serve.
        """
        group = self._group
        engine = group.engine
        group.breaker.call(
            engine.set_demotion, _DEMOTION, FAILING_DEMOTION, group.now(), Fitness.RECOVERING
        )
        group.breaker.call(group.process)
        await asyncio.sleep(HANDOVER_LIMIT_S)
        if self.is_possible:
            config = replace(group.config, advertisement_interval_s=PARKED_S)
            group.breaker.call(engine.reconfigure, config, group.now())
            group.breaker.call(group.process)
            await asyncio.sleep(HANDOVER_LIMIT_S / 4)  # Let the engine repeat that advert.
        return self.is_possible

    def park(self) -> None:
        """Leave the addresses in the kernel for ``PARKED_S``, for the next sidecar to adopt.

        The guardian, our parent process, is told not to remove them when this sidecar exits.
        """
        group = self._group
        services = group.services
        self._on_park()
        if group.plan and group.plan.device is not None:
            # These routes would not expire with the addresses if no sidecar follows.
            services.netlink.submit(group.plan.source_drop)
            device = group.plan.device
            services.netlink.submit(
                [
                    encode_address_add(device, ip_address(address), PARKED_S)
                    for address in group.plan.addresses
                ]
            )
        if group.desired:
            services.fence.park(group.config.name, group.desired.link.name)
        services.guardian.clear(group.config.name)

    # ---- in the next sidecar ---------------------------------------------------------------------

    @property
    def is_waiting(self) -> bool:
        """Whether the kernel has parked addresses, and the election has not yet chosen a master."""
        return bool(self._removals)

    def pick_up(self, removals: Sequence[bytes]) -> None:
        """Adopt parked addresses. ``removals`` are the netlink requests that would remove them."""
        self._removals = removals
        group = self._group
        # A member that follows a role cannot become master before its checks have passed.
        self._pick_up_until = group.now() + (PARKED_S if group.config.role else _PICK_UP_TIMEOUT_S)

    def review(self, *, may_serve: bool = True) -> None:
        """Remove the parked addresses that we do not use, once the election has decided.

        Without ``may_serve``, they are removed at once.
        """
        group = self._group
        engine = group.engine
        is_decided = (
            group.ownership.state is AddressState.HELD or engine.master is not None or engine.closed
        )
        if is_decided or not may_serve or group.now() >= self._pick_up_until:
            unused = [removal for removal in self._removals if not group.services.is_used(removal)]
            self._removals = ()
            group.services.netlink.submit(unused)
