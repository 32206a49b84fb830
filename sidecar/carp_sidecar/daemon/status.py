"""The status document: the state of each group, and the interfaces of the host."""

__all__ = [
    "fence_status",
    "group_status",
    "interface_status",
    "interfaces",
    "sorted_interfaces",
    "vhids_in_use",
]

import time
from collections.abc import Iterable, Sequence
from typing import Any

from carp_protocol.config import SHORTEST_FENCED_S, Fence, GroupConfig, MacAddress
from carp_protocol.effects import State
from carp_protocol.fitness import Fitness
from carp_protocol.interop import rank_warnings
from carp_protocol.messages import MasterSeen
from carp_protocol.preemption import Suspension
from carp_sidecar.console.side_effects import side_effects
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.group.statistics import Sighting
from carp_sidecar.host.interface import Interface
from carp_sidecar.kernel.address_plan import held_addresses, own_subnets
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX
from carp_sidecar.runtime.logs import iso_time

_RIVAL_INTERVALS = 4
"""A second master is shown for this many intervals after its last advert, which is one more than its dead time."""


def interfaces(snapshot: Links) -> list[dict[str, Any]]:
    """The interfaces on which a group could run."""
    return sorted_interfaces(
        entry for link in snapshot if (entry := interface_status(snapshot, link))
    )


def sorted_interfaces(entries: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """By name. Those without an address come last, because the agent cuts a long list."""
    return sorted(entries, key=lambda entry: (not entry["addresses"], entry["name"]))


def interface_status(snapshot: Links, link: Link) -> dict[str, Any] | None:
    """None if no group could run on it."""
    reachable = sorted(
        str(subnet)
        for subnet in own_subnets(snapshot, link)
        if not (subnet.is_loopback or subnet.is_link_local)
    )
    if not (reachable or _leads_to_a_network(link)):
        return None
    return {"name": link.name, "state": "up" if link.running else "down", "addresses": reachable}


def _leads_to_a_network(link: Link) -> bool:
    """Whether it is a card or a VLAN of the host. The devices of pods are not, and they come and go too often to report them."""
    if link.kind == "veth":  # A host in a container has these in place of cards.
        return link.name.startswith(("eth", "net")) and link.port_of is None
    is_device = link.kind == "macvlan" and link.name.startswith(
        DEVICE_PREFIX
    )  # A new one has no mark yet.
    is_card = link.kind in ("", "vlan", "bond", "team") or (
        link.up and link.kind in ("bridge", "openvswitch", "macvlan")
    )
    return is_card and link.name != "lo" and link.port_of is None and not is_device


def vhids_in_use(
    opened: Iterable[Interface], snapshot: Links, now: float
) -> dict[str, list[dict[str, Any]]]:
    """By interface, the numbers that others advertise."""
    found = (
        (snapshot.get(interface.index), interface.vhid_users.in_use(now)) for interface in opened
    )
    return {
        link.name: [user.to_json() for user in users] for link, users in found if link and users
    }


def group_status(
    runner: GroupRunner, snapshot: Links, now: float, problems: Sequence[str] = ()
) -> dict[str, Any]:
    """One entry of ``groups``. The kernel says which addresses are held. ``problems`` of the configuration are warnings of their groups."""
    config = runner.config
    engine = runner.engine
    seen = runner.statistics
    link = runner.placement.reported_link
    in_state_s = max(0.0, now - engine.since)
    really_held = held_addresses(snapshot, runner.plan) if runner.plan else frozenset()
    suspended = _preemption_suspended(runner, now)
    # A problem begins with its place. In a configuration from the agent, the place has the name of the group.
    own_problems = [problem for problem in problems if problem.startswith(f"group[{config.name}]")]
    return {
        "name": config.name,
        "version": config.version,
        "vhid": config.vhid,
        "interface": link.name if link else config.interface,
        "interface_state": _interface_state(link),
        "source": runner.wire.source or None,
        "id": f"{engine.strict.sender_id:016x}" if engine.strict else None,
        "state": engine.state.value,
        "since": iso_time(time.time() - in_state_s),  # The engine has only the monotonic clock.
        "since_s": round(in_state_s, 3),
        "reason": engine.reason.value,
        "priority": config.priority,
        "advskew": config.advskew,
        "mode": config.authentication.mode.value,
        "interval_s": config.advertisement_interval_s,
        "virtual_mac": config.virtual_mac_address if config.has_virtual_mac else None,
        "preemption": config.preemption.enabled and not suspended,
        "preemption_suspended": suspended,
        "provisional_s": engine.provisional_s(now),
        "parked": runner.addresses.parking.is_parked,
        "fitness": engine.demotions.fitness.name.lower(),
        "demotion": {
            "total": engine.demotions.total,
            "excluded": engine.demotions.excluded,
            "reasons": [
                {"name": name, "amount": amount} for name, amount in engine.demotions.items()
            ],
        },
        "addresses": [
            {"address": address, "held": address in really_held}
            for address in map(str, config.addresses)
        ],
        "master": _master(runner, now),
        "peers": _peers(runner, now),
        "transitions": seen.transitions.total(),
        "transitions_by_reason": dict(seen.transitions),
        "split_brains": seen.split_brains,
        "address_conflicts": seen.address_conflicts,
        "masters_seen": _masters_seen(runner, now),
        "wrong_key": _recent(seen.wrong_key, now),
        "other_owner": _recent(seen.other_owner, now),
        "adverts": {"sent": seen.sent, "received": seen.received, "rejected": dict(seen.rejected)},
        "takeover_s": runner.ownership.took_s,
        "health_checks": runner.health.snapshot(),
        "fence": fence_status(config, runner.fence_problem),
        "side_effects": _side_effects(runner),
        "warnings": [*_warnings(runner, really_held, now), *own_problems],
    }


def _interface_state(link: Link | None) -> str:
    if not link:
        return "missing"
    return "up" if link.running else "down"


def _side_effects(runner: GroupRunner) -> list[str]:
    if not (wanted := runner.wanted):
        return []
    neighbors = [link.name for link in wanted.silent if link.index != wanted.link.index]
    return [*side_effects(runner.config, wanted.link.name, neighbors)]


def _preemption_suspended(runner: GroupRunner, now: float) -> str:
    """Why this backup does not preempt although it is configured to, and what ends that; empty if it preempts."""
    preemption, restraint = runner.config.preemption, runner.engine.restraint
    if not preemption.enabled or runner.engine.state is not State.BACKUP:
        return ""
    match restraint.suspension(preemption.delay_s, now):
        case Suspension.HANDOVER:
            return f"this host handed the group over on request; `carp-sidecar undemote {runner.config.name}` resumes it"
        case Suspension.ADDRESS_FAILED:
            return f"this host could not hold the addresses or send adverts; it resumes in {restraint.refused_until - now:.0f} s"
        case Suspension.DELAY:
            return f"of `preemption.delay`; it resumes in {restraint.steady_since + preemption.delay_s - now:.0f} s"
        case None:
            return ""


def fence_status(config: GroupConfig, fence_problem: str) -> dict[str, str]:
    """What silences this member if it hangs while it is master, and why nftables does not."""
    reason = fence_problem
    if config.fence is Fence.LIFETIME:
        reason = "as configured"
    elif not config.may_be_fenced:
        reason = f"an advertisement interval below {SHORTEST_FENCED_S * 1000:g} ms is too short for the kernel's clock"
    return {
        "wanted": config.fence.value,
        "active": "Lifetime" if reason else "Nftables",
        "reason": reason,
    }


def _master(runner: GroupRunner, now: float) -> dict[str, Any] | None:
    engine = runner.engine
    if engine.state.holds_addresses:
        own = runner.wire.source
        sender_id = engine.strict.sender_id if engine.strict else None
        return _seen(own, sender_id, runner.config.advskew, engine.demotions.total, 0.0, local=True)
    if engine.master is None:
        return None
    rank = engine.master.rank
    age_s = round(now - engine.master.seen_at, 3)
    return _seen(
        engine.master.source,
        rank.sender_id or None,
        rank.advskew,
        rank.demotion,
        age_s,
        local=False,
    )


def _seen(
    source: str, sender_id: int | None, advskew: int, demotion: int, age_s: float, *, local: bool
) -> dict[str, Any]:
    shown = None if sender_id is None else f"{sender_id:016x}"
    return {
        "source": source,
        "id": shown,
        "advskew": advskew,
        "demotion": demotion,
        "advert_age_s": age_s,
        "local": local,
    }


def _peers(runner: GroupRunner, now: float) -> list[dict[str, Any]]:
    if not runner.engine.strict:
        return []
    return [
        {
            "source": peer.source,
            "id": f"{peer.sender_id:016x}",
            "advskew": peer.advskew,
            "demotion": peer.demotion,
            "generation": peer.generation,
            "seen_s_ago": round(now - peer.seen_at, 3),
        }
        for peer in runner.engine.strict.peers.values()
    ]


def _masters_seen(runner: GroupRunner, now: float) -> int:
    engine = runner.engine
    fresh_s = _RIVAL_INTERVALS * runner.config.advertisement_interval_s
    others: list[MasterSeen | None] = [
        engine.master,
        engine.rival if engine.state is State.MASTER else None,
    ]
    return engine.state.holds_addresses + sum(
        1 for seen in others if seen and now - seen.seen_at < fresh_s
    )


def _recent(seen: Sighting | None, now: float) -> dict[str, str] | None:
    return (
        {"host": seen.host, "since": iso_time(seen.since)} if seen and seen.is_recent(now) else None
    )


def _warnings(runner: GroupRunner, really_held: frozenset[str], now: float) -> list[str]:
    placement = runner.placement
    engine = runner.engine
    troubles = placement.waiting_for, runner.ownership.warning(now), runner.addresses.routes.problem
    warnings = [trouble for trouble in troubles if trouble]
    warnings += _missing_carriers(runner)
    if engine.state is State.MASTER and len(really_held) < len(runner.config.addresses):
        missing = sorted({str(address) for address in runner.config.addresses} - really_held)
        warnings.append(f"master, but the kernel does not hold {', '.join(missing)}")
    auto_has_fallen_back = (
        placement.given.mac_address is MacAddress.AUTO and placement.mac_choice.obstacle
    )
    if (
        auto_has_fallen_back and runner.link and not runner.link.is_tunnel
    ):  # A tunnel never has a virtual MAC, so that is no news.
        warnings.append(
            f"answers from the MAC of the interface, because {placement.mac_choice.obstacle}"
        )
    if runner.config.advskew == 255:
        warnings.append("priority 0: this member never becomes master")
    if runner.config.fence is Fence.REQUIRED and runner.fence_problem:
        warnings.append(
            f"this member never becomes master: its fence is Required, and {runner.fence_problem}"
        )
    if (
        runner.config.network and runner.fence_problem
    ):  # The tables of the fence also mark those replies for the routes of ``network``.
        warnings.append(
            f"replies of Services take the default route of this host, because {runner.fence_problem}"
        )
    if runner.wanted:
        warnings += runner.wanted.warnings
    if runner.engine.demotions.own_fitness is Fitness.RECOVERING:
        warnings.append(
            "this host is recovering: its health checks pass again, but not for long enough yet"
        )
    if mismatch := runner.mismatches.warning(now):
        warnings.append(mismatch)
    if (
        engine.master and not engine.strict
    ):  # In Compatible mode, only a backup can compare its settings with those of another member.
        warnings += rank_warnings(runner.config, engine.master)
    return warnings + _copies(runner) + _unable_master(runner)


def _copies(runner: GroupRunner) -> list[str]:
    """The sidecar removes no address of another program, which may be a keepalived that still serves."""
    if not runner.wanted or runner.engine.state is not State.BACKUP:
        return []
    name = runner.wanted.link.name
    return [
        f"another program has added {copy} to {name}, so this backup answers for it too: remove it"
        for copy in runner.wanted.copies
    ]


def _unable_master(runner: GroupRunner) -> list[str]:
    """Every member reports a master that cannot serve, because a backup that could would have taken over."""
    engine = runner.engine
    if engine.state is State.MASTER:
        name, fitness = "this host", engine.demotions.fitness
    elif engine.master and engine.master.rank.fitness:
        name = "its host" if engine.master.source in ("0.0.0.0", "::") else engine.master.source
        fitness = engine.master.rank.fitness
    else:
        return []
    return (
        [f"the master cannot serve, and no backup has taken over: {fitness.describe(name)}"]
        if fitness.is_unable
        else []
    )


def _missing_carriers(runner: GroupRunner) -> list[str]:
    """What the state of the group's one interface does not say already."""
    if runner.link is runner.advert_link and not runner.config.ignore_carrier:
        return []
    consequence = (
        "which the group ignores"
        if runner.config.ignore_carrier
        else "so this member cannot be master"
    )
    down = dict.fromkeys(
        link.name for link in (runner.link, runner.advert_link) if link and not link.running
    )
    return [f"{name} has no carrier, {consequence}" for name in down]
