"""Works out for the status whether a failover would work. Nothing here affects the election.

Backups send no adverts. But each one subscribes to its master's client list with its rank and its
addresses, and repeats them after each change. Without that list, a master knows nothing of them.
"""

from collections.abc import Collection, Iterator
from ipaddress import ip_address

from carp_common.status.sidecar import PRIMARY_CHECK, BackupFault, FailoverStatus, GroupStatus
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import GroupConfig, Mode
from carp_sidecar.clients.audience import Backups, Subscriber
from carp_sidecar.daemon.client_roles import BackupRank

_SETTLE_S = 10.0
"""How long a reload of all hosts, or the restart of a backup, may look like a fault."""
_SHOWN_ADDRESSES = 3
_NO_BACKUP = "no backup is connected; start one, or run `carp-sidecar status` there"


def failover_status(
    entry: GroupStatus, config: GroupConfig, backups: Backups | None, now: float
) -> FailoverStatus:
    """Return the field ``failover`` for the status ``entry`` of a group."""
    has_address = entry["source"] not in (None, "0.0.0.0", "::")
    if backups is None or entry["state"] != "MASTER" or not has_address:
        return {"known": False, "successor": None, "faults": []}
    is_settled = min(entry["since_s"], now - backups.changed_at) >= _SETTLE_S
    ranked = sorted(backups.connected, key=lambda backup: backup.rank)
    candidates = [one for one in ranked if not BackupRank.unpack(one.rank).has_priority_0]
    faults: list[BackupFault] = []
    for backup in candidates:
        lasting = is_settled and now - backup.changed_at >= _SETTLE_S
        for reason, text in (*_health_faults(backup, config), *_address_faults(backup, config)):
            message = f"the backup {backup.peer} {text}"
            faults.append({"reason": reason, "message": message, "lasting": lasting})
    if candidates and not BackupRank.unpack(candidates[0].rank).is_out:
        return {"known": True, "successor": candidates[0].peer, "faults": faults}
    # A BSD or ucarp never connects, and a replica joins the election only when it is promoted.
    if config.authentication.mode is Mode.COMPATIBLE or (candidates and _has_primary(config)):
        return {"known": False, "successor": None, "faults": faults}
    if not candidates:
        message = "all backups have priority 0; raise that of one" if ranked else _NO_BACKUP
        faults.append({"reason": "NoBackup", "message": message, "lasting": is_settled})
    return {"known": True, "successor": None, "faults": faults}


def update_peers(entry: GroupStatus, backups: Backups) -> None:
    """Replace the ranks from the last packets of the peers, which may be days old."""
    ranks = (BackupRank.unpack(backup.rank) for backup in backups.connected)
    by_id = {f"{rank.sender_id:016x}": rank for rank in ranks}
    for peer in entry["peers"]:
        if rank := by_id.get(peer["id"]):
            peer["demotion"] = rank.demotion
            peer["advskew"] = rank.advskew


def _has_primary(config: GroupConfig) -> bool:
    return any(check.name == PRIMARY_CHECK for check in config.health_checks)


def _health_faults(backup: Subscriber, config: GroupConfig) -> Iterator[tuple[str, str]]:
    if _has_primary(config):  # A rank does not say which check fails.
        return
    rank = BackupRank.unpack(backup.rank)
    if rank.is_out:
        state = "is out of the election"
    elif rank.level == Fitness.FAILING.level:
        state = "cannot serve"
    elif rank.level != Fitness.ABLE.level:
        state = "is recovering, or misses some clients"
    elif rank.demotion > config.demotion and config.health_checks:
        # A check with a small demotion leaves the level alone, unless it is critical.
        state = f"is demoted by {rank.demotion}"
    else:
        return
    yield "BackupFailing", f"{state}; run `carp-sidecar status` there"


def _address_faults(backup: Subscriber, config: GroupConfig) -> Iterator[tuple[str, str]]:
    own = {address.packed for address in config.addresses}
    other = backup.channel.addresses
    for verb, addresses in (("lacks", own - other), ("also has", other - own)):
        if addresses:
            remedy = "give all hosts the same addresses"
            yield "AddressesDiffer", f"{verb} {_listed(addresses)}; {remedy}"


def _listed(addresses: Collection[bytes]) -> str:
    shown = ", ".join(str(ip_address(one)) for one in sorted(addresses)[:_SHOWN_ADDRESSES])
    more = len(addresses) - _SHOWN_ADDRESSES
    return f"{shown} and {more} more" if more > 0 else shown
