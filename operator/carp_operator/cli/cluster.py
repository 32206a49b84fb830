"""The cluster as ``kubectl carp`` uses it: a few reads, three annotations, a condition. Every failure is a sentence that says what to do.

Needs to read CarpGroups and CarpNodes. Nodes, Events, pods and the operator's lease are read where the user may. No Secret is read.
"""

__all__ = ["DEFAULT_NAMESPACE", "Cluster", "Requests"]

import re
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Protocol

from carp_operator.api.control_plane import parse_endpoint, read_cluster_info
from carp_operator.api.errors import OperatorError
from carp_operator.api.group import format_time, parse_time
from carp_operator.api.names import ASSIGNED_CONDITION, LEASE_NAME
from carp_operator.api.node import CarpNode, DetourReport, Node, read_carp_node, read_node
from carp_operator.api.pool import CarpPool, read_pool
from carp_operator.api.reasons import EventReason, ServiceReason
from carp_operator.api.service import Service, read_service
from carp_operator.kube import paths

from .snapshot import (
    ControlPlaneSnapshot,
    EventSnapshot,
    GroupSnapshot,
    OperatorLease,
    Snapshot,
    read_event,
    read_group_snapshot,
    read_operator,
)
from .stuck_pods import PART_OF_KUBECARP, PodProblem, find_pod_problems, read_workload
from .text import unknown

Json = dict[str, Any]

DEFAULT_NAMESPACE = "kubecarp-system"
_FIELD_MANAGER = "kubectl-carp"
_EVENTS_NAMESPACE = "default"
"""Where Events about cluster-scoped objects are."""
_FORBIDDEN, _NOT_FOUND = 403, 404
_OPERATORS = f"{PART_OF_KUBECARP},app.kubernetes.io/component=operator"
_STATIC_PODS = "app.kubernetes.io/name=kubecarp"
_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
_LOG_LINES = 20_000
"""A group writes a few lines for each failover."""
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")


class _NoName(OperatorError):
    """What cannot be the name of an object; as part of a path it would mean something else."""

    status = _NOT_FOUND


class Requests(Protocol):
    """What is needed of ``kube.api.Api``: the interface, so that nothing of the ``kubernetes`` package is loaded for it."""

    server: str
    ahead_s: float

    def list(self, path: str, fields: str = "", labels: str = "") -> tuple[list[Json], int]: ...
    def request(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any] | None = None,
        *,
        kind: str = "json",
        query: Mapping[str, str] | None = None,
    ) -> Any: ...
    def text(self, path: str, query: Mapping[str, str]) -> str: ...


class Cluster:
    """One cluster as one user; ``namespace`` is the operator's."""

    def __init__(self, api: Requests, namespace: str) -> None:
        self._api = api
        self._given_namespace = namespace

    @cached_property
    def namespace(self) -> str:
        """Where kubecarp runs. Helm installs it in any namespace, so the default gives way to that of the operator's Deployment."""
        if self._given_namespace != DEFAULT_NAMESPACE:
            return self._given_namespace
        operators = self._visible(paths.deployments(), labels=_OPERATORS)
        found = {body["metadata"]["namespace"] for body in operators}
        return str(found.pop()) if len(found) == 1 else DEFAULT_NAMESPACE

    @property
    def ahead_s(self) -> float:
        """How far its clock was ahead of ours at the last request."""
        return self._api.ahead_s

    # ---- reads ------------------------------------------------------------------------------------------------

    def snapshot(self) -> Snapshot:
        """Everything that ``status`` shows."""
        groups = sorted(
            map(read_group_snapshot, self._ours(paths.carp_groups())), key=lambda group: group.name
        )
        carp_nodes = self.carp_nodes()
        is_calm = not any(node.detour.avoided for node in carp_nodes.values())
        operator = self.operator()
        nodes = self.nodes()
        return Snapshot(
            groups=tuple(groups),
            nodes=nodes,
            carp_nodes=carp_nodes,
            operator=operator,
            uninstalled=bool(groups) and self._is_uninstalled(operator),
            services=tuple(self.services()),
            pools=tuple(self.pools(optional=True)),
            marks=() if is_calm else tuple(self.marks()),
            obstacles=tuple(self.obstacles()),
            control_plane=self._control_plane(groups, nodes or {}),
        )

    def _control_plane(
        self, groups: Iterable[GroupSnapshot], nodes: Mapping[str, Node]
    ) -> ControlPlaneSnapshot | None:
        pods = self._visible(paths.pods("kube-system"), labels=_STATIC_PODS)
        mirrors = [
            pod for pod in pods if _MIRROR_ANNOTATION in (pod["metadata"].get("annotations") or {})
        ]
        static_pods = {pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in mirrors}
        endpoint = read_cluster_info(
            self._optional(paths.cluster_info(), _NOT_FOUND, _FORBIDDEN) or {}
        )
        if endpoint is None and static_pods:  # Only kubeadm writes cluster-info.
            endpoint = parse_endpoint(self._api.server)
        of_nodes = {host for node in nodes.values() for host in (node.name, *node.addresses)}
        of_groups = {address for group in groups for address in group.addresses}
        if endpoint is None or (endpoint.host in of_nodes | of_groups and not static_pods):
            return None
        return ControlPlaneSnapshot(endpoint, static_pods)

    def groups(self) -> dict[str, GroupSnapshot]:
        return {
            group.name: group for group in map(read_group_snapshot, self._ours(paths.carp_groups()))
        }

    def group(self, name: str) -> GroupSnapshot:
        """One group; an error that names those there are."""
        if group := self.group_if_there(name):
            return group
        raise OperatorError(unknown("CarpGroup", name, list(self.groups())))

    def group_if_there(self, name: str) -> GroupSnapshot | None:
        try:
            return read_group_snapshot(self._named(paths.carp_groups(), name))
        except OperatorError as error:
            if _status(error) != _NOT_FOUND:
                raise
            return None

    def carp_nodes(self) -> dict[str, CarpNode]:
        return {node.name: node for node in map(read_carp_node, self._ours(paths.carp_nodes()))}

    def visible_carp_nodes(self) -> dict[str, CarpNode]:
        """Empty for a user who may not see them."""
        try:
            return self.carp_nodes()
        except OperatorError:
            return {}

    def handover_warnings(self) -> list[str]:
        """Why a planned move would reset open connections of Services, each with its node. None for a user who may not see them."""
        return [
            f"{name}: {warning}"
            for name, detour in self.detours().items()
            for warning in detour.handover_warnings
        ]

    def detours(self) -> dict[str, DetourReport]:
        """By node, in the order of the names. It is empty for a user who may not see CarpNodes."""
        nodes = self.visible_carp_nodes()
        return {name: node.detour for name, node in sorted(nodes.items())}

    def carp_node(self, name: str) -> CarpNode | None:
        found = self._optional(paths.carp_node(name), _NOT_FOUND)
        return None if found is None else read_carp_node(found)

    def nodes(self) -> dict[str, Node] | None:
        """None if the user may not list them."""
        try:
            bodies, _ = self._api.list(paths.nodes())
        except OperatorError as error:
            if _status(error) != _FORBIDDEN:
                raise
            return None
        return {node.name: node for node in map(read_node, bodies)}

    def node(self, name: str) -> Node:
        """One node; an error that names those there are."""
        try:
            return read_node(self._named(paths.nodes(), name))
        except OperatorError as error:
            if _status(error) != _NOT_FOUND:
                raise
            raise OperatorError(unknown("node", name, list(self.nodes() or ()))) from error

    def services(self, *, optional: bool = True) -> list[Service]:
        """Those of type LoadBalancer; if they are ``optional``, none for a user without the right to list them."""
        try:
            found, _ = self._api.list(paths.services(), "spec.type=LoadBalancer")
        except OperatorError as error:
            if _status(error) != _FORBIDDEN or not optional:
                raise
            return []
        return [one for one in map(read_service, found) if one]

    def service(self, known: Service) -> Service | None:
        """The same Service now; None if it is none any more."""
        found = self._optional(paths.service(known.namespace, known.name), _NOT_FOUND)
        return None if found is None else read_service(found)

    def pools(self, *, optional: bool = False) -> list[CarpPool]:
        """If they are ``optional``, none for a user without the right to list them."""
        try:
            return [read_pool(body) for body in self._ours(paths.carp_pools())]
        except OperatorError as error:
            if _status(error) != _FORBIDDEN or not optional:
                raise
            return []

    def events(self, group: str) -> list[EventSnapshot]:
        """Those about a group, the oldest first; none if the user may not see them."""
        return self._events(f"regarding.kind=CarpGroup,regarding.name={group}")

    def marks(self) -> list[EventSnapshot]:
        """The same for the Events about the marked pods of any node."""
        return self._events(f"regarding.kind=Node,reason={EventReason.PODS_MARKED}")

    def _events(self, selector: str, namespace: str = _EVENTS_NAMESPACE) -> list[EventSnapshot]:
        found = self._visible(paths.events(namespace), fields=selector)
        return sorted(map(read_event, found), key=lambda event: event.time)

    def obstacles(self) -> list[PodProblem]:
        """What keeps pods of kubecarp from starting, as far as the user may see it."""
        folders = (paths.deployments(self.namespace), paths.daemon_sets(self.namespace))
        workloads = [
            read_workload(body)
            for folder in folders
            for body in self._visible(folder, labels=PART_OF_KUBECARP)
        ]
        incomplete = [workload for workload in workloads if workload.ready < workload.wanted]
        if (
            not incomplete
        ):  # The pods of a large cluster are megabytes, and `status --watch` asks every second.
            return []
        pods = self._visible(paths.pods(self.namespace), labels=PART_OF_KUBECARP)
        refusals = [
            (event.about, event.note)
            for event in self._events("reason=FailedCreate", self.namespace)
        ]
        return [
            obstacle
            for workload in incomplete
            for obstacle in find_pod_problems(workload, pods, refusals)
        ]

    def operator(self) -> OperatorLease | None:
        """None if there is no Lease, or if the user may not read it."""
        found = self._optional(paths.lease(self.namespace, LEASE_NAME), _NOT_FOUND, _FORBIDDEN)
        return None if found is None else read_operator(found)

    def _is_uninstalled(self, operator: OperatorLease | None) -> bool:
        """False if in doubt. An operator may run outside the cluster, so this needs its Lease as evidence, or a missing namespace."""
        try:
            if any(
                self._api.list(folder, labels=PART_OF_KUBECARP)[0]
                for folder in (paths.deployments(), paths.daemon_sets())
            ):
                return False
            return (
                operator is not None
                or self._optional(f"{paths.namespaces()}/{self.namespace}", _NOT_FOUND) is None
            )
        except OperatorError as error:
            if _status(error) != _FORBIDDEN:
                raise
            return False

    def _ours(self, path: str) -> list[Json]:
        try:
            return self._api.list(path)[0]
        except OperatorError as error:
            if _status(error) != _NOT_FOUND:
                raise
            raise OperatorError(
                f"{self._api.server} knows no CarpGroups: kubecarp is not installed there; install its chart"
            ) from error

    def _visible(self, path: str, fields: str = "", labels: str = "") -> list[Json]:
        """The list is empty for a user who may not see it."""
        try:
            return self._api.list(path, fields, labels)[0]
        except OperatorError as error:
            if _status(error) != _FORBIDDEN:
                raise
            return []

    def _named(self, folder: str, name: str) -> Json:
        if not _NAME.fullmatch(name):
            raise _NoName(name)
        found: Json = self._api.request("GET", f"{folder}/{name}")
        return found

    def _optional(self, path: str, *tolerated: int) -> Json | None:
        try:
            found: Json = self._api.request("GET", path)
        except OperatorError as error:
            if _status(error) not in tolerated:
                raise
            return None
        return found

    def foreign_objects(self, path: str, name: str = "") -> list[Json] | None:
        """The objects of another program in any namespace, all or those with a name; None if the user may not list them."""
        try:
            return self._api.list(path, fields=f"metadata.name={name}" if name else "")[0]
        except OperatorError as error:
            if (
                _status(error) == _NOT_FOUND
            ):  # The program is not installed, so the API server does not know its kinds.
                return []
            if _status(error) != _FORBIDDEN:
                raise
            return None

    def agent_pods(self) -> dict[str, str]:
        """The pod of the agent and the sidecar on each node."""
        # An installation keeps the label with which it began, and the first release called these pods "node".
        labels = f"{PART_OF_KUBECARP},app.kubernetes.io/component in (agent,node)"
        found, _ = self._api.list(paths.pods(self.namespace), labels=labels)
        return {pod["spec"].get("nodeName", ""): pod["metadata"]["name"] for pod in found}

    def log(self, pod: str, container: str) -> list[str]:
        """The newest lines."""
        query = {"container": container, "tailLines": str(_LOG_LINES)}
        return self._api.text(f"{paths.pods(self.namespace)}/{pod}/log", query).splitlines()

    # ---- writes -----------------------------------------------------------------------------------------------

    def annotate_group(self, name: str, annotations: Mapping[str, str | None]) -> float | None:
        """Set annotations of a CarpGroup; None removes one. Returns the time of the API server (seconds since 1970) if it is known."""
        return self._annotate(paths.carp_group(name), annotations)

    def annotate_node(self, name: str, key: str, value: str | None) -> None:
        """Set an annotation of a Node; None removes it."""
        self._annotate(f"{paths.nodes()}/{name}", {key: value})

    def reassign(self, service: Service, now: float) -> None:
        """Ask the operator for another address, in the condition in which it says how the Service stands."""
        condition = {
            "type": ASSIGNED_CONDITION,
            "status": "True",
            "reason": ServiceReason.REASSIGN,
            "message": "",
        }
        body = {"status": {"conditions": [condition | {"lastTransitionTime": format_time(now)}]}}
        path = f"{paths.service(service.namespace, service.name)}/status"
        self._api.request(
            "PATCH", path, body, kind="strategic merge", query={"fieldManager": _FIELD_MANAGER}
        )

    def _annotate(self, path: str, annotations: Mapping[str, str | None]) -> float | None:
        body = {"metadata": {"annotations": dict(annotations)}}
        changed = self._api.request(
            "PATCH", path, body, kind="merge", query={"fieldManager": _FIELD_MANAGER}
        )
        fields = (changed.get("metadata") or {}).get("managedFields") or ()
        return next(
            (
                parse_time(entry.get("time") or "")
                for entry in fields
                if entry.get("manager") == _FIELD_MANAGER
            ),
            None,
        )


def _status(error: OperatorError) -> int:
    """The HTTP status of a refusal; 0 for any other failure."""
    status = getattr(error, "status", 0)
    return status if isinstance(status, int) else 0
