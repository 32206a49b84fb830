"""Lists what is wrong with the Services and the CarpPools. No IO."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from carp_common.documents.egress import EgressReason
from carp_common.status.severity import Severity
from carp_operator.api.group import read_addresses
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import (
    ConditionType,
    Note,
    PoolReason,
    ServiceReason,
    SpreadReason,
)
from carp_operator.api.service import Service
from carp_operator.cli.health.findings import Finding, Kind, ObjectRef
from carp_operator.cli.model.outside_pools import outside_addresses
from carp_operator.cli.model.pending_services import NO_POOL, awaited_pools, is_unclaimed
from carp_operator.cli.model.snapshot import Snapshot
from carp_operator.cli.text import listed

_HARMLESS_POOL_REASONS = (PoolReason.REVERSED, PoolReason.NO_PREFERRED_NODE)
"""These are only notes, because the pool works."""
_HARMLESS_SPREAD_REASONS = (
    SpreadReason.PENDING,
    SpreadReason.ONE_NODE,
    SpreadReason.MASTER_SERVES,
    SpreadReason.OUTDATED,
)
"""These need no finding, because nothing is wrong, or because a node has the finding."""


def findings_by_service(
    services: Sequence[Service], *, has_pools: bool
) -> dict[str, tuple[Finding, ...]]:
    """Return the findings of the Services that have any, by namespace/name."""
    findings = {service.key: tuple(_service_findings(service)) for service in services}
    findings = {key: entries for key, entries in findings.items() if entries}
    if not has_pools:
        # This is only a note, because kubecarp may serve only CarpGroups, while another load
        # balancer serves the Services.
        for service in filter(is_unclaimed, services):
            findings[service.key] = (Finding(Severity.INFO, Note.NO_POOL, NO_POOL),)
    # One fault usually keeps all Services of a pool from being spread, so it is reported only for
    # the first Service. It is only a note, because the master still serves the address.
    services_by_fault: dict[str, list[str]] = {}
    for service in filter(is_not_spread, services):
        fault = service.spread_condition.message
        services_by_fault.setdefault(fault, []).append(service.key)
    for fault, (key, *others) in services_by_fault.items():
        also = f" (also {listed(others)})" if others else ""
        finding = Finding(
            Severity.INFO,
            Note.NOT_SPREAD,
            f"one node serves it alone: {fault}{also}",
            facts=(fault,),
        )
        findings[key] = (*findings.get(key, ()), finding)
    return findings


def link_to_pools(
    findings: Mapping[str, tuple[Finding, ...]], snapshot: Snapshot
) -> dict[str, tuple[Finding, ...]]:
    """Return the Services' findings, with ``objects`` set to the pools that each one waits for."""
    linked = dict(findings)
    for service in snapshot.services:
        if service.key in findings:
            names = awaited_pools(service, snapshot.pools, snapshot.namespaces)
            pools = tuple(ObjectRef(Kind.POOL, name) for name in names)
            linked[service.key] = tuple(
                replace(one, objects=pools) for one in findings[service.key]
            )
    return linked


def outside_findings(services: Iterable[Service], snapshot: Snapshot) -> dict[str, Finding]:
    """Return a note for each Service whose address is in no pool, and is still served by us."""
    # Our condition on a Service proves nothing, because it outlasts an uninstallation.
    served = {address for group in snapshot.groups if group.pool for address in group.addresses}
    findings = {}
    for service in services if snapshot.has_all_pools else ():
        addresses = [ip for ip in outside_addresses(service, snapshot.pools) if str(ip) in served]
        if not addresses:
            continue
        command = f"run `kubectl carp reassign {service.key}`"
        if not snapshot.pools:
            remedy = f"create one, and {command}"
        elif set(addresses) & set(read_addresses(service.requests)):
            remedy = "let the Service ask for another address, or add this one to a pool"
        else:
            remedy = f"for a new address, {command}"
        subject = " and ".join(map(str, addresses)) + (" are" if addresses[1:] else " is")
        message = f"{subject} in no CarpPool; {remedy}"
        findings[service.key] = Finding(
            Severity.INFO, Note.OUTSIDE_POOL, message, facts=(service.key,)
        )
    return findings


def is_not_spread(service: Service) -> bool:
    """Return whether a Service that asks for a spread address is not spread, due to a fault."""
    return (
        service.spread_condition.status == "False"
        and service.spread_condition.reason not in _HARMLESS_SPREAD_REASONS
    )


def _service_findings(service: Service) -> Iterable[Finding]:
    condition = service.condition
    is_assigned = condition.reason in ("", ServiceReason.ASSIGNED)
    if not is_assigned and condition.message:
        yield Finding.relayed(Severity.WARNING, condition.reason, condition.message)
    if service.addresses:
        yield from egress_findings(service)


def egress_findings(service: Service) -> Iterable[Finding]:
    """Yield a finding if the Service asks for egress, and its pods do not use its address."""
    condition = service.egress.condition
    if condition.status == "False":
        reason = condition.reason
        severity = Severity.INFO if reason == EgressReason.NO_PODS else Severity.WARNING
        waits_for_address = reason == EgressReason.PENDING and not service.addresses
        cause = service.condition if waits_for_address else condition
        yield Finding(severity, reason, f"egress: {cause.message}", facts=(cause.message,))


def findings_of_pool(pool: CarpPool) -> Iterable[Finding]:
    """Yield the findings from the conditions of a pool."""
    conditions = pool.status.conditions
    if not conditions:
        yield Finding(
            Severity.WARNING,
            Note.NOT_SEEN,
            "the operator has not looked at it yet; "
            "does it run, and with loadBalancer.enabled=true?",
            facts=(Kind.POOL,),
        )
    for condition in conditions:
        if condition.type == ConditionType.READY and condition.reason != PoolReason.SERVING:
            severity = (
                Severity.INFO if condition.reason in _HARMLESS_POOL_REASONS else Severity.WARNING
            )
            yield Finding.relayed(severity, condition.reason, condition.message)
