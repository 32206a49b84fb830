"""One group's subscription to the client list of another member."""

import math
from collections.abc import Callable, Sequence

from carp_common.status.sidecar import MASTER_WITHOUT_ADDRESS
from carp_sidecar.clients.member import ListMember, Role
from carp_sidecar.clients.table import Record, home_at
from carp_sidecar.clients.transport.connection import REPLY_S, Channel
from carp_sidecar.clients.transport.follower import Subscription
from carp_sidecar.clients.transport.stream import Kind, Message

NO_MASTER = "no master is known"


class Upstream:
    """One group's subscription to the client list of its master.

    A new master stays subscribed to its predecessor until that one has left.
    """

    def __init__(self, member: ListMember, receive: Callable[[Message], None]) -> None:
        self.master = ""
        """The address of the member to follow."""
        self.followed_since = -math.inf
        """When this member last saw another one take over."""
        self.subscription: Subscription | None = None
        self.copy_status: Message | None = None
        """The last ``BEGIN``, ``COMPLETE`` or ``STANDBY`` message of this subscription."""
        self._member = member
        self._receive = receive

    @property
    def channel(self) -> Channel | None:
        """The open channel to the member that this one follows."""
        return self.subscription.channel if self.subscription else None

    def subscribe(self, role: Role) -> None:
        """Subscribe to the list of ``master``, or update the subscription's key and rank."""
        member = self._member
        endpoint = member.endpoint(home_at(self.master))
        key = member.config.authentication.key
        current = self.subscription
        if current and (current.endpoint != endpoint or current.key != key):
            self.unsubscribe()
        if endpoint is None:
            return
        request = Message(Kind.SUBSCRIBE, rank=role.rank, addresses=member.addresses)
        if self.subscription is None:
            self.subscription = Subscription(
                endpoint, member.config.vhid, key, request, self._receive
            )
        elif self.subscription.request != request:
            self.subscription.request = request
            self.subscription.send(request)
        self.subscription.is_urgent = member.limit_s < REPLY_S
        member.host.subscribe(self.subscription)

    def unsubscribe(self) -> None:
        """Cancel the subscription.

        We keep our copy of the list until a new copy begins, because the next master may die at
        once.
        """
        if self.subscription:
            self._member.host.unsubscribe(self.subscription)
        self.subscription = None
        self.copy_status = None

    def send(self, message: Message) -> None:
        """Send a message. Without a connection, it is dropped."""
        if self.subscription:
            self.subscription.send(message)

    async def send_records(
        self, kind: Kind, records: Sequence[Record], end: Kind | None = None
    ) -> None:
        """Send records, and then ``end`` on the same channel, if there is a connection."""
        if channel := self.channel:
            await channel.send_records(kind, records)
            if end:
                channel.send(Message(end))

    def state(self) -> tuple[str, str]:
        """Return the state of a backup's copy for the status, and the reason for it."""
        if not self.subscription:
            lacks_address = self.master and not self._member.endpoint(home_at(self.master))
            return (
                "Missing",
                MASTER_WITHOUT_ADDRESS if lacks_address else NO_MASTER,
            )
        if self.subscription.problem:
            return "Missing", self.subscription.problem
        if self.copy_status is None or self.copy_status.kind is Kind.BEGIN:
            return "Missing", f"{self.master} has not sent the list yet"
        if self.copy_status.text:
            return "Missing", f"on {self.master}, {self.copy_status.text}"
        return (
            ("Standby", "two better backups have the list")
            if self.copy_status.kind is Kind.STANDBY
            else ("Copied", "")
        )
