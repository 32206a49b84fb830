"""Why clients get no answer at the addresses of a group, although the group itself may be Ready. No IO.

The reports of the members show it. In a rollout they show it for a moment too, because the report about the old pod can arrive before
the one about the new pod. So an outage has to last before the status of the group has it. Services, ``kubectl carp`` and the alert all
read that status, and therefore agree.
"""

__all__ = ["OutageDebouncer", "find_outages", "fitness_of", "unserved_condition"]

from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus

from carp_operator.api.conditions import Condition
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from carp_operator.api.node import GroupReport
from carp_operator.api.outages import MAX_OUTAGES, Outage, read_outages
from carp_operator.api.reasons import ConditionType, Reason
from carp_protocol.fitness import Fitness
from carp_protocol.timing import PARKED_S

_PATIENCE_S = 4.0
"""Checks, reports and writes add up to 2 s, and users should know within 10 s on a busy cluster too."""


class OutageDebouncer:
    """Holds back the outages of one group until they have lasted. Each Service has its own time."""

    def __init__(self) -> None:
        self._due: dict[tuple[str, float], float] = {}
        """When each outage has lasted, by its Service and the time that it needs."""

    def lasting(self, outages: Iterable[Outage], group: CarpGroup, now: float) -> list[Outage]:
        """Those to show. One that the status has already stays there, also if another operator has written it."""
        shown = {outage.service for outage in read_outages(group.status.raw)}
        before = self._due
        self._due = {}
        lasting = []
        for outage in outages:
            # Parked addresses answer without a master until they expire.
            patience_s = PARKED_S if outage.reason == Reason.NO_MASTER else _PATIENCE_S
            key = outage.service, patience_s
            due = now if outage.service in shown else before.get(key, now + patience_s)
            self._due[key] = due
            if due <= now:
                lasting.append(outage)
        return lasting[:MAX_OUTAGES]

    def again_in_s(self, now: float) -> float | None:
        """When to look again, even if no node reports anything."""
        return min((due - now for due in self._due.values() if due > now), default=None)


def fitness_of(group: CarpGroup, report: GroupReport) -> Fitness:
    """Compatible mode and versions before 0.3 report no fitness, but a node without a pod cannot serve there either."""
    lacks_pod = group.follows_pods and ENDPOINT_CHECK in report.failing_checks
    return Fitness.FAILING if lacks_pod and report.fitness is Fitness.ABLE else report.fitness


def find_outages(
    group: CarpGroup,
    ready: Condition,
    master: str,
    reports: Mapping[str, GroupReport],
    unready: Mapping[str, tuple[str, str]],
) -> list[Outage]:
    """First the one of the whole group, then those of single Services. ``unready``: why members could not take over."""
    outages = []
    if ready.status is False and ready.reason is not Reason.SEVERAL_MASTERS:
        # The Services of the group have to learn of this. And Ready has to learn when parked addresses have expired.
        has_services = group.made and group.status.addresses
        if has_services or any(report.parked for report in reports.values()):
            outages.append(
                Outage(
                    Reason.NO_MASTER, f"{ready.message}; run `kubectl carp describe {group.name}`"
                )
            )
    elif master and fitness_of(group, reports[master]).is_unable:
        outages.append(_of_master(group, master, reports, unready))
    if master:
        outages += map(_without_pods, reports[master].services_without_pods)
    return outages


def _of_master(
    group: CarpGroup,
    master: str,
    reports: Mapping[str, GroupReport],
    unready: Mapping[str, tuple[str, str]],
) -> Outage:
    report = reports[master]
    cannot_serve = (
        f"{master} has the addresses but cannot serve, and no other member has taken over"
    )
    if report.fitness is Fitness.UNREACHABLE:
        cause = "; ".join(report.warnings) or report.fitness.describe(master)
        return Outage(
            Reason.MASTER_CANNOT_SERVE, f"{cannot_serve}: {cause}; repair the network of that node"
        )
    if group.follows_pods and ENDPOINT_CHECK in report.failing_checks:
        # kube-proxy answers with 503 if the node has no ready pod. An earlier agent reports no status, and this is the usual cause.
        if report.http_statuses.get(ENDPOINT_CHECK) in (HTTPStatus.SERVICE_UNAVAILABLE, None):
            return Outage(Reason.NO_LOCAL_POD, _no_local_pod(group, master, reports, unready))
        cause = f"kube-proxy does not report whether it has a ready pod: {report.failing_checks[ENDPOINT_CHECK]}"
        return Outage(
            Reason.MASTER_CANNOT_SERVE, f"{cannot_serve}: {cause}; check that kube-proxy runs there"
        )
    if group.made and KUBE_PROXY_CHECK in report.failing_checks:
        cause = f"kube-proxy fails its health check: {report.failing_checks[KUBE_PROXY_CHECK]}"
        remedy = "start kube-proxy, or set the Helm value agent.kubeProxyPort to 0 if you have removed it"
        return Outage(Reason.MASTER_CANNOT_SERVE, f"{cannot_serve}: {cause}; {remedy}")
    failures = [
        f"health check {name} fails: {answer}" for name, answer in report.failing_checks.items()
    ]
    cause = "; ".join(failures) or "its health checks have not passed yet"
    return Outage(
        Reason.MASTER_CANNOT_SERVE, f"{cannot_serve}: {cause}; make the checks pass on one member"
    )


def _no_local_pod(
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
        obstacle = unready[other][1] if other in unready else "it has not taken over"
        remedy = f"repair that node, or start a pod on {master}"
        return f"the master {master} has no ready pod of the Service, {needs}. {other} has one, but {obstacle}; {remedy}"
    remedy = f"start a pod on a member such as {master}, or let group.nodeSelector of CarpPool {group.made.pool} select the node of a pod"
    return f"no member has a ready pod of the Service, {needs}; {remedy}"


def _without_pods(service: str) -> Outage:
    namespace, _, name = service.partition("/")
    remedy = f"start one, or compare selector and ports in `kubectl -n {namespace} describe service {name}` with its pods"
    return Outage(Reason.NO_READY_POD, f"Service {service} has no ready pod; {remedy}", service)


def unserved_condition(outages: Sequence[Outage]) -> Condition:
    """The condition of a group with at least one outage."""
    first, *others = outages
    also = (
        f" (also {', '.join(outage.service for outage in others)})"
        if others and first.service
        else ""
    )
    return Condition(ConditionType.UNSERVED, True, Reason(first.reason), first.message + also)
