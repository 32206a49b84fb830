"""Converts the status of the sidecar to the status of its CarpNode. No IO.

``NODE_STATUS`` takes the fields that it knows by name from the sidecar's status, and applies their
limits. This module computes the others. Ages and packet counters are left out, so the status stays
the same until something really changes, and the agent can skip needless writes.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

from carp_agent.errors import BadResponse
from carp_common.documents.outdated import DEMOTION_NAME
from carp_common.runtime.logged_warnings import WarningStatus
from carp_common.status.fields import PARSE_ERRORS
from carp_common.status.node import NODE_STATUS
from carp_common.status.sidecar import (
    AddressStatus,
    CheckStatus,
    DemotionStatus,
    GroupStatus,
    InterfaceStatus,
    SidecarStatus,
    VhidInUse,
)

Entry = dict[str, Any]

_STATES = {"INIT": "Init", "BACKUP": "Backup", "MASTER": "Master", "HANDOVER": "Handover"}
_INTERFACE_STATES = {"up": "Up", "down": "Down", "missing": "Missing"}
_UNSPECIFIED_ADDRESSES = ("0.0.0.0", "::")
_SIDECAR_GONE = "sidecar-gone"
"""The reason code of each group while the sidecar is not running."""
_ESSENTIAL = ("vhid", "advskew", "demotion", "masters_seen", "split_brains")
"""The fields that the sidecar's status of a group must have. Every release reports them.

If a missing field were tolerated, a faulty member could look healthy.
"""
_MESSAGES_BYTES = 200_000
"""The budget for the messages of all groups together.

etcd rejects objects above 1.5 MB, and a single fault of the host can give every group a warning.
"""


@dataclass(frozen=True, slots=True)
class StatusInput:
    """The inputs for a CarpNode's status: the sidecar's status and the agent's own findings."""

    document: SidecarStatus | None
    """The status of the sidecar, or None if it is not running."""
    _: KW_ONLY
    time: str = field(compare=False)
    """The current time in RFC 3339 format. It is ignored when two inputs are compared."""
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
    unwritten: Collection[str] = ()
    """The groups whose new configuration could not be written to the sidecar's file."""
    terminating: Collection[str] = ()
    """The addresses that only terminating pods serve."""
    forwarding_faults: Mapping[str, str] = field(default_factory=dict)
    """Why this node cannot pass packets on to the pods, by group name."""
    parked: Collection[str] = ()
    """The groups whose addresses were parked according to the sidecar's last status.

    The sidecar may have exited before the agent could report that.
    """
    logged_warnings: Sequence[WarningStatus] = ()
    """The warnings that the agent itself has logged."""
    omit_master_of: Collection[str] = ()
    """The groups for which this node, as a backup, leaves the master out of its status.

    Other backups report the master, so a failover does not make this node write its status.
    """


def build_untrusted(given: StatusInput, previous: Mapping[str, Any]) -> Entry:
    """Build the whole status of a CarpNode from the sidecar's status and the agent's own findings.

    ``previous`` is the last status. It may be malformed, because anyone could have edited it.
    Raises BadResponse if the sidecar's status is malformed.
    """
    # A new agent repeats the previous public key until it has loaded the key pair. Otherwise the
    # operator would have no key to encrypt for.
    public_key = given.public_key or _as_dict(previous.get("agent")).get("publicKey")
    status = NODE_STATUS.write(
        {
            "agent": {"version": given.agent_version, "public_key": public_key},
            "observed_generation": given.generation or None,
            "problems": given.problems,
            "gateways": given.gateways,
            "outdated_view": given.outdated_view,
            "logged_warnings": _tagged_with_program("agent", given.logged_warnings),
        }
    )
    if given.document is None:
        return status | _last_known(previous, given)
    try:
        status |= NODE_STATUS.write(_from_sidecar(given.document, previous, given))
    except PARSE_ERRORS as error:
        raise unreadable_status(error) from error
    _limit_messages(status["groups"])
    return status


def reported_faults(status: Mapping[str, Any]) -> dict[str, str]:
    """Return the forwarding faults in a stored status, by group name."""
    return {
        name: str(entry["forwardingFault"])
        for name, entry in _by_name(status.get("groups")).items()
        if entry.get("forwardingFault")
    }


def reported_groups(status: Mapping[str, Any]) -> set[str]:
    """Return the names of the groups in a stored status."""
    return set(_by_name(status.get("groups")))


def unreadable_status(error: Exception) -> BadResponse:
    """Return the exception for a sidecar status with a missing field or a wrong type."""
    return BadResponse(f"the status of the sidecar cannot be read ({type(error).__name__})")


def _limit_messages(groups: Sequence[Entry]) -> None:
    """Drop the groups' messages beyond ``_MESSAGES_BYTES``, so that the status fits into etcd."""
    bytes_left = _MESSAGES_BYTES
    for group in groups:
        message_fields = [(group, "warnings")]
        message_fields += [
            (group[part], "reason") for part in ("fence", "clientList", "draining") if part in group
        ]
        if checks := group.get("healthChecks"):
            message_fields += [(check, "message") for check in checks]
        for entry, key in message_fields:
            if key in entry:
                bytes_left -= len(str(entry[key]).encode(errors="replace"))
                if bytes_left < 0:
                    del entry[key]


def _last_known(previous: Mapping[str, Any], inputs: StatusInput) -> Entry:
    """Return the status fields for a stopped sidecar, taken from the previous status.

    The operator needs the node's groups, interfaces and ports even while no sidecar runs.
    """
    groups = _by_name(previous.get("groups")).values()
    status: Entry = {
        "sidecar": {"running": False},
        "interfaces": _as_list(previous.get("interfaces")),
        "groups": [_without_sidecar(entry, inputs) for entry in groups],
    }
    if host_ports := _as_list(previous.get("hostPorts")):
        status["hostPorts"] = host_ports
    return status


def _without_sidecar(previous: Mapping[str, Any], inputs: StatusInput) -> Entry:
    """Return a group's item of ``status.groups`` while the sidecar is not running.

    The item has the state ``Init`` and holds no address. ``previous`` is the group's last item.
    """
    kept = ("name", "version", "vhid", "parked", "forwardingFault")
    entry: Entry = {key: previous[key] for key in kept if key in previous}
    if entry["name"] in inputs.parked:
        entry["parked"] = True
    is_unchanged = previous.get("state") == "Init"
    entry |= {
        "state": "Init",
        "since": previous.get("since", inputs.time) if is_unchanged else inputs.time,
    }
    entry["reason"] = previous.get("reason", _SIDECAR_GONE) if is_unchanged else _SIDECAR_GONE
    if handover := inputs.handovers.get(entry["name"]):
        entry["handover"] = handover
    return entry


def _from_sidecar(
    document: SidecarStatus, previous: Mapping[str, Any], inputs: StatusInput
) -> Entry:
    """Return the fields of a CarpNode's status that need a running sidecar, such as its groups."""
    # A restarted sidecar counts its transitions from 0, so an equal count would not prove that the
    # state is the same.
    same_run = _as_dict(previous.get("sidecar")).get("started") == document["started"]
    before = _by_name(previous.get("groups")) if same_run else {}
    vhids_in_use = document["vhids_in_use"]
    return {
        "sidecar": {
            "running": True,
            "version": document["version"],
            "started": document["started"],
        },
        "interfaces": [_interface(entry, vhids_in_use) for entry in document["interfaces"]],
        "host_ports": document["host_ports"],
        "logged_warnings": [
            *_tagged_with_program("agent", inputs.logged_warnings),
            *_tagged_with_program("sidecar", document["logged_warnings"]),
        ],
        # A generator keeps the values of only one group in memory.
        "groups": (
            _group(group, before.get(group["name"], {}), inputs) for group in document["groups"]
        ),
    }


def _group(group: GroupStatus, previous: Mapping[str, Any], inputs: StatusInput) -> Entry:
    """Return the values for one group in the CarpNode's status.

    They are the sidecar's status of the group, plus the fields that have another name or format in
    ``GROUP_REPORT``.
    """
    if None in map(group.get, _ESSENTIAL):
        raise ValueError(f"a group lacks one of {', '.join(_ESSENTIAL)}")
    if None in (group["demotion"]["total"], group["demotion"]["excluded"]):
        raise ValueError("the demotion of a group is incomplete")
    state = _STATES[group["state"]]
    # Only Strict mode uses the fitness in the election.
    is_unfit = group["fitness"] != "able" and group["mode"] == "Strict"
    values = {
        **group,
        "addresses": None,  # A master reports only those that it lacks.
        "state": state,
        "interface_state": _INTERFACE_STATES[group["interface_state"]],
        "fitness": group["fitness"].capitalize() if is_unfit else None,
        "interface_mac": not group["virtual_mac"],
        "authentication_failed": group["wrong_key"],
        "health_checks": [_health_check(check) for check in group["health_checks"]],
        "client_list": group.get("confirmed_client_list"),
        "forwarding_fault": inputs.forwarding_faults.get(group["name"]),
        "handover": inputs.handovers.get(group["name"]),
    }
    # Leave out the demotion for being out of date. If this report arrives, the outage of the API
    # server that caused the demotion is over. All backups stay demoted for a while after it, and
    # none should lose its share of the spread addresses for that.
    if group["name"] not in inputs.unwritten:
        values["demotion"] = _without_outdated_demotion(group["demotion"])
    # Without a transition, keep the reported time, because any difference costs a write.
    if previous.get("transitions") == group["transitions"] and previous.get("state") == state:
        values["since"] = previous.get("since", group["since"])
    # In a VLAN without host addresses, all members send from the unspecified address. A handover
    # must then identify its target by the sender ID in the member's packets.
    if group["source"] in _UNSPECIFIED_ADDRESSES and group["id"]:
        values["source"] = group["id"]
    if other := group["other_owner"]:
        values["address_conflict"] = {"mac": other["host"], "at": other["since"]}
    if draining := group.get("draining"):
        # The exact number would cost a write for each connection that ends.
        values["draining"] = draining | {"connections": _round_up(draining["connections"])}
    if state != "Master":  # The probes of a backup would only cost two more writes.
        unclaimed = group.get("unclaimed_addresses", ())
        values["unclaimed_addresses"] = [entry for entry in unclaimed if entry["mac"]]
    if state == "Master":
        values |= _master_only_fields(group["addresses"], inputs)
    elif state == "Backup" and group["name"] in inputs.omit_master_of:
        values |= {"master": None, "masters_seen": None}
    return values


def _round_up(count: int) -> int:
    """Round up to one significant digit."""
    unit: int = 10 ** (len(str(count)) - 1)
    return math.ceil(count / unit) * unit


def _without_outdated_demotion(demotion: DemotionStatus) -> DemotionStatus:
    """Return a group's demotion without the part that is due to the node being out of date."""
    reasons = [reason for reason in demotion["reasons"] if reason["name"] != DEMOTION_NAME]
    if reasons == demotion["reasons"]:
        return demotion
    total = sum(reason["amount"] or 0 for reason in reasons)
    return demotion | {"reasons": reasons, "total": min(total, demotion["total"])}


def _master_only_fields(addresses: Sequence[AddressStatus], inputs: StatusInput) -> Entry:
    """Return the fields that only a master reports: missing addresses, and Services without pods.

    Backups do not report the pods, so that one pod does not change the status of every member.
    """
    virtual_ips = {entry["address"] for entry in addresses}
    services = {service for service, address in inputs.without_pods if address in virtual_ips}
    return {
        "missing_addresses": [entry["address"] for entry in addresses if not entry["held"]],
        "services_without_pods": sorted(services),
        "terminating_pods_serve": not virtual_ips.isdisjoint(inputs.terminating),
    }


def _tagged_with_program(program: str, warnings: Sequence[WarningStatus]) -> list[Entry]:
    return [{**warning, "program": program} for warning in warnings]


def _health_check(check: CheckStatus) -> Mapping[str, object]:
    """Return the status of a health check, with its details only if the check fails."""
    if check["passing"] is False:
        return check
    return {"name": check["name"], "passing": check["passing"]}


def _interface(entry: InterfaceStatus, vhids_in_use: Mapping[str, list[VhidInUse]]) -> Entry:
    vhids = [user["vhid"] for user in vhids_in_use.get(entry["name"], ())]
    return {**entry, "state": _INTERFACE_STATES[entry["state"]], "vhids_in_use": vhids}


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
