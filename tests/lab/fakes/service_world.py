"""An in-memory cluster that runs the operator's planning for Services.

It applies whole rounds, or single writes to imitate an operator that crashes between two of them.
"""

import copy
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from carp_common.documents.json_types import Json
from carp_operator.api.names import ASSIGNED_CONDITION, LAST_ADDRESSES_ANNOTATION
from carp_operator.controller.cache import Kind
from carp_operator.kube.bodies import (
    egress_status_patch,
    group_body,
    service_status_patch,
    spread_status_patch,
    unserved_status_patch,
)
from carp_operator.services.backoff import StatusWrite
from carp_operator.services.planner import GroupWrite, ServicePlan, ServicePlanner
from lab.fakes.world import Cluster

_ROUNDS = 10
"""More than any change takes to settle."""


class ServiceWorld(Cluster):
    """Its API server takes whatever the operator writes; agents follow at once."""

    def __init__(self, **options: Any) -> None:
        super().__init__(checked=False, **options)
        self.told: list[tuple[str, str]] = []
        """Events of Services: name and text."""
        self.put(Kind.NAMESPACE, {"metadata": {"name": "default"}})
        self.settle()
        self.begin()

    def begin(self, **options: Any) -> None:
        """Another operator."""
        self.restart()
        self._services = ServicePlanner(**options)

    # ---- users ------------------------------------------------------------------------------------------------

    def pool(self, name: str, *addresses: str, **spec: Any) -> None:
        """Create or change a CarpPool."""
        self.put(Kind.POOL, {"metadata": {"name": name}, "spec": {"addresses": list(addresses)} | spec})

    def service(self, name: str, *has: str, annotations: Json | None = None, **spec: Any) -> None:
        """Create or change a Service of type LoadBalancer; ``has``: what another program wrote into its status."""
        given = {"type": "LoadBalancer", "ports": [{"port": 80}]} | spec
        before = self.objects[Kind.SERVICE].get(name, {"metadata": {}})["metadata"].get("annotations", {})
        # As `kubectl apply` does.
        kept = {key: value for key, value in before.items() if key == LAST_ADDRESSES_ANNOTATION}
        metadata = {"name": name, "namespace": "default", "annotations": kept | (annotations or {})}
        self.put(Kind.SERVICE, {"metadata": metadata, "spec": given})
        if has:
            self.write_status(Kind.SERVICE, name, {"loadBalancer": {"ingress": [{"ip": address} for address in has]}})

    def reassign(self, name: str) -> None:
        """As ``kubectl carp reassign`` does."""
        condition = {"type": ASSIGNED_CONDITION, "status": "True", "reason": "Reassign", "message": ""}
        self.write_status(
            Kind.SERVICE, name, self.objects[Kind.SERVICE][name].get("status", {}) | {"conditions": [condition]}
        )

    def backup(self, *kinds: Kind) -> list[tuple[Kind, Json]]:
        """The objects as Velero restores them: without a status, and without the metadata that an API server sets."""
        found = []
        for kind in kinds:
            for body in copy.deepcopy(self.objects[kind]).values():
                metadata = {
                    key: value
                    for key, value in body["metadata"].items()
                    if key in ("name", "namespace", "labels", "annotations")
                }
                found.append((kind, {"metadata": metadata, "spec": body["spec"]}))
        return found

    def restore(self, kind: Kind, body: Json) -> None:
        """Velero leaves out an object whose name is taken."""
        name = body["metadata"]["name"]
        if name not in self.objects[kind]:
            self.put(kind, body | {"metadata": body["metadata"] | {"uid": f"{name}-restored-{self.now}"}})

    # ---- the operator -----------------------------------------------------------------------------------------

    def plan_services(self) -> ServicePlan:
        """The next plan, and nothing of it written."""
        self.deliver()
        return self._services.plan(self.cache.world, self.now)

    def service_writes(self) -> Iterator[Callable[[], object]]:
        """The writes of the operator for Services, in its order."""
        plan = self.plan_services()
        self.told += [(event.group, event.note) for event in plan.events]
        self.told += [(event.group, event.note) for write in plan.unserved for event in write.events]
        yield from (partial(self._write_group, one) for one in plan.groups)
        yield from (partial(self.delete, Kind.GROUP, one.name) for one in plan.empty_groups)
        yield from (partial(self._write_status_of, one, service_status_patch(one)) for one in plan.services)
        yield from (partial(self._write_status_of, one, spread_status_patch(one)) for one in plan.spread)
        yield from (partial(self._write_status_of, one, egress_status_patch(one)) for one in plan.egress)
        yield from (partial(self._write_status_of, one, unserved_status_patch(one)) for one in plan.unserved)
        yield from (partial(self.write_status, Kind.POOL, name, status) for name, status in plan.pools)

    def _write_group(self, write: GroupWrite) -> None:
        self._services.note(write, self.put(Kind.GROUP, group_body(write))["spec"])

    def _write_status_of(self, write: StatusWrite, body: Json) -> None:
        self._write_service(write.service.name, body)
        if fight := self._services.note_status(write, self.now):
            self.told.append((fight.group, fight.note))

    def _write_service(self, name: str, body: Json) -> None:
        """The API server merges conditions by their type, and annotations by their name."""
        stored = self.objects[Kind.SERVICE][name]
        annotations = stored["metadata"].get("annotations", {}) | body["metadata"].get("annotations", {})
        metadata = {
            "name": name,
            "annotations": {key: value for key, value in annotations.items() if value is not None},
        }
        self.put(Kind.SERVICE, stored | {"metadata": metadata})
        before, patch = self.objects[Kind.SERVICE][name].get("status", {}), body["status"]
        merged = {one["type"]: one for one in (*before.get("conditions", ()), *patch["conditions"])}
        self.write_status(
            Kind.SERVICE, name, before | patch | {"conditions": [one for one in merged.values() if "$patch" not in one]}
        )

    def work(self) -> None:
        """One round of the operator, and all that follows from it."""
        for write in self.service_writes():
            write()
        self.settle()

    def rest(self) -> None:
        """Until nothing changes any more."""
        for _ in range(_ROUNDS):
            before = self.time, str(self.objects)
            self.work()
            if before == (self.time, str(self.objects)):
                return
        raise AssertionError("it never settles")

    # ---- what there is ----------------------------------------------------------------------------------------

    def addresses(self, name: str) -> list[str]:
        """Those in the status of a Service."""
        status = self.objects[Kind.SERVICE][name].get("status", {})
        return [entry["ip"] for entry in status.get("loadBalancer", {}).get("ingress", ())]

    def said(self, name: str, kind: str = ASSIGNED_CONDITION) -> tuple[str, str]:
        """Reason and message of a condition of a Service; empty: it has none."""
        conditions = self.objects[Kind.SERVICE][name].get("status", {}).get("conditions", ())
        return next(((one["reason"], one["message"]) for one in conditions if one["type"] == kind), ("", ""))

    def groups(self) -> dict[str, list[str]]:
        """The addresses of each CarpGroup."""
        return {name: group["spec"]["addresses"] for name, group in self.objects[Kind.GROUP].items()}

    def serving(self, address: str) -> list[str]:
        """The nodes whose sidecar runs a group with the address."""
        working = [agent for agent in self.agents.values() if agent.up]
        return [
            agent.name for agent in working if any(address in entry["addresses"] for entry in agent.running.values())
        ]
