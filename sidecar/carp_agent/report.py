"""Converts the status of the sidecar, the node's CARP daemon, to the status of its CarpNode.

The CarpNode is the Kubernetes object through which the operator sees this node. We leave out ages
and packet counters. So the status stays the same until something really changes, and the agent can
skip needless writes.

Optional fields of the sidecar's status are read with ``get()``, because sidecars of earlier
releases lack them. This module does no IO.

An entry is one JSON object in the status, such as that of a group. A handover is a planned move of
a group's addresses, and a demotion is a penalty in the group's election.

The suffix ``_untrusted`` marks a function that parses input from outside the process. The only
exception that malformed input can cause is ``BadResponse``.
"""

__all__ = ["StatusInput", "build_untrusted", "reported_faults", "unreadable_status"]

from collections.abc import Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

from carp_agent.errors import BadResponse

Entry = dict[str, Any]

_STATES = {"INIT": "Init", "BACKUP": "Backup", "MASTER": "Master", "HANDOVER": "Handover"}
_INTERFACE_STATES = {"up": "Up", "down": "Down", "missing": "Missing"}
_UNSPECIFIED_ADDRESSES = ("0.0.0.0", "::")
_SIDECAR_GONE = "sidecar-gone"
"""The reason code of each group while the sidecar is not running."""

# These limits, and the plain numbers in the functions below, come from the schema of the CarpNode.
# The API server would reject a whole status that exceeds one of them.
_MAX_GROUPS = 1024
_MAX_INTERFACES = 64
_MAX_ADDRESSES = 32
_MAX_OWN_ADDRESSES = 64
_MAX_GATEWAYS = 16
_MAX_HOST_PORTS = 128
_MAX_PROBLEMS = 32
_MAX_REASONS = 32
_MAX_CHECKS = 8
_MAX_WARNINGS = 16
_MAX_SERVICES = 128
_MESSAGE_CHARS = 1024
_IDENTIFIER_CHARS = 64
_NAME_CHARS = 63
_SHORT_CHARS = 32
_MESSAGES_BYTES = 200_000
"""The budget for the messages of all groups together.

etcd rejects objects above 1.5 MB, and a single fault of the host can give every group a warning.
"""


@dataclass(frozen=True, slots=True)
class StatusInput:
    """Everything that a status is built from, except the previous status."""

    document: Mapping[str, Any] | None
    """The status of the sidecar, or None if it is not running."""
    _: KW_ONLY
    time: str
    """The current time in RFC 3339 format."""
    agent_version: str
    generation: int = 0
    """The generation of the CarpNode that the sidecar runs, or 0 if it runs no version of it."""
    problems: Collection[str] = ()
    handovers: Mapping[str, Entry] = field(default_factory=dict)
    """The result of each group's last requested handover, by group name."""
    gateways: Sequence[str] = ()
    """The gateways of this host's default routes."""
    public_key: str = ""
    """The key for which the operator encrypts this node's secrets. Empty until it is loaded."""
    without_pods: Sequence[tuple[str, str]] = ()
    """Each Service without a ready pod, with its address."""
    outdated_view: str = ""
    """Why the agent's copy of the Services and endpoints is stale. Empty if it is current."""
    terminating: Collection[str] = ()
    """The addresses that only terminating pods serve."""
    forwarding_faults: Mapping[str, str] = field(default_factory=dict)
    """Why this node cannot pass packets on to the pods, by group name."""


def build_untrusted(given: StatusInput, previous: Mapping[str, Any]) -> Entry:
    """Build the whole status.

    Raises BadResponse if the sidecar's status is malformed.

    ``previous`` is the last status. It may be malformed too, because anyone could have edited it.
    """
    previous_groups = _by_name(previous.get("groups"))
    sidecar: Entry = {"running": False}
    try:
        document = given.document
        if document is None:
            # Even without a sidecar, the operator must know this node's groups and interfaces.
            groups = [_without_sidecar(entry, given) for entry in previous_groups.values()]
            interfaces = _as_list(previous.get("interfaces"))
            host_ports = _as_list(previous.get("hostPorts"))
        else:
            same_run = _as_dict(previous.get("sidecar")).get("started") == document["started"]
            if not same_run:
                # A restarted sidecar counts its transitions from 0, so an equal count would not
                # prove that the state is the same.
                previous_groups = {}
            groups = [
                _group(group, previous_groups.get(group["name"], {}), given)
                for group in document["groups"][:_MAX_GROUPS]
            ]
            _limit_messages(groups)
            vhids_in_use = document.get("vhids_in_use", {})
            interfaces = [
                _interface(entry, vhids_in_use)
                for entry in document.get("interfaces", ())[:_MAX_INTERFACES]
            ]
            host_ports = [
                _host_port(entry) for entry in document.get("host_ports", ())[:_MAX_HOST_PORTS]
            ]
            sidecar = {
                "running": True,
                "version": _truncate(document["version"], _SHORT_CHARS),
                "started": document["started"],
            }
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise unreadable_status(error) from error
    # A new agent repeats the previous public key until it has loaded the key pair. Otherwise the
    # operator would have no key to encrypt for.
    previous_key = _as_dict(previous.get("agent")).get("publicKey", "")
    public_key = given.public_key or _truncate(previous_key, _IDENTIFIER_CHARS)
    agent = {"version": given.agent_version}
    if public_key:
        agent["publicKey"] = public_key
    status: Entry = {"agent": agent, "sidecar": sidecar, "interfaces": interfaces, "groups": groups}
    if host_ports:
        status["hostPorts"] = host_ports
    if given.gateways:
        status["gateways"] = [
            _truncate(gateway, _IDENTIFIER_CHARS) for gateway in given.gateways[:_MAX_GATEWAYS]
        ]
    if given.outdated_view:
        status["outdatedView"] = _truncate(given.outdated_view, _MESSAGE_CHARS)
    if given.generation:
        status["observedGeneration"] = given.generation
    if given.problems:
        status["problems"] = [
            _truncate(problem, _MESSAGE_CHARS) for problem in list(given.problems)[:_MAX_PROBLEMS]
        ]
    return status


def reported_faults(status: Mapping[str, Any]) -> dict[str, str]:
    """Return the forwarding faults in a stored status, by group name."""
    return {
        name: _truncate(entry["forwardingFault"], _MESSAGE_CHARS)
        for name, entry in _by_name(status.get("groups")).items()
        if entry.get("forwardingFault")
    }


def unreadable_status(error: Exception) -> BadResponse:
    """Return the exception for a sidecar status with a missing field or a wrong type."""
    return BadResponse(f"the status of the sidecar cannot be read ({type(error).__name__})")


def _limit_messages(groups: Sequence[Entry]) -> None:
    """Drop the messages that exceed the budget, so that the states can still be written."""
    bytes_left = _MESSAGES_BYTES
    for group in groups:
        message_fields = [
            (group, "warnings"),
            (group.get("fence", {}), "reason"),
            *((check, "message") for check in group.get("healthChecks", ())),
        ]
        for entry, key in message_fields:
            bytes_left -= len(str(entry.get(key, "")).encode(errors="replace"))
            if bytes_left < 0:
                entry.pop(key, None)


def _without_sidecar(previous: Mapping[str, Any], inputs: StatusInput) -> Entry:
    """Build the entry of a group while the sidecar is not running, from its previous entry."""
    kept = ("name", "version", "vhid", "parked", "forwardingFault")
    entry: Entry = {key: previous[key] for key in kept if key in previous}
    is_unchanged = previous.get("state") == "Init"
    entry |= {
        "state": "Init",
        "since": previous.get("since", inputs.time) if is_unchanged else inputs.time,
    }
    entry["reason"] = previous.get("reason", _SIDECAR_GONE) if is_unchanged else _SIDECAR_GONE
    entry["addresses"] = [
        address | {"held": False}
        for address in _as_list(previous.get("addresses"))
        if isinstance(address, dict)
    ]
    return _with_handover(entry, inputs)


def _group(group: Mapping[str, Any], previous: Mapping[str, Any], inputs: StatusInput) -> Entry:
    """Build the entry of one group.

    Empty fields are omitted, because a node may have a thousand groups.
    """
    name = _truncate(group["name"], _NAME_CHARS)
    state = _STATES[group["state"]]
    transitions = int(group["transitions"])
    # Without a transition, keep the reported time, because any difference costs a write.
    is_unchanged = (
        previous.get("state") == state
        and previous.get("transitions") == transitions
        and "since" in previous
    )
    entry: Entry = {
        "name": name,
        "vhid": group["vhid"],
        "state": state,
        "since": previous["since"] if is_unchanged else group["since"],
        "reason": _truncate(group["reason"], _IDENTIFIER_CHARS),
        "interfaceState": _INTERFACE_STATES[group["interface_state"]],
        "advskew": group["advskew"],
        "demotion": _demotion(group["demotion"]),
        "addresses": [
            {"address": _truncate(address["address"], 49), "held": bool(address["held"])}
            for address in group["addresses"][:_MAX_ADDRESSES]
        ],
        "mastersSeen": min(int(group["masters_seen"]), 255),
        "transitions": transitions,
        "splitBrains": int(group["split_brains"]),
    }
    missing = [
        _truncate(address["address"], _IDENTIFIER_CHARS)
        for address in group["addresses"]
        if not address["held"]
    ]
    # Only a master should have the addresses.
    if missing and state == "Master":
        entry["missingAddresses"] = missing[:_MAX_ADDRESSES]
    # Fitness says whether this host could serve the addresses. Only Strict mode, kubecarp's
    # extension of CARP, uses it in the election.
    if group.get("fitness", "able") != "able" and group["mode"] == "Strict":
        entry["fitness"] = _truncate(group["fitness"], 16).capitalize()
    # Parked addresses stay in the kernel and keep working while the master's pod is replaced.
    if group.get("parked"):
        entry["parked"] = True
    if not group.get("virtual_mac", True):
        entry["interfaceMac"] = True
    if version := group.get("version"):
        entry["version"] = _truncate(version, _NAME_CHARS)
    if group["interface"]:
        entry["interface"] = _truncate(group["interface"], 15)
    if source := group.get("source"):
        # In a VLAN without host addresses, all members send from the unspecified address. A
        # handover must then identify its target by the sender ID in the member's packets.
        if source in _UNSPECIFIED_ADDRESSES:
            source = group.get("id") or source
        entry["source"] = _truncate(source, _IDENTIFIER_CHARS)
    if master := group["master"]:
        entry["master"] = {
            "source": _truncate(master["source"], _IDENTIFIER_CHARS),
            "local": bool(master["local"]),
        }
    if group.get("wrong_key"):
        entry["authenticationFailed"] = True
    if owner := group.get("other_owner"):
        entry["addressConflict"] = {
            "mac": _truncate(owner["host"], _SHORT_CHARS),
            "at": _truncate(owner["since"], _SHORT_CHARS),
        }
    if checks := group["health_checks"]:
        entry["healthChecks"] = [_health_check(check) for check in checks[:_MAX_CHECKS]]
    # The fence is the set of firewall rules that silences the addresses if the sidecar hangs.
    if fence := group.get("fence"):
        entry["fence"] = {"active": _truncate(fence["active"], 8)}
        if fence["reason"]:
            entry["fence"]["reason"] = _truncate(fence["reason"], _MESSAGE_CHARS)
    if warnings := group["warnings"]:
        entry["warnings"] = [
            _truncate(warning, _MESSAGE_CHARS) for warning in warnings[:_MAX_WARNINGS]
        ]
    if fault := inputs.forwarding_faults.get(name):
        entry["forwardingFault"] = fault
    return _with_handover(_with_services(entry, inputs), inputs)


def _with_services(entry: Entry, inputs: StatusInput) -> Entry:
    """Add the Services that have no ready pod, and whether terminating pods still serve.

    Only the master reports this, so that one pod does not change the status of every member.
    """
    if entry["state"] != "Master":
        return entry
    group_addresses = {virtual_ip["address"].partition("/")[0] for virtual_ip in entry["addresses"]}
    services = sorted(
        {service for service, address in inputs.without_pods if address in group_addresses}
    )
    if not group_addresses.isdisjoint(inputs.terminating):
        entry = entry | {"terminatingPodsServe": True}
    if not services:
        return entry
    return entry | {"servicesWithoutPods": services[:_MAX_SERVICES]}


def _with_handover(entry: Entry, inputs: StatusInput) -> Entry:
    handover = inputs.handovers.get(entry["name"])
    return entry | {"handover": handover} if handover else entry


def _demotion(demotion: Mapping[str, Any]) -> Entry:
    reasons = []
    for reason in demotion["reasons"][:_MAX_REASONS]:
        entry: Entry = {"name": _truncate(reason["name"], 128)}
        if reason["amount"] is not None:
            entry["amount"] = int(reason["amount"])
        reasons.append(entry)
    return {
        "total": int(demotion["total"]),
        "excluded": bool(demotion["excluded"]),
        "reasons": reasons,
    }


def _health_check(check: Mapping[str, Any]) -> Entry:
    entry: Entry = {"name": _truncate(check["name"], _NAME_CHARS)}
    if check["passing"] is not None:
        entry["passing"] = bool(check["passing"])
    if check["passing"] is False:
        entry["message"] = _truncate(check["message"], _MESSAGE_CHARS)
        if "http_status" in check:
            entry["httpStatus"] = int(check["http_status"])
    return entry


def _host_port(entry: Mapping[str, Any]) -> Entry:
    return {
        "port": int(entry["port"]),
        "protocol": _truncate(entry["protocol"], 4),
        "legacy": bool(entry["legacy"]),
    }


def _interface(entry: Mapping[str, Any], in_use: Mapping[str, Any]) -> Entry:
    addresses = [_truncate(address, 49) for address in entry["addresses"][:_MAX_OWN_ADDRESSES]]
    interface: Entry = {
        "name": _truncate(entry["name"], 15),
        "state": _INTERFACE_STATES[entry["state"]],
        "addresses": addresses,
    }
    if users := in_use.get(entry["name"]):
        interface["vhidsInUse"] = [int(user["vhid"]) for user in users]
    return interface


def _truncate(value: object, limit: int) -> str:
    return str(value)[:limit]


def _as_dict(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def _by_name(value: object) -> dict[str, Mapping[str, Any]]:
    """Index a list of entries by name, and skip malformed ones."""
    return {
        entry["name"]: entry
        for entry in _as_list(value)
        if isinstance(entry, dict) and isinstance(entry.get("name"), str)
    }
