"""The side of a former master: it serves its connections of one address family until they end."""

import asyncio
from collections.abc import Callable
from ipaddress import ip_address

from carp_common.times import format_duration
from carp_protocol.settings.caveats import drains
from carp_sidecar.clients.draining import rules
from carp_sidecar.clients.draining.census import Census, Connections
from carp_sidecar.clients.draining.kernel import DrainKernel
from carp_sidecar.clients.draining.state import Served
from carp_sidecar.clients.draining.timing import REPEAT_S, patience_s
from carp_sidecar.clients.member import Member
from carp_sidecar.clients.stream import Kind, Message
from carp_sidecar.clients.table import client_of, server_of
from carp_sidecar.clients.tasks import select

_HANDSHAKE_S = 1.0
"""A census misses the connections that were half open at the move. By now they are complete."""


class Drain:
    """One draining. ``own`` is this host's address, and ``send`` reaches the current master."""

    def __init__(
        self,
        member: Member,
        addresses: tuple[bytes, ...],
        own: bytes,
        send: Callable[[Message], None],
        kernel: DrainKernel,
        census: Census,
    ) -> None:
        self.addresses = addresses
        self.ends_at = member.now() + member.config.drain_for_s
        self.keys: list[bytes] | None = None
        """The connections that remain. None until they have been counted."""
        self.reset = 0
        """How many connections could not be finished."""
        self.reason = ""
        """Why they could not."""
        self._member = member
        self._own = own
        self._send = send
        self._kernel = kernel
        self._census = census
        self._served = Served(addresses, member.config.drain_for_s)
        self._listed = set(member.table.all_keys())
        self._began_at = member.now()
        self._answered_at = self._began_at
        self._probed_at = self._began_at
        """When the last probe was sent that has returned."""
        self._is_empty = False
        self._has_services = False
        self._turn = 0

    def ask(self) -> None:
        """Ask the master to pass packets, or to go on doing so."""
        self._send(Message(Kind.DRAIN, home=self._own))

    def answered(self, master: bytes) -> None:
        """Note that the master at this address passes packets."""
        self._answered_at = self._member.now()
        self._served = self._served._replace(master=master)

    async def run(self) -> None:
        """Serve the connections, and then reset those that remain.

        Cancel this when the addresses return, because the connections then simply continue.
        """
        counting = self._member.lasting_tasks.create(self._count())
        try:
            while not (self._is_empty or (reason := await self._why_give_up())):
                self._kernel.set(self, self._served)
                self.ask()
                await self._probe()
            counting.cancel()
            self._send(Message(Kind.DRAINED, home=self._own))
            if not self._is_empty and (found := await self._find()):
                await self._close(found, reason)
        finally:
            counting.cancel()
            self._kernel.set(self, None)

    async def _why_give_up(self) -> str:
        member = self._member
        now = member.now()
        if reason := member.role().must_not_drain:
            return reason
        if not (drains(member.config) and member.addresses.issuperset(self.addresses)):
            return "the configuration of the group changed"
        if member.host.has_detour and await self._kernel.has_services(self.addresses):
            self._has_services = True
            return "a Service uses the address, so only the connections to Services continue"
        if now >= self.ends_at:
            return f"the limit of {format_duration(self._served.lasts_s)} was over"
        if now < self._probed_at + patience_s(member.config):
            return ""
        if now > self._answered_at + patience_s(member.config) / 2:
            return (
                "no master agreed to pass packets on; it needs the same setting, "
                f"kubecarp 0.10.0 or later, and TCP port {member.host.port}"
            )
        return self._kernel.problem or (
            f"a switch or a firewall drops packets between this host and "
            f"{ip_address(self._served.master)} (docs/how-to/draining.md), or its log has an error"
        )

    async def _probe(self) -> None:
        """Send one probe, and wait for it until the next request is due."""
        sent_at = self._member.now()
        address, client = self._next_ends()
        if master := self._served.master:
            await self._kernel.send_probe(rules.probe(address, client, self._own), master)
        await asyncio.sleep(REPEAT_S)
        if await self._kernel.has_probe_returned(address):
            self._probed_at = sent_at

    def _next_ends(self) -> tuple[bytes, bytes]:
        """Return the virtual IP and the client for a probe. The connections take turns."""
        self._turn += 1
        if self.keys:
            key = self.keys[self._turn % len(self.keys)]
            if client_of(key) not in self.addresses:
                return server_of(key), client_of(key)
        return self.addresses[0], self._served.master

    async def _count(self) -> None:
        while not self._is_empty:
            is_complete = self._member.now() > self._began_at + _HANDSHAKE_S
            if not (found := await self._find()):
                continue
            self.keys = [*found.sockets, *found.translated]
            self._is_empty = is_complete and not self.keys
            if lost := await select(self.keys, self._has_client_on_master):
                await self._close(_only(found, lost), "their client runs on the new master")

    def _has_client_on_master(self, key: bytes) -> bool:
        """Return whether the master has both ends of a connection now, and so has reset it."""
        return client_of(key) == self._served.master

    async def _find(self) -> Connections | None:
        """Return the connections, without the NAT entries that an earlier failover has left."""
        found = await self._census.take(self.addresses, is_first=self.keys is None)
        if found is None:
            return None
        if self._has_services:  # The detour keeps those connections.
            return Connections(found.sockets)
        table = self._member.table
        listed = await select(
            list(found.translated), lambda key: key in self._listed or key in table
        )
        return Connections(found.sockets, {key: found.translated[key] for key in listed})

    async def _close(self, found: Connections, reason: str) -> None:
        outgoing = self._member.table.outgoing
        if count := len(found.sockets) + len(found.translated):
            self.reset += count
            self.reason = reason
        accepted = await select(list(found.sockets.items()), lambda one: one[0] not in outgoing)
        await self._member.close_sockets(accepted)
        await self._census.delete(list(found.translated.values()))


def _only(found: Connections, keys: list[bytes]) -> Connections:
    return Connections(
        {key: found.sockets[key] for key in keys if key in found.sockets},
        {key: found.translated[key] for key in keys if key in found.translated},
    )
