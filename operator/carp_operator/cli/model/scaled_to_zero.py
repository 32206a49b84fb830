"""Tells a Service that is scaled to zero from one whose pods are missing by mistake. No IO.

Neither has endpoints, so only the workloads show the difference. A Service whose selector matches
no workload, or whose workloads the user may not read, is not scaled to zero. A virtual machine of
KubeVirt that is stopped counts as scaled to zero.
"""

from collections.abc import Collection, Iterable

from carp_common.objects import k8s
from carp_common.objects.group_report import MAX_OUTAGES
from carp_operator.api.reasons import Reason
from carp_operator.api.service import Service
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot

_MACHINE_NAME_LABELS = ("vm.kubevirt.io/name", "vmi.kubevirt.io/id")
"""The labels in which KubeVirt gives a pod the name of its virtual machine."""


def without_pods(groups: Iterable[GroupSnapshot], services: Collection[Service]) -> list[Service]:
    """Return the Services for which one of the groups reports that a pod is missing."""
    keys: set[str] = set()
    addresses: set[str] = set()
    for group in groups:
        for outage in group.status.unserved:
            keys.add(outage.service)
            if outage.reason == Reason.NO_LOCAL_POD:
                addresses.update(group.addresses)
    return [one for one in services if one.key in keys or addresses & set(map(str, one.addresses))]


def wants_no_pod(service: Service, workloads: Iterable[k8s.Workload]) -> bool:
    """Return whether the Service selects the pods of some workloads, and all have no replicas."""
    selected = [
        workload
        for workload in workloads
        if service.selector and service.selector.items() <= _pod_labels(workload)
    ]
    return bool(selected) and all(one.spec.replicas == 0 or _is_stopped(one) for one in selected)


def _pod_labels(workload: k8s.Workload) -> set[tuple[str, str]]:
    labels = set(workload.spec.template.metadata.labels.items())
    if workload.status.printable_status:
        labels.update((key, workload.metadata.name) for key in _MACHINE_NAME_LABELS)
    return labels


def _is_stopped(machine: k8s.Workload) -> bool:
    """Return whether a virtual machine is off, and is not meant to run all the time."""
    should_run = machine.spec.running or machine.spec.run_strategy == "Always"
    return machine.status.printable_status == "Stopped" and not should_run


def has_pod(pods: Iterable[k8s.Pod]) -> bool:
    """Return whether one of the pods should be ready: it has not ended, and is not deleted."""
    return any(
        not pod.metadata.deletion_timestamp and pod.status.phase not in {"Succeeded", "Failed"}
        for pod in pods
    )


def explaining_services(group: GroupSnapshot, snapshot: Snapshot) -> list[str]:
    """Return the Services that are scaled to zero, if they explain all outages of the group."""
    outages = group.status.unserved
    reasons = {outage.reason for outage in outages}
    # A full list may have left out other outages.
    if not reasons <= {Reason.NO_READY_POD, Reason.NO_LOCAL_POD} or len(outages) >= MAX_OUTAGES:
        return []
    keys = {outage.service for outage in outages if outage.service}
    if Reason.NO_LOCAL_POD in reasons:
        keys.update(*snapshot.services_of(group).values())
    return sorted(keys) if keys <= snapshot.scaled_to_zero else []
