"""Builds the status of the CarpNode from the status of the sidecar. No IO.

It leaves out ages and counters of packets. So the status is the same until something changes, and only changes are written.
"""

__all__ = ["StatusInput", "build_untrusted", "unreadable_status"]

from collections.abc import Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

from carp_agent.errors import BadResponse

Entry = dict[str, Any]

_STATES = {"INIT": "Init", "BACKUP": "Backup", "MASTER": "Master", "HANDOVER": "Handover"}
_INTERFACE_STATES = {"up": "Up", "down": "Down", "missing": "Missing"}
_NO_ADDRESS = ("0.0.0.0", "::")
_GONE = "sidecar-gone"
"""The reason of groups while no sidecar runs."""

_MAX_GROUPS, _MAX_INTERFACES, _MAX_ADDRESSES, _MAX_OWN_ADDRESSES, _MAX_GATEWAYS = (
    1024,
    64,
    32,
    64,
    16,
)
_MAX_HOST_PORTS = 128
_MAX_PROBLEMS, _MAX_REASONS, _MAX_CHECKS, _MAX_WARNINGS, _MAX_SERVICES = 32, 32, 8, 16, 128
_SENTENCE, _WORD, _NAME, _SHORT = 1024, 64, 63, 32
"""Limits of the schema of CarpNode. The API server would refuse a whole report that exceeds one of them."""
_SENTENCES_BYTES = 200_000
"""For the sentences of all groups together. etcd refuses objects above 1.5 MB, and one fault of a host can give each group a warning."""


@dataclass(frozen=True, slots=True)
class StatusInput:
    """What a report is made from, beside the report before it."""

    document: Mapping[str, Any] | None
    """The status document of the sidecar; None: it does not run."""
    _: KW_ONLY
    time: str
    """Now, RFC 3339."""
    agent_version: str
    generation: int = 0
    """The generation that the sidecar runs; 0: it may be that of another CarpNode."""
    problems: Collection[str] = ()
    handovers: Mapping[str, Entry] = field(default_factory=dict)
    """By group: the last one that was asked for, and its result."""
    gateways: Sequence[str] = ()
    """Addresses of the routers behind this host's default routes."""
    public_key: str = ""
    """With it, the operator encrypts the keys for this node. Empty: it was not read yet."""
    without_pods: Sequence[tuple[str, str]] = ()
    """Each Service without a ready pod, with its address."""
    outdated_view: str = ""


def build_untrusted(given: StatusInput, previous: Mapping[str, Any]) -> Entry:
    """The whole status. ``previous`` is the one before, which anyone may have changed. Raises BadAnswer."""
    known = _by_name(previous.get("groups"))
    sidecar: Entry = {"running": False}
    try:
        document = given.document
        if document is None:
            # Without a sidecar, the operator still has to know which groups and interfaces this node had.
            groups = [_without_sidecar(entry, given) for entry in known.values()]
            interfaces = _list(previous.get("interfaces"))
            host_ports = _list(previous.get("hostPorts"))
        else:
            same_run = _dict(previous.get("sidecar")).get("started") == document["started"]
            if not same_run:
                known = {}  # A new sidecar counts its transitions from 0, so an equal count does not mean the same state.
            groups = [
                _group(group, known.get(group["name"], {}), given)
                for group in document["groups"][:_MAX_GROUPS]
            ]
            _limit_sentences(groups)
            in_use = document.get("vhids_in_use", {})
            interfaces = [
                _interface(entry, in_use)
                for entry in document.get("interfaces", ())[:_MAX_INTERFACES]
            ]
            host_ports = [
                _host_port(entry) for entry in document.get("host_ports", ())[:_MAX_HOST_PORTS]
            ]
            sidecar = {
                "running": True,
                "version": _text(document["version"], _SHORT),
                "started": document["started"],
            }
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise unreadable_status(error) from error
    # A new agent repeats the key of its predecessor until it has read it, or the operator would have none to encrypt with.
    public_key = given.public_key or str(_dict(previous.get("agent")).get("publicKey", ""))[:_WORD]
    agent = {"version": given.agent_version}
    if public_key:
        agent["publicKey"] = public_key
    status: Entry = {"agent": agent, "sidecar": sidecar, "interfaces": interfaces, "groups": groups}
    if host_ports:
        status["hostPorts"] = host_ports
    if given.gateways:
        status["gateways"] = [_text(gateway, _WORD) for gateway in given.gateways[:_MAX_GATEWAYS]]
    if given.outdated_view:
        status["outdatedView"] = _text(given.outdated_view, _SENTENCE)
    if given.generation:
        status["observedGeneration"] = given.generation
    if given.problems:
        status["problems"] = [
            _text(problem, _SENTENCE) for problem in list(given.problems)[:_MAX_PROBLEMS]
        ]
    return status


def unreadable_status(error: Exception) -> BadResponse:
    """What to raise if the status lacks a field, or has one of another kind."""
    return BadResponse(f"the status of the sidecar cannot be read ({type(error).__name__})")


def _limit_sentences(groups: Sequence[Entry]) -> None:
    """Leave out the sentences that do not fit, so that the states still arrive."""
    room = _SENTENCES_BYTES
    for group in groups:
        places = [
            (group, "warnings"),
            (group.get("fence", {}), "reason"),
            *((check, "message") for check in group.get("healthChecks", ())),
        ]
        for entry, key in places:
            room -= len(str(entry.get(key, "")).encode(errors="replace"))
            if room < 0:
                entry.pop(key, None)


def _without_sidecar(before: Mapping[str, Any], given: StatusInput) -> Entry:
    """A group while no sidecar runs."""
    entry: Entry = {
        key: before[key] for key in ("name", "version", "vhid", "parked") if key in before
    }
    stays = before.get("state") == "Init"
    entry |= {"state": "Init", "since": before.get("since", given.time) if stays else given.time}
    entry["reason"] = before.get("reason", _GONE) if stays else _GONE
    entry["addresses"] = [
        found | {"held": False}
        for found in _list(before.get("addresses"))
        if isinstance(found, dict)
    ]
    return _with_handover(entry, given)


def _group(group: Mapping[str, Any], before: Mapping[str, Any], given: StatusInput) -> Entry:
    """The entry of one group. A field that has nothing to report is left out, because a node may have a thousand groups."""
    name = _text(group["name"], _NAME)
    state = _STATES[group["state"]]
    transitions = int(group["transitions"])
    # Without a transition we keep the time that we have reported, because every difference costs a write to the API server.
    stays = (
        before.get("state") == state
        and before.get("transitions") == transitions
        and "since" in before
    )
    # The numbers in this function are limits of the schema of CarpNode too, like the constants above.
    entry: Entry = {
        "name": name,
        "vhid": group["vhid"],
        "state": state,
        "since": before["since"] if stays else group["since"],
        "reason": _text(group["reason"], _WORD),
        "interfaceState": _INTERFACE_STATES[group["interface_state"]],
        "advskew": group["advskew"],
        "demotion": _demotion(group["demotion"]),
        "addresses": [
            {"address": _text(found["address"], 49), "held": bool(found["held"])}
            for found in group["addresses"][:_MAX_ADDRESSES]
        ],
        "mastersSeen": min(int(group["masters_seen"]), 255),
        "transitions": transitions,
        "splitBrains": int(group["split_brains"]),
    }
    missing = [_text(one["address"], _WORD) for one in group["addresses"] if not one["held"]]
    if missing and state == "Master":  # A backup is not meant to have them.
        entry["missingAddresses"] = missing[:_MAX_ADDRESSES]
    if (
        group.get("fitness", "able") != "able" and group["mode"] == "Strict"
    ):  # It counts only there, and no earlier release has it.
        entry["fitness"] = _text(group["fitness"], 16).capitalize()
    if group.get("parked"):  # not in an earlier release
        entry["parked"] = True
    if not group.get("virtual_mac", True):
        entry["interfaceMac"] = True
    if version := group.get("version"):
        entry["version"] = _text(version, _NAME)
    if group["interface"]:
        entry["interface"] = _text(group["interface"], 15)
    if source := group.get("source"):  # not in an earlier release
        if (
            source in _NO_ADDRESS
        ):  # all members in a VLAN without addresses have this source, so a handover needs the id
            source = group.get("id") or source
        entry["source"] = _text(source, _WORD)
    if master := group["master"]:
        entry["master"] = {"source": _text(master["source"], _WORD), "local": bool(master["local"])}
    if group.get("wrong_key"):  # not in an earlier release
        entry["authenticationFailed"] = True
    if owner := group.get("other_owner"):
        entry["addressConflict"] = {
            "mac": _text(owner["host"], _SHORT),
            "at": _text(owner["since"], _SHORT),
        }
    if checks := group["health_checks"]:
        entry["healthChecks"] = [_check(check) for check in checks[:_MAX_CHECKS]]
    if fence := group.get("fence"):  # not in an earlier release
        entry["fence"] = {"active": _text(fence["active"], 8)}
        if fence["reason"]:
            entry["fence"]["reason"] = _text(fence["reason"], _SENTENCE)
    if warnings := group["warnings"]:
        entry["warnings"] = [_text(warning, _SENTENCE) for warning in warnings[:_MAX_WARNINGS]]
    return _with_handover(_with_services(entry, given), given)


def _with_services(entry: Entry, given: StatusInput) -> Entry:
    """Only the master names the Services without pods, so that one pod does not change the reports of all members."""
    own = {found["address"].partition("/")[0] for found in entry["addresses"]}
    services = sorted({service for service, address in given.without_pods if address in own})
    return (
        entry | {"servicesWithoutPods": services[:_MAX_SERVICES]}
        if services and entry["state"] == "Master"
        else entry
    )


def _with_handover(entry: Entry, given: StatusInput) -> Entry:
    handover = given.handovers.get(entry["name"])
    return entry | {"handover": handover} if handover else entry


def _demotion(demotion: Mapping[str, Any]) -> Entry:
    reasons = []
    for reason in demotion["reasons"][:_MAX_REASONS]:
        shown: Entry = {"name": _text(reason["name"], 128)}
        if reason["amount"] is not None:
            shown["amount"] = int(reason["amount"])
        reasons.append(shown)
    return {
        "total": int(demotion["total"]),
        "excluded": bool(demotion["excluded"]),
        "reasons": reasons,
    }


def _check(check: Mapping[str, Any]) -> Entry:
    shown: Entry = {"name": _text(check["name"], _NAME)}
    if check["passing"] is not None:
        shown["passing"] = bool(check["passing"])
    if check["passing"] is False:
        shown["message"] = _text(check["message"], _SENTENCE)
        if "http_status" in check:  # not in an earlier release
            shown["httpStatus"] = int(check["http_status"])
    return shown


def _host_port(entry: Mapping[str, Any]) -> Entry:
    return {
        "port": int(entry["port"]),
        "protocol": _text(entry["protocol"], 4),
        "legacy": bool(entry["legacy"]),
    }


def _interface(entry: Mapping[str, Any], in_use: Mapping[str, Any]) -> Entry:
    addresses = [_text(address, 49) for address in entry["addresses"][:_MAX_OWN_ADDRESSES]]
    interface: Entry = {
        "name": _text(entry["name"], 15),
        "state": _INTERFACE_STATES[entry["state"]],
        "addresses": addresses,
    }
    if users := in_use.get(entry["name"]):
        interface["vhidsInUse"] = [int(user["vhid"]) for user in users]
    return interface


def _text(value: object, limit: int) -> str:
    return str(value)[:limit]


def _dict(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _list(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def _by_name(value: object) -> dict[str, Mapping[str, Any]]:
    """The entries of a list by their names."""
    return {
        entry["name"]: entry
        for entry in _list(value)
        if isinstance(entry, dict) and isinstance(entry.get("name"), str)
    }
