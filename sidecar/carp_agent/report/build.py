"""Converts the status of the sidecar to the status of its CarpNode. No IO.

Ages and packet counters are left out, so the status stays the same until something really changes,
and the agent can skip needless writes.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from http import HTTPStatus

from msgspec import structs

from carp_agent.errors import BadResponse
from carp_common.documents.json_types import Json
from carp_common.documents.outdated import DEMOTION_NAME, ENDPOINT_CHECK
from carp_common.documents.schema import PARSE_ERRORS, read, within_limits, write
from carp_common.objects.group_report import (
    AddressConflict,
    CheckResult,
    ClientListReport,
    Demotion,
    DrainingReport,
    FenceReport,
    GroupReport,
    HandoverResult,
    SeenMaster,
    UnclaimedAddress,
)
from carp_common.objects.node import (
    AgentReport,
    HostPort,
    InterfaceReport,
    LoggedWarning,
    NodeStatus,
    SidecarReport,
)
from carp_common.runtime.logged_warnings import WarningStatus
from carp_common.status.sidecar import (
    AddressStatus,
    CheckStatus,
    DrainingStatus,
    GroupStatus,
    InterfaceStatus,
    SidecarStatus,
    VhidInUse,
)

_STATES = {"INIT": "Init", "BACKUP": "Backup", "MASTER": "Master", "HANDOVER": "Handover"}
_INTERFACE_STATES = {"up": "Up", "down": "Down", "missing": "Missing"}
_NO_POD = CheckResult(ENDPOINT_CHECK, False, "no ready pod", HTTPStatus.SERVICE_UNAVAILABLE.value)
"""The result that kube-proxy's answer gives on a node without a pod."""
_EMPTY = GroupReport("")
"""Its nested documents stand for missing ones."""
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
    handovers: Mapping[str, HandoverResult] = field(default_factory=dict)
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
    without_local_pod: Collection[str] = ()
    """The addresses for which the agent, in place of kube-proxy, knows that no pod is here."""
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


def build_untrusted(given: StatusInput, previous: NodeStatus) -> NodeStatus:
    """Build the whole status of a CarpNode from the sidecar's status and the agent's own findings.

    ``previous`` is the last status. The result is within its limits, and so equals what the API
    server will store. Raises BadResponse if the sidecar's status is malformed.
    """
    status = NodeStatus(
        # A new agent repeats the previous public key until it has loaded the key pair. Otherwise
        # the operator would have no key to encrypt for.
        agent=AgentReport(given.agent_version, given.public_key or previous.agent.public_key),
        observed_generation=given.generation,
        problems=tuple(given.problems),
        gateways=tuple(given.gateways),
        outdated_view=given.outdated_view,
        logged_warnings=_logged_by("agent", given.logged_warnings),
    )
    if given.document is None:
        return within_limits(_with_last_known(status, previous, given))
    try:
        written = write(_with_sidecar(status, given.document, previous, given))
        _limit_messages(written["groups"])
        return read(NodeStatus, written)
    except PARSE_ERRORS as error:
        raise unreadable_status(error) from error


def unreadable_status(error: Exception) -> BadResponse:
    """Return the exception for a sidecar status with a missing field or a wrong type."""
    return BadResponse(f"the status of the sidecar cannot be read ({type(error).__name__})")


def _limit_messages(groups: Sequence[Json]) -> None:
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


def _with_last_known(status: NodeStatus, previous: NodeStatus, inputs: StatusInput) -> NodeStatus:
    """Add the fields for a stopped sidecar, taken from the previous status.

    The operator needs the node's groups, interfaces and ports even while no sidecar runs.
    """
    return structs.replace(
        status,
        sidecar=SidecarReport(running=False),
        interfaces=previous.interfaces,
        host_ports=previous.host_ports,
        groups=tuple(_without_sidecar(report, inputs) for report in previous.groups),
    )


def _without_sidecar(previous: GroupReport, inputs: StatusInput) -> GroupReport:
    """Return a group's report while the sidecar is not running.

    The report has the state ``Init`` and holds no address. ``previous`` is the group's last one.
    """
    is_unchanged = previous.state == "Init"
    return GroupReport(
        name=previous.name,
        version=previous.version,
        vhid=previous.vhid,
        state="Init",
        since=previous.since if is_unchanged and previous.since else inputs.time,
        reason=previous.reason if is_unchanged else _SIDECAR_GONE,
        parked=previous.parked or previous.name in inputs.parked,
        forwarding_fault=previous.forwarding_fault,
        handover=inputs.handovers.get(previous.name, _EMPTY.handover),
    )


def _with_sidecar(
    status: NodeStatus, document: SidecarStatus, previous: NodeStatus, inputs: StatusInput
) -> NodeStatus:
    """Add the fields that need a running sidecar, such as its groups."""
    # A restarted sidecar counts its transitions from 0, so an equal count would not prove that the
    # state is the same.
    same_run = previous.sidecar.started == document["started"]
    before = {report.name: report for report in previous.groups} if same_run else {}
    vhids_in_use = document["vhids_in_use"]
    return structs.replace(
        status,
        sidecar=SidecarReport(True, document["version"], document["started"]),
        interfaces=tuple(_interface(entry, vhids_in_use) for entry in document["interfaces"]),
        host_ports=tuple(read(HostPort, entry) for entry in document["host_ports"]),
        logged_warnings=status.logged_warnings + _logged_by("sidecar", document["logged_warnings"]),
        groups=tuple(_group(one, before.get(one["name"]), inputs) for one in document["groups"]),
    )


def _group(group: GroupStatus, previous: GroupReport | None, inputs: StatusInput) -> GroupReport:
    """Convert the sidecar's status of one group to its report."""
    if None in map(group.get, _ESSENTIAL):
        raise ValueError(f"a group lacks one of {', '.join(_ESSENTIAL)}")
    if None in (group["demotion"]["total"], group["demotion"]["excluded"]):
        raise ValueError("the demotion of a group is incomplete")
    name = group["name"]
    state = _STATES[group["state"]]
    # Without a transition, keep the reported time, because any difference costs a write.
    since = group["since"]
    if previous and (previous.transitions, previous.state) == (group["transitions"], state):
        since = previous.since or since
    # In a VLAN without host addresses, all members send from the unspecified address. A handover
    # must then identify its target by the sender ID in the member's packets.
    source = group["source"]
    if source in _UNSPECIFIED_ADDRESSES and group["id"]:
        source = group["id"]
    # Only Strict mode uses the fitness in the election.
    is_unfit = group["fitness"] != "able" and group["mode"] == "Strict"
    # Leave out the demotion for being out of date. If this report arrives, the outage of the API
    # server that caused the demotion is over. All backups stay demoted for a while after it, and
    # none should lose its share of the spread addresses for that.
    demotion = read(Demotion, group["demotion"])
    if name not in inputs.unwritten:
        demotion = _without_outdated_demotion(demotion)
    # The probes of a backup would cost two more writes. And before a member joins the election, it
    # cannot distinguish its master from another machine.
    unclaimed = [
        UnclaimedAddress(entry["address"], entry["mac"] or "")
        for entry in group.get("unclaimed_addresses", ())
        if state == "Master" or (entry["mac"] and state != "Init")
    ]
    # A group that the sidecar has yet to set up lists no probes either, but it has no source.
    waits_to_start = state == "Init" and group["interface_state"] == "up" and bool(source)
    omits_master = state == "Backup" and name in inputs.omit_master_of
    master = None if omits_master else group["master"]
    other = group["other_owner"]
    clients = group.get("confirmed_client_list")
    report = GroupReport(
        name=name,
        version=group["version"],
        vhid=group["vhid"],
        state=state,
        since=since,
        reason=group["reason"],
        interface=group["interface"] or "",
        interface_state=_INTERFACE_STATES[group["interface_state"]],
        source=source or "",
        advskew=group["advskew"],
        demotion=demotion,
        fitness_name=group["fitness"].capitalize() if is_unfit else "",
        parked=group["parked"],
        interface_mac=not group["virtual_mac"],
        unclaimed_addresses=tuple(unclaimed),
        probed=waits_to_start and not group.get("unclaimed_addresses"),
        master=read(SeenMaster, master) if master else _EMPTY.master,
        masters_seen=None if omits_master else group["masters_seen"],
        transitions=group["transitions"],
        split_brains=group["split_brains"],
        authentication_failed=bool(group["wrong_key"]),
        address_conflict=(
            AddressConflict(other["host"], other["since"]) if other else _EMPTY.address_conflict
        ),
        health_checks=tuple(map(_health_check, group["health_checks"])),
        fence=read(FenceReport, group["fence"]),
        client_list=read(ClientListReport, clients) if clients else _EMPTY.client_list,
        draining=_draining(group["draining"]) if "draining" in group else _EMPTY.draining,
        forwarding_fault=inputs.forwarding_faults.get(name, ""),
        warnings=tuple(group["warnings"]),
        warning_codes=tuple(group["warning_codes"]),
        handover=inputs.handovers.get(name, _EMPTY.handover),
    )
    return _with_master_fields(report, group["addresses"], inputs) if state == "Master" else report


def _draining(status: DrainingStatus) -> DrainingReport:
    # The exact number would cost a write for each connection that ends.
    return read(DrainingReport, status | {"connections": _round_up(status["connections"])})


def _round_up(count: int) -> int:
    """Round up to one significant digit."""
    unit: int = 10 ** (len(str(count)) - 1)
    return math.ceil(count / unit) * unit


def _without_outdated_demotion(demotion: Demotion) -> Demotion:
    """Return a group's demotion without the part that is due to the node being out of date."""
    reasons = tuple(reason for reason in demotion.reasons if reason.name != DEMOTION_NAME)
    if reasons == demotion.reasons:
        return demotion
    total = sum(reason.amount or 0 for reason in reasons)
    return Demotion(min(total, demotion.total), demotion.excluded, reasons)


def _with_master_fields(
    report: GroupReport, addresses: Sequence[AddressStatus], inputs: StatusInput
) -> GroupReport:
    """Add the fields that only a master reports: missing addresses, and Services without pods.

    Backups do not report the pods, so that one pod does not change the status of every member.
    """
    virtual_ips = {entry["address"] for entry in addresses}
    services = {service for service, address in inputs.without_pods if address in virtual_ips}
    checks = report.health_checks
    if not virtual_ips.isdisjoint(inputs.without_local_pod):
        checks = tuple(_NO_POD if one.name == ENDPOINT_CHECK else one for one in checks)
    return structs.replace(
        report,
        health_checks=checks,
        missing_addresses=tuple(entry["address"] for entry in addresses if not entry["held"]),
        services_without_pods=tuple(sorted(services)),
        terminating_pods_serve=not virtual_ips.isdisjoint(inputs.terminating),
    )


def _logged_by(program: str, warnings: Sequence[WarningStatus]) -> tuple[LoggedWarning, ...]:
    return tuple(read(LoggedWarning, {**warning, "program": program}) for warning in warnings)


def _health_check(check: CheckStatus) -> CheckResult:
    """Return the result of a health check, with its details only if the check fails."""
    if check["passing"] is False:
        details = check.get("message"), check.get("http_status"), check.get("standby") is True
        return CheckResult(check["name"], False, *details)
    return CheckResult(check["name"], check["passing"])


def _interface(
    entry: InterfaceStatus, vhids_in_use: Mapping[str, list[VhidInUse]]
) -> InterfaceReport:
    name = entry["name"]
    vhids = tuple(user["vhid"] for user in vhids_in_use.get(name, ()))
    return InterfaceReport(
        name=name,
        state=_INTERFACE_STATES[entry["state"]],
        addresses=tuple(entry["addresses"]),
        vhids_in_use=vhids,
        deprecated_prefixes=tuple(entry.get("deprecated_prefixes", ())),
    )
