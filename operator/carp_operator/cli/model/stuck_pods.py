"""Explains why pods of kubecarp do not start, from what Kubernetes reports about them. No IO.

This is the first thing that goes wrong in a new installation, and kubecarp's own programs cannot
report it, because they do not run.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from carp_common.objects import k8s
from carp_operator.cli.text import listed

PART_OF_KUBECARP = "app.kubernetes.io/part-of=kubecarp"
AGENT_COMPONENTS = ("agent", "node")
"""The labels of the DaemonSet. An installation of the first release keeps the second one."""
_COMPONENT = "app.kubernetes.io/component"
_STARTING = ("", "ContainerCreating", "PodInitializing")
_NO_IMAGE = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The operator's Deployment or the nodes' DaemonSet, with the numbers of its pods."""

    name: str
    namespace: str
    component: str
    desired: int
    existing: int
    ready: int
    version: str = ""
    reset_after: str = ""
    """The Helm value ``detour.resetAfter``, if the workload runs the detour."""


@dataclass(frozen=True, slots=True)
class PodProblem:
    """One reason why pods of a workload do not start."""

    workload: Workload
    code: str
    message: str


def read_workload(stored: k8s.Workload) -> Workload:
    """Summarize a Deployment or a DaemonSet. Each count is in the fields of only one of them."""
    status = stored.status
    return Workload(
        name=stored.metadata.name,
        namespace=stored.metadata.namespace,
        component=_component(stored),
        desired=stored.spec.replicas or status.desired_number_scheduled,
        existing=status.replicas or status.current_number_scheduled,
        ready=status.ready_replicas or status.number_ready,
        version=stored.metadata.labels.get("app.kubernetes.io/version", ""),
        reset_after=_option(stored.spec.template, "--reset-after="),
    )


def _option(pod: k8s.Pod, prefix: str) -> str:
    """Return the value of an option in the arguments of a pod's containers, or ""."""
    arguments = (argument for container in pod.spec.containers for argument in container.args)
    return next(
        (argument.removeprefix(prefix) for argument in arguments if argument.startswith(prefix)), ""
    )


def find_pod_problems(
    workload: Workload, pods: Iterable[k8s.Pod], refusals: Sequence[tuple[str, str]]
) -> Iterator[PodProblem]:
    """Yield the problems of a workload. ``pods`` may include those of other workloads.

    ``refusals`` lists the object's name and the note of each FailedCreate Event, the oldest first.
    """
    # A ReplicaSet creates the pods of a Deployment, and its name begins with the Deployment's.
    notes = [note for name, note in refusals if name.startswith(workload.name)]
    # An Event stays for an hour, so we report it only while pods are missing.
    if notes and workload.existing < workload.desired:
        yield PodProblem(workload, "FailedCreate", _explain_failed_create(workload, notes[-1]))
    own_pods = [pod for pod in pods if _component(pod) == workload.component]
    conditions = (condition for pod in own_pods for condition in pod.status.conditions)
    messages = (one.message for one in conditions if one.reason == "Unschedulable")
    if message := next(filter(None, messages), None):
        yield PodProblem(workload, "Unschedulable", f"no node fits its pod: {message}")
    yield from _container_problems(workload, own_pods)


def is_node_pod(pod: k8s.Pod) -> bool:
    """Return whether the pod belongs to the DaemonSet."""
    return _component(pod) in AGENT_COMPONENTS


def _component(stored: k8s.Object) -> str:
    return stored.metadata.labels.get(_COMPONENT, "")


def _explain_failed_create(workload: Workload, note: str) -> str:
    if "violates PodSecurity" not in note:
        return f"the API server refuses its pods: {note}"
    label = (
        f"kubectl label --overwrite namespace {workload.namespace} "
        "pod-security.kubernetes.io/enforce=privileged"
    )
    # After each failure, Kubernetes doubles the pause before its next attempt. A restart ends that
    # pause.
    restart = (
        f"kubectl -n {workload.namespace} rollout restart daemonset,deployment -l "
        f"{PART_OF_KUBECARP}"
    )
    return f"Pod Security refuses its pods; run `{label}`, and then `{restart}`"


def _container_problems(workload: Workload, pods: Iterable[k8s.Pod]) -> Iterator[PodProblem]:
    """Yield one problem for each reason for which containers wait.

    One cause usually stops the pods on all nodes, so the first container serves as the example.
    """
    waiting: dict[str, list[tuple[k8s.Pod, k8s.ContainerStatus]]] = {}
    for pod in pods:
        for container in pod.status.container_statuses:
            reason = container.state.waiting.reason
            if reason not in _STARTING:
                code = "NoImage" if reason in _NO_IMAGE else reason
                waiting.setdefault(code, []).append((pod, container))
    for code, containers in waiting.items():
        nodes = listed(sorted({pod.spec.node_name for pod, _ in containers}))
        pod, container = containers[0]
        yield PodProblem(workload, code, _explain_waiting(code, nodes, pod, container))


def _explain_waiting(code: str, nodes: str, pod: k8s.Pod, container: k8s.ContainerStatus) -> str:
    kubectl = f"kubectl -n {pod.metadata.namespace}"
    name = pod.metadata.name
    if code == "NoImage":
        remedy = (
            "Push it and set image.repository in the chart, "
            "with imagePullSecrets for a private registry"
        )
        return (
            f"{nodes} cannot pull the image {container.image}. "
            f"{remedy}. `{kubectl} describe pod {name}` shows the error"
        )
    if code == "CrashLoopBackOff":
        logs = f"{kubectl} logs {name} -c {container.name} --previous"
        hint = '"exec format error" means that the image was built for another processor'
        return f"it keeps crashing on {nodes}, and `{logs}` shows why. {hint}"
    return (
        f"its container {container.name} cannot start on {nodes}: "
        f"{container.state.waiting.message or code}"
    )
