"""Finds outages: reasons why clients get no answer, even if the group itself is Ready.

Outages are derived from the reports of the members. During a rolling update, the reports can
briefly suggest an outage, because the report that the old pod is gone can arrive before the report
that the new pod is ready. So an outage has to last for a few seconds before it is written to the
status of the group. The conditions of Services, ``kubectl carp`` and the Prometheus alert all read
that status, so they always agree.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus

from carp_common.documents.group_entry import GroupEntry
from carp_common.objects.group import Outage
from carp_common.objects.group_report import MAX_OUTAGES, GroupReport
from carp_operator.api.conditions import Condition
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from carp_operator.api.reasons import ConditionType, Reason
from carp_operator.groups.status.member_messages import describe_failure
from carp_protocol.election.timing import PARKED_S
from carp_protocol.fitness import Fitness

START_THE_PROXY = "start it, or set the Helm value agent.kubeProxyPort to 0 if you have removed it"
REPAIR_THE_CHECKS = "make the checks pass on one member"
_DEBOUNCE_S = 4.0
"""How long an outage has to last before it is reported. Health checks, reports and writes take up
to 2 s together, and users should learn of an outage within 10 s even on a busy cluster."""


@dataclass(slots=True)
class _Timers:
    """The timers of one uninterrupted outage, whose reason and message may change."""

    due: float
    """When the outage is to be reported."""
    confirmed: Outage
    """The last description that has lasted, or else the first one."""
    latest: Outage
    latest_due: float
    """When ``latest`` will have lasted long enough to replace ``confirmed``."""


class OutageDebouncer:
    """Reports the outages of one group only after a delay. Each Service has its own timers.

    A new reason or message has to last too. As an outage ends, the reports pass through states that
    look like other faults, such as a node that has a ready pod but has not taken over.
    """

    def __init__(self) -> None:
        self._timers: dict[tuple[str, float], _Timers] = {}
        """The timers of each outage, by its Service and its delay."""

    def lasting(self, outages: Iterable[Outage], group: CarpGroup, now: float) -> list[Outage]:
        """Return those of the current ``outages`` that have lasted long enough to report.

        An outage that is already in the status stays there, even if another operator wrote it.
        """
        shown = {outage.service: outage for outage in group.status.unserved}
        before = self._timers
        self._timers = {}
        lasting = []
        for outage in outages:
            # While the CARP daemon is replaced, its addresses are parked: the kernel serves them
            # without a master until they expire.
            delay_s = PARKED_S if outage.reason == Reason.NO_MASTER else _DEBOUNCE_S
            key = outage.service, delay_s
            timers = before.get(key) or _Timers(now + delay_s, outage, outage, now)
            self._timers[key] = timers
            if outage != timers.latest:
                timers.latest = outage
                timers.latest_due = now + _DEBOUNCE_S
            if timers.latest_due <= now:
                timers.confirmed = outage
            if timers.due <= now:
                lasting.append(timers.confirmed)
            elif outage.service in shown:
                lasting.append(shown[outage.service])
        return lasting[:MAX_OUTAGES]

    def again_in_s(self, now: float) -> float | None:
        """Return the delay until the next timer expires, or None if none is running."""
        times = (due for timers in self._timers.values() for due in (timers.due, timers.latest_due))
        return min((due - now for due in times if due > now), default=None)


def fitness_of(group: CarpGroup, report: GroupReport) -> Fitness:
    """Return a member's fitness: whether it can serve clients, according to its report.

    Members that use the authentication mode ``Compatible`` report no fitness. But a node without a
    pod of the Service cannot serve in that mode either.
    """
    lacks_pod = group.follows_pods and ENDPOINT_CHECK in report.failing_checks
    return Fitness.FAILING if lacks_pod and report.fitness is Fitness.ABLE else report.fitness


def find_outages(
    group: CarpGroup,
    ready: Condition,
    master: str,
    reports: Mapping[str, GroupReport],
    unready: Mapping[str, tuple[str, str]],
    entry: GroupEntry | None = None,
) -> list[Outage]:
    """Return the current outages: first that of the whole group, then those of single Services.

    ``ready`` is the group's Ready condition. ``unready`` holds a reason code and a message for each
    member that could not take over. ``entry`` is the configuration that the members run.
    """
    outages = []
    if ready.status is False and ready.reason is not Reason.SEVERAL_MASTERS:
        # This outage is needed in two cases: to tell the group's Services, and to turn Ready false
        # when parked addresses have expired.
        has_services = group.made and group.accepted_addresses and not group.only_probes
        if has_services or any(report.parked for report in reports.values()):
            outages.append(
                Outage(
                    reason=Reason.NO_MASTER,
                    message=f"{ready.message}; run `kubectl carp describe {group.name}`",
                )
            )
    elif master and not _serves(group, reports[master]):
        outages.append(_master_outage(group, master, reports, unready, entry or GroupEntry()))
    if master:
        outages += map(_no_ready_pod_outage, reports[master].services_without_pods)
    return outages


def _serves(group: CarpGroup, report: GroupReport) -> bool:
    """Return whether the clients of this master get an answer."""
    if report.forwarding_fault or report.fitness.is_about_host:
        return False
    # kube-proxy's health check counts only ready pods, but its rules fall back on terminating ones.
    if report.terminating_pods_serve and report.failing_checks.keys() == {ENDPOINT_CHECK}:
        return True
    return not fitness_of(group, report).is_unable


def _master_outage(
    group: CarpGroup,
    master: str,
    reports: Mapping[str, GroupReport],
    unready: Mapping[str, tuple[str, str]],
    entry: GroupEntry,
) -> Outage:
    """Explain why the master has the addresses but cannot serve them."""
    report = reports[master]
    effect = cannot_serve(master)
    if report.fitness is Fitness.UNREACHABLE:
        cause = "; ".join(report.warnings) or report.fitness.describe(master)
        return Outage(
            reason=Reason.MASTER_CANNOT_SERVE,
            message=f"{effect}: {cause}; repair the network of that node",
        )
    if report.forwarding_fault:
        return Outage(
            reason=Reason.MASTER_CANNOT_SERVE, message=f"{effect}: {report.forwarding_fault}"
        )
    if group.follows_pods and ENDPOINT_CHECK in report.failing_checks:
        # kube-proxy answers with 503 if the node has no ready pod.
        http_statuses = {check.name: check.http_status for check in report.health_checks}
        if http_statuses.get(ENDPOINT_CHECK) == HTTPStatus.SERVICE_UNAVAILABLE:
            return Outage(
                reason=Reason.NO_LOCAL_POD,
                message=_no_local_pod_message(group, master, reports, unready),
            )
        cause = (
            "the Service proxy does not report whether it has a ready pod: "
            f"{report.failing_checks[ENDPOINT_CHECK]}"
        )
        remedy = (
            "check that it runs there, and that its nodePortAddresses include the node, or set "
            "detour.enabled=true if the Service has a proxy of its own"
        )
        return Outage(reason=Reason.MASTER_CANNOT_SERVE, message=f"{effect}: {cause}; {remedy}")
    if group.made and KUBE_PROXY_CHECK in report.failing_checks:
        answer = report.failing_checks[KUBE_PROXY_CHECK]
        cause = f"the Service proxy fails its health check: {answer}"
        return Outage(
            reason=Reason.MASTER_CANNOT_SERVE, message=f"{effect}: {cause}; {START_THE_PROXY}"
        )
    failures = [
        f"health check {name} fails: {describe_failure(name, answer, entry)}"
        for name, answer in report.failing_checks.items()
    ]
    cause = "; ".join(failures) or "its health checks have not passed yet"
    pool = group.made.pool if group.made else ""
    remedy = wrong_check_remedy(group.name, pool, reports.values()) or REPAIR_THE_CHECKS
    return Outage(reason=Reason.MASTER_CANNOT_SERVE, message=f"{effect}: {cause}; {remedy}")


def wrong_check_remedy(group: str, pool: str, reports: Collection[GroupReport]) -> str:
    """Return where to correct a user's health check that fails on all members, or else "".

    ``pool`` names the group's CarpPool, if it has one. ``reports`` are those of the members.
    """
    if len(reports) < 2:
        return ""
    shared = set.intersection(*(set(report.failing_checks) for report in reports))
    if pool:
        shared -= {ENDPOINT_CHECK, KUBE_PROXY_CHECK}
    if not shared:
        return ""
    place = (
        f"`group.healthChecks` in CarpPool {pool}"
        if pool
        else f"`healthChecks` in CarpGroup {group}"
    )
    return f"the check itself may be wrong, so compare {place} with the server"


def cannot_serve(master: str) -> str:
    """Return how the message of the outage ``MasterCannotServe`` begins."""
    return f"{master} has the addresses but cannot serve, and no other member has taken over"


def _no_local_pod_message(
    group: CarpGroup,
    master: str,
    reports: Mapping[str, GroupReport],
    unready: Mapping[str, tuple[str, str]],
) -> str:
    assert group.made is not None
    needs = "which externalTrafficPolicy: Local needs"
    with_pod = [name for name, report in sorted(reports.items()) if report.passes(ENDPOINT_CHECK)]
    if with_pod:
        other = with_pod[0]
        cause = unready[other][1] if other in unready else "it has not taken over"
        remedy = f"repair that node, or start a pod on {master}"
        return (
            f"the master {master} has no ready pod of the Service, {needs}. {other} has one, but "
            f"{cause}; {remedy}"
        )
    remedy = (
        f"start a pod on a member such as {master}, or let group.nodeSelector of CarpPool "
        f"{group.made.pool} select the node of a pod"
    )
    return f"no member has a ready pod of the Service, {needs}; {remedy}"


def _no_ready_pod_outage(service: str) -> Outage:
    namespace, _, name = service.partition("/")
    remedy = (
        f"start one, or compare selector and ports in `kubectl -n {namespace} describe service "
        f"{name}` with its pods"
    )
    return Outage(
        reason=Reason.NO_READY_POD,
        message=f"Service {service} has no ready pod; {remedy}",
        service=service,
    )


def unserved_condition(outages: Sequence[Outage]) -> Condition:
    """Build the Unserved condition of a group that has at least one outage."""
    first, *others = outages
    message = first.message
    if others and first.service:
        message += f" (also {', '.join(outage.service for outage in others)})"
    return Condition(ConditionType.UNSERVED, True, Reason(first.reason), message)
