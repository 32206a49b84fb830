"""Tells the user of ``carp-sidecar demote`` which addresses will move to another host.

A demotion makes this host less eligible as the master of a group of addresses. A host that is
"excluded" does not take part in the election at all.

This module compares the daemon's status before and after the demotion. The group's other members
decide whether to take over, and this host does not know everything about them. So if the addresses
are still here, the message states the condition under which they move.
"""

from collections.abc import Iterator, Mapping

from carp_common.runtime.enumerations import join_names
from carp_common.status.sidecar import GroupStatus

_MAX_LISTED_ADDRESSES = 3


def demotion_effects(
    named: str,
    before: Mapping[str, GroupStatus],
    after: Mapping[str, GroupStatus],
    *,
    has_waited: bool = False,
) -> Iterator[str]:
    """Yield a line for each demoted group of which this host was the master.

    ``has_waited`` means that another member has had the time to take over.
    """
    for group in demoted_masters(named, before, after):
        has_stayed = has_waited and group["state"] == "MASTER"
        yield f"{group['name']}: {_why_unmoved(group) if has_stayed else _effect(group)}"


def demoted_masters(
    named: str, before: Mapping[str, GroupStatus], after: Mapping[str, GroupStatus]
) -> Iterator[GroupStatus]:
    """Yield the new status of each demoted group of which this host was the master.

    ``named`` is the group in the command, or ``*`` for all. Further groups are demoted with it if
    they are in the same sync group, which is a set of groups that always share one master.
    """
    for name, old in before.items():
        new = after.get(name)
        if old["state"] != "MASTER" or new is None:
            continue
        is_tied = _sync_group_of(new) and _sync_group_of(new) == _sync_group_of(after.get(named))
        if named in (name, "*") or is_tied or new["demotion"] != old["demotion"]:
            yield new


def _sync_group_of(group: GroupStatus | None) -> str:
    return group["sync_group"]["name"] if group and "sync_group" in group else ""


def _why_unmoved(group: GroupStatus) -> str:
    if group["mode"] == "Compatible":
        return f"nothing has moved yet; {_effect(group)}"
    return (
        f"nothing has moved, so this host still has {_list_addresses(group)}; a move needs "
        "another member that is able to serve and less demoted, so run `carp-sidecar status` there"
    )


def _effect(group: GroupStatus) -> str:
    addresses = _list_addresses(group)
    total = group["demotion"]["total"]
    master = group["master"]
    if master and not master["local"]:
        verb = "has" if len(group["addresses"]) == 1 else "have"
        return f"{addresses} {verb} moved to {master['source']}"
    if group["demotion"]["excluded"]:
        return f"{addresses} will move to another member, and no host will answer if there is none"
    is_less_demoted = f"is demoted by less than {total}"
    if group["mode"] == "Compatible":
        return (
            f"{addresses} will move if another member's advskew is below the one that this host "
            f"sends now (with the dialect OpenBSD: if it {is_less_demoted})"
        )
    if any(peer["demotion"] < total for peer in group["peers"]):
        return (
            f"{addresses} will move to a member that can serve and {is_less_demoted}, "
            "whatever its priority"
        )
    return (
        f"{addresses} will probably stay here, "
        f"because this host knows no member that {is_less_demoted}"
    )


def _list_addresses(group: GroupStatus) -> str:
    addresses = [entry["address"] for entry in group["addresses"]]
    return join_names(addresses, _MAX_LISTED_ADDRESSES, last=", ")
