"""The sockets that a former master still has at the virtual IPs.

The packets of their clients go to the new master now, which resets them. Closing the sockets lets
the server release what it keeps for those clients, such as the locks of a database.
"""

from carp_sidecar.clients.member import ListMember
from carp_sidecar.clients.tasks import select


class Leftovers:
    """The sockets of clients that are left from one time as master."""

    def __init__(self, member: ListMember, wait_s: float) -> None:
        self.close_at = member.now() + wait_s
        """Until this time the addresses may come back, so a backup closes no dead socket."""
        self.are_reported = False
        """Whether a successor knows which connections this host can still answer."""
        self._member = member

    async def find_dead(self) -> dict[bytes, bytes]:
        """Return the handles of these sockets by connection key."""
        member = self._member
        lost = [one for one in member.host.lacks(member.addresses) if not member.drainer.keeps(one)]
        sockets = await member.host.find_sockets(lost)
        keys = await select(list(sockets), lambda key: key not in member.table.outgoing)
        return {key: sockets[key] for key in keys}
