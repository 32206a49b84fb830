"""The leader and its Lease while lists fail or watches end.

tests/api has the tests with a real API server.
"""

import asyncio
import contextlib
import threading
import time
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest

from carp_operator import program, term
from carp_operator.controller.cache import Cache, Kind
from carp_operator.controller.watch import WatchError
from carp_operator.kube import lease as lease_module
from carp_operator.kube.api import Api, ApiError, Json, Listing
from carp_operator.metrics import Metrics
from carp_operator.settings import Settings

DEADLINE_S = 30.0
ENOUGH = 4


class HalfApi:
    """Has one object, the lease; lists are refused until ``lists`` is set."""

    def __init__(self) -> None:
        self.lists = False
        self.busy = False
        """The next list is refused."""
        self.held: Json = {"metadata": {"resourceVersion": "0"}, "spec": {}}
        self.renewals = 0
        self.renewed = threading.Event()
        """Often enough."""

    def get(self, path: str) -> Json:
        if path == "/apis":
            return {"groups": [{"name": "kubecarp.io"}]}
        if path == "/apis/kubecarp.io/v1alpha1":
            return {"resources": [{"name": "carpgroups"}, {"name": "carpnodes"}]}
        assert path.endswith("/leases/kubecarp-operator")
        return {**self.held, "spec": dict(self.held["spec"])}

    def replace(self, _path: str, body: Json) -> Json:
        self.renewals += 1
        if self.renewals == ENOUGH:
            self.renewed.set()
        self.held = {**body, "metadata": {"resourceVersion": str(self.renewals)}}
        return self.held

    def finish(self, listing: Listing) -> None:
        if self.busy:
            self.busy = False
            raise ApiError(429, "TooManyRequests", "try again later")
        listing.version = 1


class Watches:
    """Stands for kopf, with which test_watch.py tests the real ones. Each test ends them with ``end``."""

    begun: asyncio.Queue["Watches"]

    def __init__(self, api: HalfApi, cache: Cache, _wake: Any, relist: Callable[[], None], *_: Any) -> None:
        self.api = api
        self.cache = cache
        self.are_open = False
        self.has_listed = asyncio.Event()
        self.relist = relist
        self.end = asyncio.Event()

    async def run(self) -> None:
        if not self.api.lists:
            raise WatchError("the watches ended: carpgroups is forbidden")
        self.are_open = True
        self.has_listed.set()
        self.begun.put_nowait(self)
        await self.end.wait()
        raise WatchError("the watches ended: etcdserver: no leader")


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> HalfApi:
    Watches.begun = asyncio.Queue()
    monkeypatch.setattr(term, "Watches", Watches)
    monkeypatch.setattr(term, "_RELIST_PAUSE_S", 0.01)
    monkeypatch.setattr(program, "_RETRY_S", (0.01, 0.01))
    monkeypatch.setattr(lease_module, "RENEW_S", 0.02)
    monkeypatch.setattr(lease_module, "DURATION_S", 600)
    return HalfApi()


@pytest.fixture
async def leader(api: HalfApi) -> program._Leader:
    """It has the lease."""
    found = program._Leader(Settings(namespace="kubecarp", services=False), cast("Api", api), Metrics())
    assert found.lease
    assert found.readiness_error(), "not ready before it has asked for the lease"
    await found.lease.acquire()
    return found


@pytest.fixture
async def leading(leader: program._Leader) -> AsyncIterator["asyncio.Task[None]"]:
    """It works."""
    task = asyncio.create_task(leader.lead())
    yield task
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def begun() -> Watches:
    return await asyncio.wait_for(Watches.begun.get(), DEADLINE_S)


@pytest.mark.parametrize("was_ready", [True, False])
async def test_a_ready_replica_stays_ready_while_it_begins_to_lead(leader, monkeypatch, was_ready):
    if was_ready:
        assert leader.readiness_error() == ""
    monkeypatch.setattr(leader, "_run_term", asyncio.Event().wait)
    working = asyncio.create_task(leader._work())
    await asyncio.sleep(0)
    assert bool(leader.readiness_error()) is not was_ready
    monkeypatch.setattr(program, "_FIRST_READ_S", -1)
    assert "has not read" in leader.readiness_error()
    working.cancel()


async def test_a_new_leader_renews_the_lease_and_is_alive_while_it_imports_kopf(api, leader, monkeypatch):
    api.lists = True
    has_imported = threading.Event()
    monkeypatch.setattr(program, "import_module", lambda _name: has_imported.wait(DEADLINE_S))
    leading = asyncio.create_task(leader.lead())
    assert await asyncio.to_thread(api.renewed.wait, DEADLINE_S)
    assert (leader.liveness_error(), Watches.begun.empty()) == ("", True)
    has_imported.set()
    await begun()
    leading.cancel()
    await asyncio.wait([leading])


@pytest.mark.usefixtures("leading")
async def test_a_leader_keeps_the_lease_and_is_not_ready_until_the_first_lists_arrive(
    api: HalfApi, leader: program._Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert await asyncio.to_thread(api.renewed.wait, DEADLINE_S)
    assert "is forbidden" in leader.readiness_error()
    assert leader.world() is None
    assert leader.liveness_error() == "", "a restart would not help"
    api.lists = True
    await begun()
    assert leader.readiness_error() == leader.liveness_error() == ""
    assert leader.world() is not None
    monkeypatch.setattr(term, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 1000))
    assert "the loop hangs" in leader.liveness_error()


@pytest.mark.usefixtures("leading")
async def test_when_the_watches_end_a_new_term_begins_with_the_same_lease(
    api: HalfApi, leader: program._Leader, caplog: pytest.LogCaptureFixture
) -> None:
    api.lists = True
    first = await begun()
    known = leader.world()
    first.end.set()
    await begun()
    assert leader.world() is not known
    assert "the watches ended: etcdserver: no leader" in caplog.text
    assert api.held["spec"]["leaseTransitions"] == 1


async def test_a_term_ends_when_the_lease_goes_while_it_waits(api: HalfApi, leading: "asyncio.Task[None]") -> None:
    api.held["spec"]["holderIdentity"] = "two"
    await asyncio.wait_for(leading, DEADLINE_S)


@pytest.mark.usefixtures("leading")
@pytest.mark.parametrize("busy", [False, True])
async def test_objects_deleted_during_a_broken_watch_leave_the_cache(
    api: HalfApi, leader: program._Leader, busy: bool
) -> None:
    """kopf lists once more, but it does not say what is not there any more."""
    api.lists, api.busy = True, busy
    watches = await begun()
    watches.cache.put(Kind.SECRET, {"metadata": {"name": "mine", "uid": "1", "resourceVersion": "1"}})
    world = leader.world()
    assert world is not None
    assert "mine" in world.secrets
    watches.relist()
    async with asyncio.timeout(DEADLINE_S):
        while world.secrets:  # noqa: ASYNC110  nobody else tells
            await asyncio.sleep(0.01)


async def test_with_helm_values_a_standby_is_ready_only_once_it_has_seen_a_living_leader():
    stored = {"metadata": {"resourceVersion": "1"}, "spec": {"holderIdentity": "uninstalled"}}
    settings = Settings(namespace="kubecarp", values_config_map="kubecarp-values")
    standby = program._Leader(settings, SimpleNamespace(get=lambda _: stored), Metrics())
    for _ in range(2):
        await standby.lease._attempt()
        assert "Helm values" in standby.readiness_error()
    stored["metadata"]["resourceVersion"] = "2"
    await standby.lease._attempt()
    assert standby.readiness_error() == ""
