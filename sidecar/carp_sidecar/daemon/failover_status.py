"""Works out for the status whether a failover would work. Nothing here affects the election.

Backups send no adverts, so a master learns of them in one of two ways. Each backup subscribes to
the master's client list with its rank and its addresses. In a group without that list, or with a
role, the master polls them instead (``group/backup_poll.py``).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from ipaddress import ip_address
from typing import NamedTuple

from carp_common.runtime.enumerations import join_names
from carp_common.status.sidecar import BackupFault, FailoverStatus, GroupStatus
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import GroupConfig, Mode
from carp_sidecar.clients.transport.audience import Backups, Subscriber
from carp_sidecar.daemon.client_roles import BackupRank
from carp_sidecar.group.backup_poll import SETTLE_S, BackupPoll, PolledBackup

NO_ADDRESS = ("", "0.0.0.0", "::")
"""The source addresses of a member that has no address of its own."""
_SHOWN_ADDRESSES = 3
_NOT_CONNECTED = "no backup is connected; start one, or run `carp-sidecar status` there"
_NO_ANSWER = "no backup would take over; start one, or run `carp-sidecar status` there"


class _Backup(NamedTuple):
    """What a master knows of one backup."""

    name: str
    rank: BackupRank
    changed_at: float
    address_differences: Sequence[str]
    """How its addresses differ from those of the master, such as "lacks 192.0.2.10"."""
    is_primary: bool = False


def failover_status(
    entry: GroupStatus, config: GroupConfig, backups: Backups | None, now: float
) -> FailoverStatus:
    """Return the field ``failover`` for the status ``entry`` of a group, from its client list."""
    is_reachable_master = entry["state"] == "MASTER" and (entry["source"] or "") not in NO_ADDRESS
    if backups is None or config.role or not is_reachable_master:
        return {"known": False, "successor": None, "faults": []}
    known = [_from_subscriber(subscriber, config) for subscriber in backups.connected]
    steady_s = min(entry["since_s"], now - backups.changed_at)
    return _evaluate(known, config, now, steady_s=steady_s, is_polled=False)


def polled_status(config: GroupConfig, poll: BackupPoll, now: float) -> FailoverStatus:
    """Return the field ``failover`` of a master that polls its backups."""
    assert poll.changed_at is not None
    known = [_from_answer(sender_id, backup) for sender_id, backup in poll.backups.items()]
    return _evaluate(known, config, now, steady_s=now - poll.changed_at, is_polled=True)


def update_peers(entry: GroupStatus, backups: Backups) -> None:
    """Replace the ranks from the last packets of the peers, which may be days old."""
    _show_ranks(entry, (BackupRank.unpack(backup.rank) for backup in backups.connected))


def update_polled_peers(entry: GroupStatus, poll: BackupPoll) -> None:
    """Do what ``update_peers`` does, with the answers to the last poll."""
    _show_ranks(entry, (_from_answer(*item).rank for item in poll.backups.items()))


def _show_ranks(entry: GroupStatus, ranks: Iterable[BackupRank]) -> None:
    by_id = {f"{rank.sender_id:016x}": rank for rank in ranks}
    for peer in entry["peers"]:
        if rank := by_id.get(peer["id"]):
            peer["demotion"] = rank.demotion
            peer["advskew"] = rank.advskew


def _evaluate(
    backups: Sequence[_Backup], config: GroupConfig, now: float, *, steady_s: float, is_polled: bool
) -> FailoverStatus:
    """Name the successor and the faults. No backup has come or gone in the last ``steady_s``."""
    is_settled = steady_s >= SETTLE_S
    ranked = sorted(backups, key=lambda backup: backup.rank)
    candidates = [backup for backup in ranked if not backup.rank.has_priority_0]
    faults: list[BackupFault] = []
    for backup in candidates:
        lasting = is_settled and now - backup.changed_at >= SETTLE_S
        for reason, text in _faults(backup, config):
            message = f"the backup {backup.name} {text}"
            faults.append({"reason": reason, "message": message, "lasting": lasting})
    if candidates and not candidates[0].rank.is_out:
        return {"known": True, "successor": candidates[0].name, "faults": faults}
    if config.authentication.mode is Mode.COMPATIBLE:  # A BSD or ucarp never connects.
        return {"known": False, "successor": None, "faults": faults}
    if not candidates:
        no_backup = _NO_ANSWER if is_polled else _NOT_CONNECTED
        message = "all backups have priority 0; raise that of one" if ranked else no_backup
        faults.append({"reason": "NoBackup", "message": message, "lasting": is_settled})
    return {"known": True, "successor": None, "faults": faults}


def _from_subscriber(subscriber: Subscriber, config: GroupConfig) -> _Backup:
    own = {address.packed for address in config.addresses}
    other = subscriber.channel.addresses
    differences = [
        f"{verb} {_listed(addresses)}"
        for verb, addresses in (("lacks", own - other), ("also has", other - own))
        if addresses
    ]
    rank = BackupRank.unpack(subscriber.rank)
    return _Backup(subscriber.peer, rank, subscriber.changed_at, differences)


def _from_answer(sender_id: int, backup: PolledBackup) -> _Backup:
    answer = backup.answer
    name = f"{sender_id:016x}" if answer.source in NO_ADDRESS else answer.source
    rank = BackupRank(answer.fitness.level, answer.demotion, answer.advskew, sender_id)
    differences = ["has other addresses in this group"] if answer.has_other_addresses else []
    return _Backup(name, rank, backup.changed_at, differences, answer.is_primary)


def _faults(backup: _Backup, config: GroupConfig) -> Iterator[tuple[str, str]]:
    if backup.is_primary:
        yield "SecondPrimary", "is a primary too; make one of the two servers a replica"
    yield from _health_faults(backup.rank, config)
    for difference in backup.address_differences:
        yield "AddressesDiffer", f"{difference}; give all hosts the same addresses"


def _health_faults(rank: BackupRank, config: GroupConfig) -> Iterator[tuple[str, str]]:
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


def _listed(addresses: Collection[bytes]) -> str:
    texts = (str(ip_address(one)) for one in sorted(addresses))
    return join_names(texts, _SHOWN_ADDRESSES, last=", ")
