"""Decides in which groups this node steps back because it is out of date. It does no IO.

A node is out of date in two cases. If it cannot write its configuration, that concerns the groups
whose entries have changed. If it cannot reach the API server or is refused, that concerns the
groups of Services, because kube-proxy keeps sending clients to pods that may be gone. Other groups
need no API server, and may have members outside the cluster, to which every outage would move them.
A deleted node steps back in the groups of Services too, as soon as one that cannot write.

The node then demotes itself, so it serves only if no other node can. Its own fault looks like
one that all nodes have. So a change that could move the addresses waits for longer than the
other nodes need to notice the same thing::

    the API server stops answering                  it answers again
    |-- 7 s: backups step back                      |-- the master steps forward
    |------------ 15 s: the master steps back       |------------ 20 s: backups step forward
"""

from collections.abc import Collection
from typing import NamedTuple

from carp_agent.kube.api_probe import PERIOD_S
from carp_common.documents.outdated import DEMOTION_NAME, SERVICE_CHECKS
from carp_common.runtime.debouncer import Debouncer
from carp_common.status.sidecar import GroupStatus

_BACKUP_SILENCE_S = 7.0
"""A probe can need this long to find that the server cannot be reached."""
MASTER_SILENCE_S = _BACKUP_SILENCE_S + PERIOD_S + 3
_MASTER_UNWRITTEN_S = 3.0
_BACKUP_RECOVERY_S = 20.0
"""Twice as long as a request or the pause before the next write can take on the master."""


class Group(NamedTuple):
    """What the decision needs from the sidecar's status of a group."""

    name: str
    addresses: frozenset[str] = frozenset()
    is_master: bool = False
    is_demoted: bool = False
    """Whether the group has the demotion that this module decides about."""
    checks_kube_proxy: bool = False


def read_group_untrusted(entry: GroupStatus) -> Group:
    """Read one group of the sidecar's status. Raises one of ``PARSE_ERRORS``."""
    return Group(
        name=entry["name"],
        addresses=frozenset(one["address"] for one in entry["addresses"]),
        is_master=entry["state"] == "MASTER",
        is_demoted=any(one["name"] == DEMOTION_NAME for one in entry["demotion"]["reasons"]),
        checks_kube_proxy=any(one["name"] in SERVICE_CHECKS for one in entry["health_checks"]),
    )


class OutdatedGroups:
    """Remembers since when each group has been out of date, or up to date again."""

    def __init__(self) -> None:
        self._of_services = set[str]()
        self._unwritten = Debouncer()
        self._outdated_at: dict[str, float] = {}

    def decide(
        self,
        groups: Collection[Group],
        now: float,
        *,
        silent_s: float,
        is_answered: bool,
        unwritten: Collection[str] = (),
        service_addresses: Collection[str] = (),
        is_deleted: bool = False,
    ) -> frozenset[str]:
        """Return the groups to demote.

        ``silent_s`` is how long this node has been cut off from the API server, and ``is_answered``
        says whether the last probe got an answer. ``unwritten`` are the groups whose new entries
        the sidecar's file lacks. ``service_addresses`` is empty until the Services are listed.
        ``is_deleted`` says that the CarpNode is gone, which follows the deletion of the Node.

        A master gets the demotion last and loses it first. In an outage of all nodes, it therefore
        never ranks below a backup, and no address moves.
        """
        self._of_services = {
            group.name for group in groups if self._serves_services(group, service_addresses)
        }
        if is_deleted:
            unwritten = self._of_services.union(unwritten)
        self._unwritten = self._unwritten.next_round()
        long_unwritten = {
            name for name in unwritten if self._unwritten.has_lasted(name, _MASTER_UNWRITTEN_S, now)
        }
        outdated_before = self._outdated_at
        self._outdated_at = {}
        demoted = set()
        for group in groups:
            name = group.name
            if group.is_demoted:
                is_current = is_answered and name not in unwritten
                outdated_at = outdated_before.get(name, now) if is_current else now
                self._outdated_at[name] = outdated_at
                wait_s = 0.0 if group.is_master else _BACKUP_RECOVERY_S
                steps_back = not is_current or now - outdated_at < wait_s
            else:
                limit_s = MASTER_SILENCE_S if group.is_master else _BACKUP_SILENCE_S
                lacks_api = name in self._of_services and silent_s >= limit_s
                steps_back = lacks_api or name in (long_unwritten if group.is_master else unwritten)
            if steps_back:
                demoted.add(name)
        return frozenset(demoted)

    def _serves_services(self, group: Group, service_addresses: Collection[str]) -> bool:
        if service_addresses:
            return any(address in service_addresses for address in group.addresses)
        return group.checks_kube_proxy or group.name in self._of_services
