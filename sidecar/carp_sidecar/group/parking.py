"""Lets a master serve on while its sidecar is replaced, if no backup can serve in its place.

Theory of operation
===================

The kernel and kube-proxy serve the clients, and need no sidecar for that. So a master that would have to bow out to a member that
cannot serve *parks* its addresses instead: it leaves them in the kernel for a minute, and the next sidecar on this host takes them over.

The last adverts of the master report that it is recovering, and announce an interval that is as long as the parking. So a backup that
cannot serve keeps waiting, and one that can serve takes over at once, also later. A backup that starts during the pause has not received
those adverts, but it finds that the addresses answer, and waits for the same time.

A backup may miss both, because its switch port does not forward yet. If it becomes master but cannot
serve, it keeps probing for the addresses, and steps down when another host answers.

No process is left to step down after a takeover. So the fence gets a rule that does this when the new master announces the addresses.
"""

__all__ = ["Parking"]

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_address

from carp_protocol.effects import State
from carp_protocol.fitness import FAILING_DEMOTION, Fitness
from carp_protocol.ownership import AddressState
from carp_protocol.timing import HANDOVER_LIMIT_S, PARKED_S
from carp_sidecar.group.state import GroupState
from carp_sidecar.kernel.requests import encode_address_add

_DEMOTION = "parked"
_PICK_UP_S = 10.0
"""The next sidecar removes parked addresses if it has not become master after this time."""


class Parking:
    """Both halves for one group: ``park`` in the sidecar that ends, and ``pick_up`` in the next one."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._removals: Sequence[bytes] = ()
        self._pick_up_until = 0.0

    @property
    def is_parked(self) -> bool:
        """Whether the addresses are about to stay without a sidecar, or have stayed for this one."""
        engine = self._group.engine
        has_announced = engine.state is State.MASTER and _DEMOTION in dict(engine.demotions.items())
        return has_announced or self.is_waiting

    # ---- the sidecar that ends --------------------------------------------------------------------------------

    @property
    def is_possible(self) -> bool:
        """Whether this member serves as master. The groups of a sync group could part, and carp(4) waits only for its own interval."""
        engine = self._group.engine
        is_serving = (
            engine.state is State.MASTER and self._group.ownership.state is AddressState.HELD
        )
        return (
            is_serving
            and engine.strict is not None
            and not (engine.demotions.fitness.is_unable or self._group.config.sync_group)
        )

    async def announce(self) -> bool:
        """Send the last adverts. Returns False if a backup has taken over because of them, or if this member cannot serve any more."""
        group = self._group
        engine = group.engine
        group.breaker.call(
            engine.set_demotion, _DEMOTION, FAILING_DEMOTION, group.now(), Fitness.RECOVERING
        )
        group.breaker.call(group.process)
        await asyncio.sleep(HANDOVER_LIMIT_S)
        if self.is_possible:
            group.breaker.call(
                engine.reconfigure,
                replace(group.config, advertisement_interval_s=PARKED_S),
                group.now(),
            )
            group.breaker.call(group.process)
            await asyncio.sleep(HANDOVER_LIMIT_S / 4)  # for the repetition of that advert
        return self.is_possible

    def park(self) -> None:
        """Nothing renews the addresses after this, and nothing removes them before their lifetime ends."""
        group = self._group
        services = group.services
        if group.plan and group.plan.device is not None:
            device = group.plan.device
            services.netlink.submit(
                [
                    encode_address_add(device, ip_address(address), PARKED_S)
                    for address in group.plan.addresses
                ]
            )
        if group.wanted:
            services.fence.park(group.config.name, group.wanted.link.name)
        services.guardian.clear(group.config.name)

    # ---- the next sidecar -------------------------------------------------------------------------------------

    @property
    def is_waiting(self) -> bool:
        """Whether the kernel has parked addresses about which the election has not decided yet."""
        return bool(self._removals)

    def pick_up(self, removals: Sequence[bytes]) -> None:
        """``removals``: the requests that would remove what the former sidecar has parked."""
        self._removals = removals
        self._pick_up_until = self._group.now() + _PICK_UP_S

    def review(self) -> None:
        """When the election has decided, remove what this member does not use as master."""
        group = self._group
        engine = group.engine
        is_decided = (
            group.ownership.state is AddressState.HELD or engine.master is not None or engine.closed
        )
        if is_decided or group.now() >= self._pick_up_until:
            unused = [removal for removal in self._removals if not group.services.is_used(removal)]
            self._removals = ()
            group.services.netlink.submit(unused)
