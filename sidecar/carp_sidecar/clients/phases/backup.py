"""The phase of a backup: it copies the master's client list, and closes its own dead sockets."""

import asyncio
from collections.abc import Collection

from carp_sidecar.clients.member import SERVING_INTERVAL_S, ListMember, Role, pause
from carp_sidecar.clients.phases.leftovers import Leftovers
from carp_sidecar.clients.table import AWAY, OUTGOING, UNKNOWN, home_at
from carp_sidecar.clients.tasks import in_batches, select, take_turn
from carp_sidecar.clients.transport.stream import MAX_RECORDS, Kind, Message
from carp_sidecar.clients.upstream import Upstream

_LAST_RANK = b"\xff" * 11
_STALE_S = 10.0
"""A backup that receives a master's adverts but cannot connect drops its copy after this time."""


class Backup:
    """Keeps a copy of the master's client list, and closes the dead sockets of this host.

    One object exists from the start, or from the end of a time as master, until the next takeover.
    """

    def __init__(self, member: ListMember, upstream: Upstream, leftovers: Leftovers) -> None:
        self._member = member
        self._upstream = upstream
        self._leftovers = leftovers
        self._last_contact_at = member.now()
        self._has_met_master = False
        self.is_mediating = False
        """Whether this backup is telling two masters of each other."""
        self._unplugged: asyncio.Task[None] | None = None
        self._unshared: dict[bytes, bytes] = {}
        """The connections that the master may not know, because it never fetched our list."""
        if not leftovers.are_reported:
            self._unshared = member.table.inherited | member.table.own
        self._dead: dict[bytes, bytes] | None = None
        """The closed sockets, for as long as their report may have to be repeated."""
        self._copied_from = ""
        self._former_copy: dict[bytes, bytes] = {}
        """The last list of a master that sends its list again."""

    def review(self, role: Role) -> None:
        """Follow the master, and drop the copy if it advertises but has long been unreachable.

        Such a master could not confirm that it still serves. In a split brain, we would then wake
        its clients and reset their working connections.
        """
        self._upstream.subscribe(role)
        if self._upstream.master in role.rivals and not self.is_mediating:
            self.is_mediating = True
            self._member.tasks.start(self._mediate(role.rivals))
        self._follow_carrier(role)
        subscription = self._upstream.subscription
        now = self._member.now()
        limit_s = max(_STALE_S, 4 * self._member.config.advertisement_interval_s)
        if not (role.master and subscription and subscription.problem):
            self._last_contact_at = now
        elif now - self._last_contact_at > limit_s:
            self._drop_copy()

    def from_master(self, message: Message) -> None:
        """Handle a message of the master."""
        match message.kind:
            case Kind.RECORDS | Kind.OUTGOING:
                self._member.table.inherit(message.records)
            case Kind.HOME:
                self._member.table.set_home([key for key, _ in message.records], message.home)
            case Kind.BEGIN | Kind.COMPLETE | Kind.STANDBY:
                self._upstream.copy_status = message
                self._compare_copies(message.kind)
                if message.kind is not Kind.COMPLETE:
                    self._drop_copy()
                if message.kind is not Kind.BEGIN and not self._has_met_master:
                    self._has_met_master = True
                    self._member.tasks.start(self._clean_up())
                elif message.kind is not Kind.BEGIN and self._dead is not None:
                    self._member.tasks.start(self._report_lost(self._dead))

    def unreported(self) -> dict[bytes, bytes]:
        """Return the connections of the last time as master whose clients may not be awake."""
        return self._unshared

    def _compare_copies(self, kind: Kind) -> None:
        """Report the connections that the same master no longer lists.

        It may have rebooted before any backup missed it, and then knows of no client to wake.
        """
        if kind is Kind.COMPLETE:
            self._copied_from = self._upstream.master
            if self._former_copy:
                self._member.tasks.start(self._report_missing(self._former_copy))
            self._former_copy = {}
        elif self._copied_from != self._upstream.master:
            self._former_copy = {}
        elif kind is Kind.BEGIN:
            self._former_copy |= self._member.table.inherited

    async def _report_missing(self, former_copy: dict[bytes, bytes]) -> None:
        missing = await select(list(former_copy), lambda key: key not in self._member.table)
        await self._upstream.send_records(Kind.DEAD, [(key, former_copy[key]) for key in missing])
        await _free([former_copy])

    async def _mediate(self, rivals: frozenset[str]) -> None:
        """Tell two masters that do not hear each other that the other one still serves."""
        member = self._member
        first = self._upstream
        second = Upstream(member, lambda _: None)
        second.master = min(rivals - {first.master})
        try:
            while (role := member.role()).rivals == rivals:
                second.subscribe(role._replace(rank=_LAST_RANK))
                first.send(Message(Kind.RIVAL, home=home_at(second.master)))
                second.send(Message(Kind.RIVAL, home=home_at(first.master)))
                await asyncio.sleep(SERVING_INTERVAL_S)
                await take_turn()
        finally:
            second.unsubscribe()
            self.is_mediating = False
        first.master = role.master or first.master
        self.review(role)

    def _follow_carrier(self, role: Role) -> None:
        if role.has_only_advert_link and not self._unplugged:
            self._unplugged = self._member.tasks.create(self._report_unplugged())
        elif self._unplugged and not role.has_only_advert_link:
            self._unplugged.cancel()
            self._unplugged = None

    async def _report_unplugged(self) -> None:
        """Tell the master after ``reset_after`` that this host can answer no client.

        The master cannot find that out, because its probes take the link of the adverts. The next
        review repeats the message, in case the master has changed.
        """
        await asyncio.sleep(self._member.limit_s)
        await take_turn()
        role = self._member.role()
        if role.has_only_advert_link and not role.may_return:
            self._upstream.send(Message(Kind.ALL_HELD))
        self._unplugged = None

    def _drop_copy(self) -> None:
        self._member.lasting_tasks.start(_free(self._member.table.clear()))

    @property
    def _has_list(self) -> bool:
        return self._upstream.state()[0] == "Copied"

    async def _clean_up(self) -> None:
        """Close the sockets that are left from this host's time as master.

        This begins only when the new master has answered. A master without a client list would not
        wake the clients. If the addresses came back, they would wait for sockets that are gone.
        """
        member = self._member
        while member.role().may_return:
            await pause()
        await self._upstream.send_records(Kind.RESET, member.table.take_reset())
        if not self._leftovers.are_reported:
            await self._report_held()
        unlisted: list[bytes] = []
        if member.host.has_detour:
            # A tickle ends no connection there, and this host may be gone before the next report.
            await self._report_lost({})
        else:
            unlisted = await self._report_unlisted()
        await asyncio.sleep(self._leftovers.close_at - member.now())
        dead = await self._leftovers.find_dead()
        await self._report_lost(dict.fromkeys([*dead, *unlisted]))
        await member.close_sockets(list(dead.items()))
        # The master may have been away just then, so the next one that we meet gets the report too.
        self._dead = dead
        await member.drainer.forget()
        await asyncio.sleep(_STALE_S)
        self._dead = None
        await _free([self._unshared])

    async def _report_lost(self, dead: Collection[bytes]) -> None:
        """Ask the master to wake these clients, and those of this host that its list lacks."""
        lost = [*dead, *await self._unlisted(dead)]
        async for batch in in_batches(lost, MAX_RECORDS):
            records = [(key, self._unshared.get(key, UNKNOWN)) for key in batch]
            await self._upstream.send_records(Kind.DEAD, records)

    async def _report_unlisted(self) -> list[bytes]:
        """Have the master list the clients that only this host knows, and return their keys.

        It then wakes them even if this host dies before it reports them as lost.
        """
        unlisted = await self._unlisted(())
        async for batch in in_batches(unlisted, MAX_RECORDS):
            records = [(key, self._unshared.get(key, UNKNOWN)) for key in batch]
            self._upstream.send(Message(Kind.HOME, records, home=AWAY))
        return unlisted

    async def _unlisted(self, besides: Collection[bytes]) -> list[bytes]:
        table = self._member.table
        candidates = list(self._unshared) if self._has_list else []
        return await select(candidates, lambda key: key not in table and key not in besides)

    async def _report_held(self) -> None:
        """Tell the master which clients this host can still answer.

        After a short fault, this spares them. After a reboot, it shows that the others are lost.
        """
        member = self._member
        found = await member.survey(self._unshared)
        if found is None:
            return
        async for batch in in_batches(found, MAX_RECORDS):
            member.table.observe([record for record in batch if record[1] == OUTGOING])
        dead = await self._leftovers.find_dead() if found else {}
        held = await select(found, lambda record: record[1] != OUTGOING and record[0] not in dead)
        await self._upstream.send_records(Kind.HELD, held, end=Kind.ALL_HELD)


async def _free(dictionaries: list[dict[bytes, bytes]]) -> None:
    """Empty large dictionaries in steps, because freeing one at once would delay adverts."""
    for dictionary in dictionaries:
        while dictionary:
            for _ in range(min(len(dictionary), 4 * MAX_RECORDS)):
                dictionary.popitem()
            await take_turn()
