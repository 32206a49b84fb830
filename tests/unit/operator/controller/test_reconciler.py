"""The reconciler's loop with an API server that refuses some objects: what one of them costs the others."""

import asyncio
import contextlib
import math
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import cast

import pytest
from msgspec import structs

from carp_common.documents.json_types import Json
from carp_common.documents.schema import read
from carp_common.objects.group import Outage
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import WriteTarget
from carp_operator.controller import reconciler as reconciler_module
from carp_operator.controller.cache import Cache, Kind
from carp_operator.controller.node_labels import NodeLabels
from carp_operator.controller.reconciler import Reconciler
from carp_operator.groups.planner import CarpNodeWrite, Plan, Planner
from carp_operator.groups.status.events import Event
from carp_operator.groups.world import Changes, KeyRing
from carp_operator.kube.api import Api, ApiError
from carp_operator.metrics import Metrics
from carp_operator.services.planner import ServicePlanner
from carp_operator.services.probes import ProbeResults, Probes
from carp_operator.services.unserved_conditions import plan_unserved
from lab.fakes.manifests import carp_group
from lab.kube.groups import INTERFACES
from lab.kube.objects import node

DEADLINE_S = 30.0


class PickyApi:
    """Keeps what is written, and refuses the paths in ``refused``."""

    def __init__(self) -> None:
        self.refused: set[str] = set()
        self.status = 500
        self.written: dict[str, Json] = {}
        self.objects: dict[str, Json] = {}
        """What is there, by path."""
        self.attempts: list[str] = []
        self._version = 100

    def store(self, path: str, body: Json) -> Json:
        self.attempts.append(path)
        if path in self.refused:
            raise ApiError(self.status, "InternalError", f"{path} cannot be written")
        self._version += 1
        known = self.objects.get(path.removesuffix("/status"), {"metadata": {"uid": path, "generation": 1}})
        metadata = known["metadata"] | body["metadata"] | {"resourceVersion": str(self._version)}
        self.written[path] = known | body | {"metadata": metadata}
        self.objects[path.removesuffix("/status")] = self.written[path]
        return self.written[path]

    def create(self, path: str, body: Json) -> Json:
        return self.store(f"{path}/{body['metadata']['name']}", body)

    replace = store_spec = store

    def store_status(self, path: str, body: Json) -> Json:
        return self.store(f"{path}/status", body)


class BusyApi(PickyApi):
    """Another program always changes a Service between the operator's look at it and its first write."""

    def __init__(self) -> None:
        super().__init__()
        self.conflicts: set[str] = set()

    def replace_group(self, path: str, body: Json, version: str) -> Json:
        return self.store(path, body)

    def merge_strategic(self, path: str, body: Json) -> Json:
        if path not in self.conflicts:
            self.conflicts.add(path)
            raise ApiError(409, "Conflict", "the object has been modified")
        annotations = self.objects[path.removesuffix("/status")]["metadata"]["annotations"] | body["metadata"].get(
            "annotations", {}
        )
        return self.store(path, body | {"metadata": body["metadata"] | {"annotations": annotations}})


def small_world(api: PickyApi, services: ServicePlanner | None = None) -> tuple[Cache, Reconciler]:
    """Nodes a, b and c that have reported, and a reconciler that has seen them."""
    cache = Cache()
    for number, name in enumerate("abc", 1):
        body = node(name, f"10.77.0.{number}")
        body["metadata"] |= {"uid": f"node-{name}", "resourceVersion": "1"}
        cache.put(Kind.NODE, body)
        answered = {"rollCall": cache.world.nodes[name].ready_since_ms}
        status = {"sidecar": {"running": True}, "interfaces": INTERFACES[name], "groups": [], **answered}
        metadata = {
            "name": name,
            "uid": f"carp-{name}",
            "generation": 1,
            "resourceVersion": "2",
            "ownerReferences": [{"uid": f"node-{name}"}],
        }
        known = {"metadata": metadata, "spec": {"groups": [], **answered}, "status": status}
        api.objects[f"/apis/kubecarp.io/v1alpha1/carpnodes/{name}"] = known
        cache.put(Kind.CARP_NODE, known)
    reconciler = Reconciler(
        cast("Api", api), cache, Planner(lambda _mode: b"9f" * 32), Metrics(), "kubecarp-system", "test", services
    )
    return cache, reconciler


def put_group(api: PickyApi, cache: Cache, name: str, address: str) -> None:
    body = carp_group(name, address)
    body["metadata"] |= {
        "uid": f"group-{name}",
        "generation": 1,
        "resourceVersion": "3",
        "creationTimestamp": "2026-01-01T00:00:00Z",
    }
    api.objects[f"/apis/kubecarp.io/v1alpha1/carpgroups/{name}"] = body
    cache.put(Kind.GROUP, body)


async def until(what: Callable[[], bool]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not what():  # noqa: ASYNC110  the writes happen in threads
            await asyncio.sleep(0.005)


def names_in(api: PickyApi, node_name: str) -> set[str]:
    body = api.written.get(f"/apis/kubecarp.io/v1alpha1/carpnodes/{node_name}", {"spec": {"groups": []}})
    return {entry["name"] for entry in body["spec"]["groups"]}


async def test_an_unwritable_carp_node_blocks_neither_other_nodes_nor_later_changes() -> None:
    api = PickyApi()
    cache, reconciler = small_world(api)
    broken = "/apis/kubecarp.io/v1alpha1/carpnodes/b"
    api.refused.add(broken)
    put_group(api, cache, "first", "10.77.0.100")
    loop = asyncio.create_task(reconciler.run())
    reconciler.wake()
    try:
        await until(
            lambda: (
                names_in(api, "a") == {"first"} and "/apis/kubecarp.io/v1alpha1/carpgroups/first/status" in api.written
            )
        )
        put_group(api, cache, "second", "10.77.0.101")
        reconciler.wake()
        await until(lambda: names_in(api, "a") == names_in(api, "c") == {"first", "second"})
        assert broken not in api.written
        api.refused.clear()
        await until(lambda: names_in(api, "b") == {"first", "second"})
    finally:
        loop.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await loop


async def test_a_key_that_cannot_be_written_holds_up_its_own_group_alone() -> None:
    """A ResourceQuota or an admission policy may refuse one Secret."""
    api = PickyApi()
    cache, reconciler = small_world(api)
    api.refused.add("/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-first")
    put_group(api, cache, "first", "10.77.0.100")
    put_group(api, cache, "second", "10.77.0.101")
    loop = asyncio.create_task(reconciler.run())
    reconciler.wake()
    try:
        await until(lambda: [names_in(api, node) for node in "abc"] == [{"second"}] * 3)
        api.refused.clear()
        await until(lambda: [names_in(api, node) for node in "abc"] == [{"first", "second"}] * 3)
    finally:
        loop.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await loop


async def test_reports_of_nodes_do_not_wait_after_a_long_round(monkeypatch: pytest.MonkeyPatch) -> None:
    """The operator rests only if users have changed more meanwhile. Here it would rest forever."""
    for name, value in {"_LONG_ROUND_S": 0.0, "_BATCH_PAUSE_FACTOR": 1e9, "_LONGEST_BATCH_PAUSE_S": 1e9}.items():
        monkeypatch.setattr(reconciler_module, name, value)
    api = PickyApi()
    cache, reconciler = small_world(api)
    put_group(api, cache, "first", "10.77.0.100")
    status = "/apis/kubecarp.io/v1alpha1/carpgroups/first/status"
    loop = asyncio.create_task(reconciler.run())
    reconciler.wake()
    try:
        await until(lambda: status in api.written)
        body = api.written["/apis/kubecarp.io/v1alpha1/carpnodes/a"]
        report = {
            "name": "first",
            "version": body["spec"]["groups"][0]["version"],
            "state": "Master",
            "since": "2026-03-01T12:00:00Z",
        }
        metadata = body["metadata"] | {"resourceVersion": "1000"}
        cache.put(Kind.CARP_NODE, body | {"metadata": metadata, "status": body["status"] | {"groups": [report]}})
        reconciler.wake()
        await until(lambda: api.written[status]["status"].get("master", {}).get("node") == "a")
    finally:
        loop.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await loop


async def test_a_new_master_is_named_before_a_roll_call_and_other_statuses_after_it() -> None:
    api = PickyApi()
    cache, reconciler = small_world(api)
    put_group(api, cache, "first", "10.77.0.100")
    put_group(api, cache, "second", "10.77.0.101")
    await reconciler._reconcile()

    def report(name: str, state: str, **status: object) -> None:
        body = api.written[f"/apis/kubecarp.io/v1alpha1/carpnodes/{name}"]
        groups = [
            {"name": entry["name"], "version": entry["version"], "state": its_state, "since": "2026-03-01T12:00:00Z"}
            for entry, its_state in zip(body["spec"]["groups"], (state, "Backup"), strict=True)
        ]
        cache.put(Kind.CARP_NODE, body | {"status": body["status"] | {"groups": groups} | status})

    report("a", "Master")
    report("b", "Backup")
    rebooted = cache.world.nodes["b"]
    cache.world.nodes["b"] = replace(rebooted, ready_since_ms=rebooted.ready_since_ms + 1000)
    api.attempts.clear()
    await reconciler._reconcile()
    written = [path.split("v1alpha1/")[1] for path in api.attempts if "v1alpha1" in path]
    assert written == ["carpgroups/first/status", "carpnodes/b", "carpgroups/second/status"]


async def test_no_node_is_told_of_a_key_that_was_not_written() -> None:
    api = PickyApi()
    cache, reconciler = small_world(api)
    ring = "/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-first"
    api.refused.add(ring)
    put_group(api, cache, "first", "10.77.0.100")
    loop = asyncio.create_task(reconciler.run())
    reconciler.wake()
    try:
        await until(lambda: api.attempts.count(ring) >= 2)
        assert not any("carpnodes" in path for path in api.attempts)
        api.refused.clear()
        await until(lambda: names_in(api, "a") == {"first"})
    finally:
        loop.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await loop


def put_service(api: PickyApi, cache: Cache, name: str, port: int) -> None:
    metadata = {
        "name": name,
        "namespace": "default",
        "uid": name,
        "resourceVersion": "4",
        "annotations": {"kubecarp.io/share": "x"},
    }
    body = {"metadata": metadata, "spec": {"type": "LoadBalancer", "ports": [{"port": port}]}}
    api.objects[f"/api/v1/namespaces/default/services/{name}"] = body
    cache.put(Kind.SERVICE, body)


async def test_a_service_gets_its_address_although_somebody_changed_it_meanwhile() -> None:
    """The second one needs no new group, so no status of a group wakes the operator."""
    api = BusyApi()
    cache, reconciler = small_world(api, ServicePlanner())
    cache.put(Kind.NAMESPACE, {"metadata": {"name": "default"}})
    pool = {"metadata": {"name": "lan"}, "spec": {"addresses": ["10.77.0.200"]}}
    api.objects["/apis/kubecarp.io/v1alpha1/carppools/lan"] = pool
    cache.put(Kind.POOL, pool)
    loop = asyncio.create_task(reconciler.run())
    try:
        for name, port in (("first", 80), ("second", 81)):
            put_service(api, cache, name, port)
            reconciler.wake()
            path = f"/api/v1/namespaces/default/services/{name}/status"
            await until(partial(api.written.__contains__, path))
            assert api.written[path]["status"]["loadBalancer"]["ingress"] == [{"ip": "10.77.0.200", "ipMode": "VIP"}]
    finally:
        loop.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await loop


async def test_a_refused_status_is_not_written_again_at_once():
    api = PickyApi()
    cache, reconciler = small_world(api, ServicePlanner())
    api.refused.add("/apis/kubecarp.io/v1alpha1/carpgroups/first/status")
    put_group(api, cache, "first", "10.77.0.100")
    await reconciler._reconcile()
    assert api.refused <= set(api.attempts)
    assert not reconciler._woken.is_set()


async def test_a_slow_round_is_no_hang_and_pauses_when_the_server_asks():
    api, refused_at = PickyApi(), []
    cache, reconciler = small_world(api)

    def overloaded(path, body):
        refused_at.append(time.monotonic())
        error = ApiError(429, "TooManyRequests", "later")
        error.retry_after_s = 0.2
        raise error

    api.store_spec = overloaded
    put_group(api, cache, "first", "10.77.0.100")
    await reconciler._reconcile()
    assert reconciler.last_step_s >= refused_at[-1] + 0.2


@pytest.mark.parametrize(
    "said", ["is invalid: spec.groups: Too many: 3: must have at most 2 items", "etcdserver: request is too large"]
)
async def test_a_full_carp_node_holds_up_only_its_new_groups(said):
    api = PickyApi()
    cache, reconciler = small_world(api)

    def store_two(path, body):
        if len(body["spec"]["groups"]) > 2:
            raise ApiError(422, "Invalid", said)
        return api.store(path, body)

    api.store_spec = store_two
    put_group(api, cache, "web", "10.77.0.100")
    await reconciler._reconcile()
    put_group(api, cache, "db", "10.77.0.101")
    put_group(api, cache, "mail", "10.77.0.102")
    for _ in range(2):
        await reconciler._reconcile()
    assert names_in(api, "a") == {"web", "db"}
    assert f"({said}); if the CarpNode is full" in str(cache.world.groups["mail"].stored_status)
    assert b'carp_operator_refused_writes{kind="CarpNode"} 3.0' in Metrics().text(cache.world)
    cache.drop(Kind.GROUP, {"metadata": {"name": "db", "uid": "group-db"}})
    await reconciler._reconcile()
    assert names_in(api, "a") == {"web", "mail"}


async def test_an_invalid_entry_is_left_out_and_its_group_shows_the_error():
    api = PickyApi()
    cache, reconciler = small_world(api)
    said = "is invalid: spec.groups[0].vhid: Invalid value"

    def refuse_db(path, body):
        if any(entry["name"] == "db" for entry in body["spec"]["groups"]):
            raise ApiError(422, "Invalid", said)
        return api.store(path, body)

    api.store_spec = refuse_db
    put_group(api, cache, "db", "10.77.0.100")
    put_group(api, cache, "web", "10.77.0.101")
    await rounds(reconciler)
    assert names_in(api, "a") == {"web"}
    assert said in str(cache.world.groups["db"].stored_status)


OURS = "/apis/kubecarp.io/v1alpha1"


@pytest.fixture(autouse=True)
def no_wait_for_probes(monkeypatch):
    """These nodes have no agents, so a Service would never learn its address."""

    def all_free(_self, _world, groups):
        return ProbeResults({address for group in groups.values() for address in group.addresses}, {}, ())

    monkeypatch.setattr(Probes, "read", all_free)


async def service_with_refused(path, status=403):
    """A Service waits for its first address, while the API server refuses one path."""
    api = BusyApi()
    api.conflicts.add("/api/v1/namespaces/default/services/web/status")
    api.status = status
    api.refused.add(path)
    cache, reconciler = small_world(api, ServicePlanner())
    cache.put(Kind.NAMESPACE, {"metadata": {"name": "default"}})
    pool = {"metadata": {"name": "lan"}, "spec": {"addresses": ["10.77.0.200"]}}
    api.objects[f"{OURS}/carppools/lan"] = pool
    cache.put(Kind.POOL, pool)
    put_service(api, cache, "web", 80)
    await rounds(reconciler)
    return api, cache, reconciler


async def rounds(reconciler, *, retry=False):
    """Run the loop's rounds. Only with ``retry`` is the backoff over in the first one."""
    for number in range(4):
        reconciler._retry_at = 0.0 if retry and not number else math.inf
        await reconciler._reconcile()


def told(cache, reconciler):
    """The messages of the Service's condition, of the groups' conditions, and of the queued Events."""
    return {
        "Service": cache.world.services["default/web"].condition.message,
        "group": str([group.stored_status for group in cache.world.groups.values()]),
        "Event": str([event.note for event in reconciler._normal_events._queue]),
    }


@pytest.mark.parametrize(
    "path, target, place",
    [
        (f"{OURS}/carpgroups/lan-1", "CarpGroup lan-1", "Service"),
        (f"{OURS}/carpgroups/lan-1/status", "status of CarpGroup lan-1", "Service"),
        ("/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-lan-1", "key of CarpGroup lan-1", "group"),
        (f"{OURS}/carpnodes/b", "CarpNode b", "group"),
        ("/api/v1/namespaces/default/services/web/status", "status of Service default/web", "Event"),
        (f"{OURS}/carppools/lan/status", "status of CarpPool lan", "Event"),
    ],
)
async def test_whoever_waits_for_a_refused_write_is_told_until_it_succeeds(path, target, place):
    api, cache, reconciler = await service_with_refused(path)
    await rounds(reconciler, retry=True)
    assert list(map(str, cache.world.refused)) == [target]
    assert f"refuses to write the {target}: {path} cannot be written" in told(cache, reconciler)[place]
    assert told(cache, reconciler)["Event"].count("refuses") == target.startswith("status")
    is_waiting = b'carp_operator_services_waiting{reason="WriteRefused"} 1.0' in Metrics().text(cache.world)
    assert is_waiting == (place == "Service" or "Service" in target)
    api.refused.clear()
    await rounds(reconciler, retry=True)
    assert not cache.world.refused
    assert told(cache, reconciler)["Service"] == "10.77.0.200"
    assert "refuses" not in told(cache, reconciler)["group"]


@pytest.mark.parametrize(
    "path, regarding",
    [
        (f"{OURS}/carpgroups/lan-1/status", ("CarpGroup", "", "lan-1", f"{OURS}/carpgroups/lan-1")),
        ("/api/v1/namespaces/default/services/web/status", ("Service", "default", "web", "web")),
    ],
)
async def test_an_object_whose_status_is_refused_gets_a_warning(path, regarding):
    _, _, reconciler = await service_with_refused(path)
    (event,) = (one for one in reconciler._normal_events._queue if one.reason == EventReason.WRITE_REFUSED)
    assert (event.kind, event.namespace, event.group, event.uid) == regarding
    assert event.warning


@pytest.mark.parametrize("status", [409, 429, 504])
async def test_conflicts_and_timeouts_stay_silent(status):
    _, cache, reconciler = await service_with_refused(f"{OURS}/carpgroups/lan-1", status)
    assert (cache.world.refused, told(cache, reconciler)["Service"]) == ({}, "")


async def test_a_refused_write_waits_for_its_retry_and_is_forgotten_when_nobody_needs_it():
    path = f"{OURS}/carpgroups/lan-1"
    api, cache, reconciler = await service_with_refused(path)
    cache.give_back(Changes(services=True))
    await rounds(reconciler)
    assert api.attempts.count(path) == 1
    cache.drop(Kind.SERVICE, {"metadata": {"name": "web", "namespace": "default", "uid": "web"}})
    await rounds(reconciler, retry=True)
    assert not cache.world.refused


async def test_further_failures_do_not_postpone_a_retry():
    _, _, reconciler = await service_with_refused(f"{OURS}/carpgroups/lan-1")
    reconciler._retry_at = 5.0
    reconciler._retry_later(Changes(), ApiError(403, "Forbidden", "no"))
    assert reconciler._retry_at == 5.0


@pytest.mark.parametrize(
    "status, error, is_refused",
    [(403, "exceeded quota", True), (403, "it is being terminated", False), (409, "it exists already", False)],
)
async def test_the_last_refused_event_is_tried_again(monkeypatch, status, error, is_refused):
    monkeypatch.setattr(reconciler_module, "_RETRY_S", (0.01, 0.01))
    api = PickyApi()
    cache, reconciler = small_world(api)

    def refuse(path, body):
        raise ApiError(status, "", error)

    with monkeypatch.context() as patch:
        patch.setattr(api, "create", refuse)
        await reconciler._write_event(Event(uid="1", reason=EventReason.ACCEPTED, action="Accept", note="text"))
    assert bool(cache.world.refused) == is_refused
    loop = asyncio.create_task(reconciler.run())
    await until(lambda: not cache.world.refused)
    loop.cancel()
    assert any("/events/" in path for path in api.written) == is_refused


def test_a_reason_that_differs_only_in_a_port_or_an_id_changes_no_condition():
    cache, target = Cache(), WriteTarget("CarpGroup", "lan-1")
    for error, is_new in ("from :4001, id a1-b", True), ("from :4002, id c-2d", False), ("exceeded quota", True):
        cache.set_refused(target, error)
        assert (cache.take_changes().services, cache.world.refused[target] == error) == (is_new, is_new)


async def test_a_write_that_a_missing_webhook_has_failed_does_not_wait_for_the_backoff():
    path = f"{OURS}/carpgroups/lan-1"
    api, cache, reconciler = await service_with_refused(path)
    (refusal,) = reconciler._refusals._refusals.values()
    refusal.error.status = 500
    api.refused.clear()
    cache.give_back(Changes(services=True))
    await rounds(reconciler)
    assert path in api.written


@pytest.mark.parametrize("enabled", [True, False])
async def test_refused_labels_count_only_while_the_option_is_on(enabled):
    api, cache = PickyApi(), Cache()
    body = node("a", "10.77.0.1", labels={"address.kubecarp.io/10.77.0.100": "true"})
    body["metadata"] |= {"uid": "a", "resourceVersion": "1"}
    cache.put(Kind.NODE, body)
    api.objects["/api/v1/nodes/a"] = body
    api.merge = api.store
    api.status = 403
    api.refused.add("/api/v1/nodes/a")
    labels = NodeLabels(api, cache, enabled=enabled)
    assert await labels._update_labels()
    assert list(map(str, cache.world.refused)) == ["labels of Node a"] * enabled
    api.refused.clear()
    assert not await labels._update_labels()
    assert not cache.world.refused


def with_outage(cache, outage):
    """Add an outage to the stored status of the only group, and return that group."""
    (group,) = cache.world.groups.values()
    status = structs.replace(group.status, unserved=(read(Outage, outage),))
    cache.world.groups[group.name] = replace(group, status=status)
    return cache.world.groups[group.name]


async def test_a_service_whose_group_gets_no_key_is_told_the_reason():
    _, cache, _ = await service_with_refused("/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-lan-1")
    outage = {"reason": "NoMaster", "message": "no member has the addresses"}
    group = with_outage(cache, outage)
    (write,) = plan_unserved(cache.world, (), dict.fromkeys(group.addresses, group), "2026-03-01T12:00:00Z")
    assert "lan-1 has no master, because the API server refuses to write the key" in write.condition.message


async def test_a_new_service_whose_group_gets_no_key_waits_with_the_reason(monkeypatch):
    monkeypatch.undo()
    monkeypatch.setattr("carp_operator.services.probes._OVERDUE_S", 0.0)
    _, cache, _ = await service_with_refused("/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-lan-1")
    service = cache.world.services["default/web"]
    assert (service.addresses, service.condition.reason) == ((), "WriteRefused")
    assert "kubecarp-key-lan-1 cannot be written" in service.condition.message


async def test_the_outage_of_a_group_is_written_to_its_service():
    api, cache, reconciler = await service_with_refused("/no/such/path")
    with_outage(cache, {"reason": "NoMaster", "message": "why"})
    cache.give_back(Changes(services=True))
    await reconciler._reconcile()
    conditions = api.written["/api/v1/namespaces/default/services/web/status"]["status"]["conditions"]
    assert ("kubecarp.io/Unserved", "NoMaster") in [(one["type"], one["reason"]) for one in conditions]


async def test_a_refused_key_does_not_hold_up_a_roll_call():
    api = PickyApi()
    cache, reconciler = small_world(api)
    api.refused.add("/api/v1/namespaces/kubecarp-system/secrets/kubecarp-key-first")
    put_group(api, cache, "first", "10.77.0.100")
    ring = cache.world.groups["first"], KeyRing(sign="key-1", keys={"key-1": b"k"}, owner="group-first")
    await reconciler._apply(
        Plan(rings=(ring,), carp_nodes=(CarpNodeWrite(name="a", owner_uid="node-a", groups=(), roll_call=1),))
    )
    assert api.written[f"{OURS}/carpnodes/a"]["spec"]["rollCall"] == 1
