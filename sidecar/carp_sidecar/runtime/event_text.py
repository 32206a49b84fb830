"""Describes the daemon's events in English, for the log and for ``carp-sidecar watch``.

An event, or "change", is a JSON object of the control socket's change stream. Its field ``event``
gives its type.
"""

from collections.abc import Mapping
from typing import Any

WARNING_EVENTS = frozenset({"split-brain", "address-conflict", "address-in-use"})
"""The event types that are always logged as warnings."""

_REASONS = {
    "started": "the sidecar started",
    "link-up": "the interface came up",
    "link-down": "the interface went down",
    "closed": "the sidecar stops or the group was removed",
    "master-timed-out": "no advert of the master within the dead time",
    "master-host-dead": "the host of the master does not answer",
    "master-process-dead": "the sidecar of the master is gone",
    "master-bowed-out": "the master bowed out",
    "master-demoted": "the master is demoted",
    "nobody-there": "nobody else answers",
    "preempted-worse-master": "this member is better than the master",
    "returned": "this member is back in time to continue as master",
    "parked-elsewhere": "this host cannot serve, and another host answers for the addresses",
    "better-master": "a better master sends adverts",
    "successor-heard": "the successor has taken over",
    "no-successor": "no successor took over",
    "requested": "it was requested",
    "excluded": "the group is out of the election here",
    "stalled": "this member advertised so late that a backup may have replaced it",
    "address-failed": "the addresses could not be set",
}


def describe_reason(reason: str) -> str:
    """Explain the reason code of a state transition. An unknown code is returned unchanged."""
    return _REASONS.get(reason, reason)


def describe_used_address(address: str, mac: str, *, hears_other_key: bool = False) -> str:
    """Explain why this host does not claim an address."""
    fault = f"{address} is in use by {mac}, so this host does not take it"
    if hears_other_key:
        return f"{fault}; that is probably the host with another key, so give both the same"
    return (
        f"{fault}; if that machine should be a member, give both the same vhid, key and peers; "
        "otherwise choose a free address, remove it there, or set take_used_addresses = true"
    )


def describe_change(change: Mapping[str, Any]) -> str:
    """Describe an event in one line, without its time and the name of its group."""
    match change["event"]:
        case "transition":
            return f"{change['from']} -> {change['to']}: {describe_reason(change['reason'])}"
        case "serving":
            return (
                f"the kernel has the addresses after {change['took_s'] * 1000:.1f} ms, "
                "and this member announces them"
            )
        case "master" | "prepare" as event:
            verb = "follows" if event == "master" else "prepares to take over from"
            return f"{verb} the master {change['source']}"
        case "split-brain":
            outcome = "this member stays master" if change["won"] else "this member steps down"
            return f"{change['source']} is master too; {outcome}"
        case "race":
            return f"{change['source']} was master for a moment, too; this member stays master"
        case "address-conflict" if change.get("unicast"):
            return (
                f"{change['mac']} answers for an address of the group but sends no adverts here; "
                "if it is a member, check peers.addresses on both hosts, "
                "and otherwise take the address from it"
            )
        case "address-conflict":
            return (
                f"{change['mac']} answers for an address of the group but sends no adverts; "
                "find that host and take the address from it"
            )
        case "probed":
            return f"only members have {', '.join(change['addresses'])}, or nobody does"
        case "address-in-use":
            return describe_used_address(change["address"], change["mac"])
        case "health":
            result = "passes" if change["passing"] else "fails"
            return f"health check {change['check']} {result}: {change['message']}"
        case "demotion":
            return _describe_demotion(change)
        case "config":
            return _describe_config(change)
        case "link":
            return f"interface is {change['state']}"
        case "interfaces":
            interfaces = "; ".join(map(_describe_interface, change["interfaces"]))
            return f"this host has {interfaces or 'no interface with a subnet'}"
        case other:
            # The running daemon may be newer than ``watch``, and have more event types.
            return str(other)


def _describe_demotion(change: Mapping[str, Any]) -> str:
    if change["excluded"]:
        return "out of the election"
    return f"demoted by {change['total']}" if change["total"] else "not demoted"


def _describe_interface(interface: Mapping[str, Any]) -> str:
    state = "" if interface["state"] == "up" else " (down)"
    addresses = ", ".join(interface["addresses"]) or "no address"
    return f"{interface['name']}{state} with {addresses}"


def _describe_config(change: Mapping[str, Any]) -> str:
    problems = change["problems"]
    name = (
        f"configuration generation {change['generation']}"
        if change["generation"]
        else "the new configuration"
    )
    if problems and change.get("runs"):
        return f"{name} is in use, but not all of it: {'; '.join(map(str, problems))}"
    if problems:
        return (
            "the new configuration is refused and the old one runs on: "
            f"{'; '.join(map(str, problems))}"
        )
    return f"{name} is in use"
