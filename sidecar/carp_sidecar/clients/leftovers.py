"""The sockets that a former master still has at the virtual IPs.

A host cannot send from an IPv4 address that it has lost, so its IPv4 sockets are dead. But it can
send from a lost IPv6 address, so a slow request still gets its response. An IPv6 socket therefore
lingers until its client has sent a packet to the new master, which resets the connection.
"""

__all__ = ["Leftovers"]

from collections.abc import Sequence

from carp_sidecar.clients.member import Member
from carp_sidecar.clients.stream import MAX_RECORDS
from carp_sidecar.clients.table import CLOSED, Record, client_of, is_ipv4
from carp_sidecar.clients.tasks import in_batches


class Leftovers:
    """The sockets of clients that are left from one time as master."""

    def __init__(self, member: Member, wait_s: float) -> None:
        self.close_at = member.now() + wait_s
        """Until this time the addresses may come back, so a backup closes no dead socket."""
        self.are_reported = False
        """Whether a successor knows which connections this host can still answer."""
        self._member = member
        self._lingering: dict[bytes, tuple[bytes, bytes]] = {}
        """The handle and the last known numbers of each socket that can still answer."""

    async def find_dead(self, *, has_list: bool = False) -> dict[bytes, bytes]:
        """Return the handles of the dead sockets by connection key, and let the others linger.

        ``has_list`` says whether the table is a complete copy of the current master's list.
        """
        member = self._member
        sockets = await member.host.find_sockets(member.host.lacks(member.addresses))
        dead = {}
        async for batch in in_batches(list(sockets), MAX_RECORDS):
            for key in batch:
                if key in member.table.outgoing:
                    continue
                if self._cannot_answer(key) or (has_list and self._has_ended(key)):
                    dead[key] = sockets[key]
                else:
                    self._lingering[key] = sockets[key], member.table.numbers(key)
        return dead

    def _cannot_answer(self, key: bytes) -> bool:
        """Return True for IPv4, and for a client on this host with the virtual IP at both ends."""
        return is_ipv4(key) or client_of(key) in self._member.addresses

    def _has_ended(self, key: bytes) -> bool:
        """Return whether the master's list shows that a connection has ended.

        Being absent from that list means nothing for a connection that this host had not listed
        either.
        """
        was_unlisted = key in self._lingering and self._lingering[key][1] == CLOSED
        return key not in self._member.table and not was_unlisted

    def close_ended(self, records: Sequence[Record]) -> None:
        """Close the lingering sockets whose connections have ended, according to ``records``.

        If a record's numbers differ from ours, the client has reached the new master, perhaps with
        a new connection from the same port.
        """
        ended = []
        for key, numbers in records if self._lingering else ():
            if key in self._lingering and (numbers == CLOSED or numbers != self._lingering[key][1]):
                handle, _ = self._lingering.pop(key)
                ended.append((key, handle))
        if ended:
            self._member.lasting_tasks.start(self._member.close_sockets(ended))
