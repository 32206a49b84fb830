"""The next master of a planned handover: who it is, and whether it has prepared."""

__all__ = ["Succession"]

import asyncio
from collections.abc import Callable, Iterable

from carp_protocol.effects import State, SuccessorReady
from carp_protocol.fitness import handover_error
from carp_protocol.preparation import PREPARE_LIMIT_S
from carp_protocol.strict import Peer
from carp_sidecar.group.state import GroupState

_CALLS, _LOOKS, _LOOK_S = 8, 25, 0.01
"""A master asks for a member four times a second, for 2 s. The agent waits 5 s for the result."""
_CALLS_FOR_ANY = 2
"""A handover waits for 0.5 s until a member that can serve has answered. If it misses an answer, the election corrects the result."""
_NO_ADDRESS = ("0.0.0.0", "::")
_GRACE_S = 1.0
_STOP_S = 8.0
"""What the guardian allows for the rest of a stop."""


class Succession:
    """Only a Strict group has members on record."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._waiting: asyncio.Future[SuccessorReady] | None = None

    async def call_backups(self, wanted_id: Callable[[], int | None]) -> None:
        """Put the backups on record, until the wanted one has answered or the time is over.

        Backups send nothing by themselves. So a master that started after them has no record of them, and any record may be outdated.
        """
        await self._call(_CALLS, lambda peer: peer.sender_id == wanted_id())

    async def obstacle(self, successor_id: int) -> str:
        """Why the group must not go to this member, or to any (0), a phrase. Empty if it may, or if none is named and none answers."""
        group, began = self._group, self._group.now()

        def is_candidate(peer: Peer) -> bool:
            return peer.seen_at >= began and successor_id in (0, peer.sender_id)

        if successor_id:
            await self._call(_CALLS, is_candidate)
        else:
            await self._call(
                _CALLS_FOR_ANY, lambda peer: is_candidate(peer) and not self._obstacle_of(peer)
            )
        obstacles = [self._obstacle_of(peer) for peer in self._peers() if is_candidate(peer)]
        if (
            successor_id and not obstacles and group.engine.state is State.MASTER
        ):  # Any other backup would take over in its place.
            return "that member does not answer, or is out of the election"
        return " and ".join(obstacles) if all(obstacles) else ""

    async def has_able_backup(self) -> bool:
        """Whether a member answers that could take over in a planned move."""
        began = self._group.now()

        def is_able(peer: Peer) -> bool:
            return peer.seen_at >= began and not self._obstacle_of(peer)

        await self._call(_CALLS_FOR_ANY, is_able)
        return any(map(is_able, self._peers()))

    def _obstacle_of(self, peer: Peer) -> str:
        own = self._group.engine.demotions.fitness
        return handover_error(
            own, peer.fitness, peer.demotion, _name(peer), prepares=bool(self._group.config.prepare)
        )

    async def _call(self, calls: int, is_wanted: Callable[[Peer], bool]) -> None:
        group, began = self._group, self._group.now()
        for look in range(calls * _LOOKS):
            if group.engine.strict is None or group.engine.state is not State.MASTER:
                return
            if look % _LOOKS == 0:
                group.breaker.call(group.engine.call_backups, group.now())
                group.breaker.call(group.process)
            await asyncio.sleep(_LOOK_S)
            if any(peer.seen_at >= began and is_wanted(peer) for peer in self._peers()):
                return

    def peer_sources(self) -> list[str]:
        """The members that are on record, by address, or by id if they have none."""
        return [_name(peer) for peer in self._peers()]

    def peer_id(self, name: str) -> int | None:
        """The sender id of a member given by address or id."""
        return _latest(
            peer for peer in self._peers() if name in (peer.source, f"{peer.sender_id:016x}")
        )

    def peer_with(self, advskew: int | None) -> int:
        """The sender id of the member with this rank; 0 if none is on record."""
        return _latest(peer for peer in self._peers() if peer.advskew == advskew) or 0

    def advskew_of(self, sender_id: int) -> int | None:
        """The rank of a member that is on record."""
        return next((peer.advskew for peer in self._peers() if peer.sender_id == sender_id), None)

    def _peers(self) -> Iterable[Peer]:
        strict = self._group.engine.strict
        return strict.peers.values() if strict else ()

    async def prepare(self, successor_id: int = 0, demotion: int | None = None) -> SuccessorReady:
        """Wait until the successor has prepared. Without ``prepare`` in the configuration, this takes no time.

        ``demotion``: this host will not leave, but be demoted by this much.
        """
        group, waiting = self._group, self._waiting
        if not group.config.prepare or group.engine.state is not State.MASTER:
            return SuccessorReady(successor_id)
        if not waiting:  # else another command or a stop waits for it already
            waiting = self._waiting = group.services.loop.create_future()
            group.services.guardian.allow_stop(PREPARE_LIMIT_S + _STOP_S)
            group.breaker.call(group.engine.prepare, group.now(), successor_id, demotion)
            group.breaker.call(group.process)
        await asyncio.wait([waiting], timeout=PREPARE_LIMIT_S + _GRACE_S)
        if not waiting.done():
            self.ready(SuccessorReady(0, "this sidecar has failed"))
        return waiting.result()

    def ready(self, successor: SuccessorReady) -> None:
        """End the wait."""
        if self._waiting:
            self._waiting.set_result(successor)
            self._waiting = None


def _name(peer: Peer) -> str:
    return f"{peer.sender_id:016x}" if peer.source in _NO_ADDRESS else peer.source


def _latest(peers: Iterable[Peer]) -> int | None:
    """A host that was installed again is on record twice, with the same address and rank."""
    latest = max(peers, key=lambda peer: peer.seen_at, default=None)
    return latest.sender_id if latest else None
