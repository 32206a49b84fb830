"""Tells the package ``clients`` what the election and the kernel say about a group. It changes nothing."""

__all__ = ["missing_addresses", "role_of"]

import struct
from collections.abc import Collection
from ipaddress import ip_address

from carp_protocol.effects import Reason
from carp_protocol.ownership import AddressState
from carp_sidecar.clients.group import Role
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.kernel.links import Links

_AFTER_HANDOVER = (Reason.SUCCESSOR_HEARD, Reason.BETTER_MASTER, Reason.EXCLUDED, Reason.CLOSED)
"""After the other reasons, such as a lost carrier, the member may be back in a moment."""
_RANK = struct.Struct("!BBBQ")
_NEVER_MASTER = 255


def role_of(runner: GroupRunner | None, snapshot: Links) -> Role:
    """``runner`` is None if the group has been removed."""
    if runner is None:
        return Role()
    engine = runner.engine
    is_master = engine.state.holds_addresses
    return Role(
        is_master=is_master,
        has_addresses=runner.ownership.state is AddressState.HELD
        if is_master
        else _still_has_addresses(runner, snapshot),
        has_handed_over=engine.reason in _AFTER_HANDOVER,
        master=engine.master.source if engine.master else "",
        rank=_rank(runner),
        link=runner.link.index if runner.link else 0,
        advert_link=runner.advert_link.index if runner.advert_link else 0,
    )


def _still_has_addresses(runner: GroupRunner, snapshot: Links) -> bool:
    """The kernel's report about a removal comes a moment after its answer."""
    if runner.ownership.state is not AddressState.FREE:
        return True
    plan = runner.plan
    if plan is None or plan.device is None:
        return False
    return any(
        snapshot.address(plan.device, address, 128 if ":" in address else 32)
        for address in plan.addresses
    )


def _rank(runner: GroupRunner) -> bytes:
    """The order in which backups take over."""
    engine = runner.engine
    is_out = engine.demotions.excluded or runner.config.advskew == _NEVER_MASTER
    level = _NEVER_MASTER if is_out else engine.demotions.fitness.level
    return _RANK.pack(
        level,
        engine.demotions.total,
        runner.config.advskew,
        engine.strict.sender_id if engine.strict else 0,
    )


def missing_addresses(snapshot: Links, addresses: Collection[bytes]) -> list[bytes]:
    """Return those that no interface has. Another program may keep one, as kube-proxy does in IPVS mode, and then its sockets work."""
    missing = {str(ip_address(address)): address for address in addresses}
    for link in snapshot:
        for own in snapshot.addresses(link.index):
            missing.pop(own.address, None)
    return list(missing.values())
