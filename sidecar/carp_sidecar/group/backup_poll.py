"""Polls the backups of a Strict group, so that the master's status says whether a failover works.

Backups send no adverts. The client list tells a master about them, but a gateway has no such list.
Its master therefore asks every few seconds which members would take over. So does the master of a
group with checks at the virtual IPs, to learn their results, and that of a group with a role.
Polls and answers never reach the election, and they do not interrupt the fast path of the adverts.

The answers to one poll replace those to the poll before. After a change, the master polls more
often for a while, so that a single lost packet shows only briefly.
"""

import logging
import secrets
from collections.abc import Callable
from typing import NamedTuple

from carp_common.status.sidecar import HEALTH_DEMOTION
from carp_protocol.effects import State
from carp_protocol.errors import BadPacket
from carp_protocol.fitness import Fitness
from carp_protocol.packets.header import Header, decode_untrusted
from carp_protocol.packets.messages import Kind
from carp_protocol.packets.poll import is_poll_untrusted
from carp_protocol.packets.strict import Extension, StrictCodec
from carp_protocol.rate_limit import TokenBucket
from carp_sidecar.group.state import GroupState
from carp_sidecar.group.virtual_ip_checks import Address, VirtualIpChecks

SETTLE_S = 10.0
"""How long after a change the poll results may be wrong, as during a reload of all hosts.

The master polls at the short interval for this long.
"""
_INTERVAL_S = 6.0
_SHORT_INTERVAL_S = 1.0
_TIMEOUT_S = 1.0
"""A backup that has not answered a poll after this time counts as gone."""


class Answer(NamedTuple):
    """A backup's reply to a poll: its address, its rank, and whether its virtual IPs differ."""

    source: str
    fitness: Fitness
    demotion: int
    advskew: int
    has_other_addresses: bool
    unanswered: Address | None = None
    """A virtual IP at which one of the backup's health checks fails."""
    is_primary: bool = False


class PolledBackup(NamedTuple):
    """The last answer of a backup, and since when it has given that answer."""

    answer: Answer
    changed_at: float


class BackupPoll:
    """Sends the polls of one group as a master, and answers them as a backup.

    ``transmit`` sends packets on each path of the group.
    """

    def __init__(
        self, group: GroupState, transmit: Callable[[list[bytes]], object], checks: VirtualIpChecks
    ) -> None:
        self.backups: dict[int, PolledBackup] = {}
        """The backups that answer this master, by their sender ID."""
        self.changed_at: float | None = None
        """When polling began, or a backup appeared or disappeared. None while nothing is polled."""
        self._group = group
        self._transmit = transmit
        self._checks = checks
        self._nonce = 0
        self._sent_at = 0.0
        self._due_at = 0.0
        self._unanswered: set[int] = set()
        self._answer_limit = TokenBucket(rate_per_s=4, burst=8)

    def tick(self) -> None:
        """Drop the backups that have not answered, and send a poll if one is due."""
        group = self._group
        engine = group.engine
        if engine.state is not State.MASTER or engine.strict is None:
            self._stop()
            return
        now = group.now()
        if self._unanswered and now >= self._sent_at + _TIMEOUT_S:
            for sender_id in self._unanswered:
                del self.backups[sender_id]
            self._unanswered.clear()
            self.changed_at = now
            self.hurry()
        if now < self._due_at:
            return
        # In a cluster, each backup reports its results to the operator.
        needs_results = self._checks and not group.config.is_from_operator
        if needs_results or group.services.needs_backup_poll(group.config.name):
            self._poll(now)
        else:
            self._stop()
            self._due_at = now + _INTERVAL_S

    def hurry(self) -> None:
        """Bring the next poll forward, because a backup may have appeared or changed."""
        self._due_at = min(self._due_at, self._sent_at + _SHORT_INTERVAL_S)

    def receive(self, payload: bytes, source: str) -> bool:
        """Handle a packet if it is a signed poll or answer, and return whether it is one."""
        strict = self._group.engine.strict
        if not (strict and is_poll_untrusted(payload)):
            return False
        try:
            extension = strict.peek_untrusted(payload)
        except BadPacket:
            return False  # The election reports why it rejects the packet.
        if extension.kind is Kind.PREPARE:
            self._answer(strict, extension)
        elif self._nonce and (extension.peer_id, extension.answer) == (
            strict.sender_id,
            self._nonce,
        ):
            answer = _read_answer(strict, decode_untrusted(payload), extension, source)
            self._record(extension.sender_id, answer)
        return True

    def _stop(self) -> None:
        if self.changed_at is not None:
            self.backups.clear()
            self._unanswered.clear()
            self.changed_at = None
            self._nonce = 0
            self._due_at = 0.0

    def _poll(self, now: float) -> None:
        if self.changed_at is None:
            self.changed_at = now
        last_change = max([self.changed_at, *(one.changed_at for one in self.backups.values())])
        self._due_at = now + (_SHORT_INTERVAL_S if now < last_change + SETTLE_S else _INTERVAL_S)
        self._sent_at = now
        self._nonce = secrets.randbits(64) or 1
        self._unanswered = set(self.backups)
        self._send(self._group.engine.sign_poll(self._nonce))

    def _answer(self, strict: StrictCodec, poll: Extension) -> None:
        engine = self._group.engine
        follows_sender = engine.master and engine.master.rank.sender_id == poll.sender_id
        is_candidate = engine.may_be_master or self._awaits_role()
        would_take_over = engine.state is State.BACKUP and follows_sender and is_candidate
        # Anybody can replay a poll, so the answers have a rate limit.
        if would_take_over and self._answer_limit.take(self._group.now()):
            self._send(strict.poll_answer(engine.rank, poll, self._checks.unanswered()))

    def _awaits_role(self) -> bool:
        """Return whether only health checks keep this member out of a group with a role."""
        group = self._group
        exclusions = (name for name, amount in group.engine.demotions.items() if amount is None)
        is_up_to_checks = all(name.startswith(HEALTH_DEMOTION) for name in exclusions)
        return bool(group.config.role and group.config.priority) and is_up_to_checks

    def _send(self, packet: bytes) -> None:
        """Send a packet like an advert. It does not count as one in the metrics."""
        statistics = self._group.statistics
        adverts = statistics.sent
        self._transmit([packet])
        statistics.sent = adverts

    def _record(self, sender_id: int, answer: Answer) -> None:
        self._unanswered.discard(sender_id)
        before = self.backups.get(sender_id)
        if before and before.answer == answer:
            return
        now = self._group.now()
        if before is None:
            self.changed_at = now
        if answer.unanswered and not (before and before.answer.unanswered):
            message = f"a health check of the backup {answer.source} fails at {answer.unanswered}"
            self._group.log(logging.WARNING, message)
        self.backups[sender_id] = PolledBackup(answer, now)
        self.hurry()


def _read_answer(strict: StrictCodec, header: Header, extension: Extension, source: str) -> Answer:
    return Answer(
        source=source,
        fitness=extension.fitness or Fitness.ABLE,
        demotion=header.demotion,
        advskew=header.advskew,
        has_other_addresses=extension.fingerprint != strict.fingerprint,
        unanswered=extension.unanswered,
        is_primary=extension.promotion is not None,
    )
