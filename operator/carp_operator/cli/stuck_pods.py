"""Why pods of kubecarp do not start, from what Kubernetes reports about them. No IO.

Neither the operator nor an agent can report that, and it is the first thing that goes wrong in a new installation.
"""

__all__ = ["PART_OF_KUBECARP", "PodProblem", "Workload", "find_pod_problems", "read_workload"]

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from .text import listed

Json = Mapping[str, Any]

PART_OF_KUBECARP = "app.kubernetes.io/part-of=kubecarp"
_COMPONENT = "app.kubernetes.io/component"
_STARTING = ("", "ContainerCreating", "PodInitializing")
_NO_IMAGE = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The Deployment of the operator or the DaemonSet of the agents, with the numbers of its pods."""

    name: str
    namespace: str
    component: str
    wanted: int
    made: int
    ready: int


@dataclass(frozen=True, slots=True)
class PodProblem:
    """One cause that keeps pods of a workload from starting."""

    workload: Workload
    word: str
    sentence: str


def read_workload(body: Json) -> Workload:
    """A Deployment or a DaemonSet. The items of a list do not name their kind, but each number is in only one of the two."""
    metadata = body["metadata"]
    status = body.get("status") or {}
    return Workload(
        name=metadata["name"],
        namespace=metadata["namespace"],
        component=_component(body),
        wanted=body["spec"].get("replicas") or status.get("desiredNumberScheduled", 0),
        made=status.get("replicas") or status.get("currentNumberScheduled", 0),
        ready=status.get("readyReplicas") or status.get("numberReady", 0),
    )


def find_pod_problems(
    workload: Workload, pods: Iterable[Json], refusals: Sequence[tuple[str, str]]
) -> Iterator[PodProblem]:
    """``refusals``: the name of the object and the note of each Event FailedCreate, the oldest first."""
    # The pods of a Deployment are created by a ReplicaSet, whose name begins with that of the Deployment.
    notes = [note for name, note in refusals if name.startswith(workload.name)]
    # An Event stays for an hour, so it counts only while pods are missing.
    if notes and workload.made < workload.wanted:
        yield PodProblem(workload, "FailedCreate", _why_refused(workload, notes[-1]))
    own = [pod for pod in pods if _component(pod) == workload.component]
    if message := next(filter(None, map(_why_unscheduled, own)), ""):
        yield PodProblem(workload, "Unschedulable", f"no node fits its pod: {message}")
    yield from _of_containers(workload, own)


def _component(body: Json) -> str:
    return str((body["metadata"].get("labels") or {}).get(_COMPONENT, ""))


def _why_refused(workload: Workload, note: str) -> str:
    if "violates PodSecurity" not in note:
        return f"the API server refuses its pods: {note}"
    label = f"kubectl label --overwrite namespace {workload.namespace} pod-security.kubernetes.io/enforce=privileged"
    # After each refusal, Kubernetes doubles its pause before the next attempt. The restart ends that pause.
    restart = f"kubectl -n {workload.namespace} rollout restart daemonset,deployment -l {PART_OF_KUBECARP}"
    return f"Pod Security refuses its pods; run `{label}`, and then `{restart}`"


def _why_unscheduled(pod: Json) -> str:
    conditions = pod["status"].get("conditions") or ()
    return next(
        (one.get("message", "") for one in conditions if one.get("reason") == "Unschedulable"), ""
    )


def _of_containers(workload: Workload, pods: Iterable[Json]) -> Iterator[PodProblem]:
    """One cause usually stops the pods on all nodes, so the first container stands for all that wait for the same."""
    waiting: dict[str, list[tuple[Json, Json]]] = {}
    for pod in pods:
        for container in pod["status"].get("containerStatuses") or ():
            reason = _waiting(container).get("reason", "")
            if reason not in _STARTING:
                word = "NoImage" if reason in _NO_IMAGE else reason
                waiting.setdefault(word, []).append((pod, container))
    for word, found in waiting.items():
        nodes = listed(sorted({pod["spec"]["nodeName"] for pod, _ in found}))
        pod, container = found[0]
        yield PodProblem(workload, word, _why_waiting(word, nodes, pod, container))


def _waiting(container: Json) -> Json:
    return (container.get("state") or {}).get("waiting") or {}


def _why_waiting(word: str, nodes: str, pod: Json, container: Json) -> str:
    kubectl = f"kubectl -n {pod['metadata']['namespace']}"
    name = pod["metadata"]["name"]
    if word == "NoImage":
        remedy = "Push it and set image.repository in the chart, with imagePullSecrets for a private registry"
        return f"{nodes} cannot pull the image {container['image']}. {remedy}. `{kubectl} describe pod {name}` shows the error"
    if word == "CrashLoopBackOff":
        logs = f"{kubectl} logs {name} -c {container['name']} --previous"
        hint = '"exec format error" means that the image was built for another processor'
        return f"it keeps crashing on {nodes}, and `{logs}` shows why. {hint}"
    return f"its container {container['name']} cannot start on {nodes}: {_waiting(container).get('message') or word}"
