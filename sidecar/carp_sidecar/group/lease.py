"""Lets the addresses of a master answer only while it advertises.

Two things end by themselves if the sidecar hangs: the lease of the fence, which each advert renews, and the lifetime of the addresses.
"""

__all__ = ["Lease"]

from carp_protocol.effects import State
from carp_sidecar.group.state import GroupState
from carp_sidecar.kernel.address_plan import AddressPlan
from carp_sidecar.kernel.requests import FENCED_LIFETIME_S

_KEEP_SHARE = 0.4
"""With a fence, the lifetime of the addresses is extended after this share of it, so that one renewal may fail."""


class Lease:
    """Renews both for one group."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._fence = group.services.fence
        self._renewed_until: float | None = None
        self._keep_at = 0.0
        """When the next renewal of a long lifetime is due."""

    def begin(self, plan: AddressPlan) -> tuple[bytes, ...]:
        """The kernel is about to add the addresses. Returns ``plan.take`` with the right lifetime, because a renewal costs as much."""
        if self._group.engine.state is not State.MASTER:
            self._keep_at = 0.0
            return plan.take
        self._fence.renew(self._group.config.name)
        return plan.take[: -len(plan.renew)] + self._due_renewals(plan, self._group.now())

    def renew_soon(self) -> None:
        """The addresses need another lifetime than they have."""
        self._keep_at = 0.0

    def sent(self, error: str) -> None:
        """The master has sent packets, or failed to. Only an advert renews the lease, and an answer to a question does not."""
        group, now = self._group, self._group.now()
        ends_at = group.engine.lease_ends_at(now)
        if ends_at in (None, self._renewed_until):
            return
        self._renewed_until = ends_at
        if group.config.ignore_carrier:
            error = ""  # Some drivers refuse frames up to a second before the kernel reports that the carrier is gone.
        if group.ownership.advertised(
            now, error, group.statistics.received - group.statistics.rejected.total()
        ):
            self._fence.renew(group.config.name)

    def renewals(self, now: float) -> tuple[bytes, ...]:
        """The requests that extend the lifetime of the addresses, if this group has them and its adverts are on time."""
        group = self._group
        if not group.engine.state.holds_addresses or now < self._keep_at:
            return ()
        if (
            group.engine.lease_ends_at(now) is None
        ):  # The master was late, and has just stepped down.
            group.process()
            return ()
        if group.ownership.is_silent or group.engine.state is State.HANDOVER or not group.plan:
            return ()
        return self._due_renewals(group.plan, now)

    def _due_renewals(self, plan: AddressPlan, now: float) -> tuple[bytes, ...]:
        """Where the fence silences a host that hangs, the lifetime can be long, and renewals are rare."""
        if self._fence.problem or not (plan.fenced and plan.fenced.lease_ms):
            self._keep_at = 0.0
            return plan.renew
        self._keep_at = now + FENCED_LIFETIME_S * _KEEP_SHARE
        return plan.keep
