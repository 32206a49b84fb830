"""The parts of the detour on a kernel in memory: when they write, keep and remove their tables."""

import threading
from collections import Counter

import pytest

from carp_common.documents.departure import DEPARTURE_FILE, REMOVED, REPLACED
from carp_common.documents.detour_view import Endpoint, Frontend, Host, Spread, Subnet, View, packed
from carp_common.documents.schema import write
from carp_common.kernel import netlink
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid.translator import Translator
from carp_detour.egress.part import EgressPart
from carp_detour.forward.drainer import Drainer
from carp_detour.forward.spreader import Spreader
from carp_detour.kernel.access import Kernel
from carp_detour.kernel.leases import Lease
from carp_detour.kernel.uplink import Uplink
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, ProbeResults, Silence
from carp_detour.reset.resetter import Resetter
from carp_detour.worker import Worker
from lab.hosts.namespace import wait_until
from unit.detour.fake_node import FakeChangeFlag

VIP, OTHER = "10.0.0.100", "10.0.0.2"
PODS = Endpoint(packed("10.1.0.1"), 80, "a"), Endpoint(packed("10.1.0.2"), 80, "b")
VIEW = View(
    "a",
    (Host("a", ("10.0.0.1",)), Host("b", (OTHER,))),
    frontends=(Frontend("default/web", packed(VIP), 6, 80, PODS),),
    addresses=(VIP,),
    subnets=(Subnet(packed("10.0.0.1"), 24),),
    spread=(Spread((VIP,), ("a", "b")),),
)
HEALTHY = HostSnapshot({"b": HostStatus(HostState.ALIVE)}, probes=ProbeResults(frozenset([OTHER]), frozenset([OTHER])))
SILENT = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.MISSING)})
NFTABLES = 10


class Tables(Netfilter):
    """Knows which IPv4 and inet tables exist. They have no rules, and conntrack is empty."""

    def __init__(self):
        super().__init__()
        self.handles = {}
        self.writes = Counter()
        self.error = None
        self.uplink = Uplink()

    def kernel(self):
        flag = FakeChangeFlag(lambda: (dict(self.handles), self.uplink))
        addresses = [(2, packed(VIP))]
        return Kernel(lambda: self, addresses.copy, tuple, lambda *_: self.uplink, lambda _: False, lambda: flag)

    def commit(self, messages):
        if self.error:
            raise self.error
        requests = [_parse(message) for message in netlink.split(b"".join(messages))]
        self.writes.update({table for _, table in requests})
        for kind, table in requests:
            if kind == nft.NEWTABLE:
                self.handles.setdefault(table, str(self.writes.total()).encode())
            elif kind == nft.DELTABLE:
                del self.handles[table]

    def generation(self):
        return b""

    def dump(self, request, *, skip=4):
        kind, table = _parse(request)
        if kind == nft.GETTABLE:
            if table not in self.handles:
                raise FileNotFoundError
            yield self.handles[table]


def _parse(request):
    (message,) = netlink.messages(request)
    if message.kind >> 8 != NFTABLES:
        return None, ""
    name = dict(netlink.attributes(message.body[4:]))[nft.TABLE_NAME].rstrip(b"\0").decode()
    return message.kind & 0xFF, name.removeprefix("kubecarp-") + "6" * (message.body[0] == nft.IPV6)


@pytest.fixture
def tables(monkeypatch):
    made = Tables()
    monkeypatch.setattr(Lease, "renew", lambda *_: None)
    monkeypatch.setattr("carp_detour.kernel.forward_mark.legacy_table", lambda *_: b"")
    return made


def resetter(kernel):
    return Resetter(Translator(kernel), kernel)


PARTS = pytest.mark.parametrize(
    "make, snapshot, name",
    [
        (Translator, SILENT, "pods"),
        (Spreader, HEALTHY, "slots"),
        (Spreader, HEALTHY, "own-pods"),
        (resetter, HEALTHY, "waiting"),
    ],
)


@PARTS
def test_a_table_is_written_once_again_after_a_flush_and_is_removed_at_the_end(tables, make, snapshot, name):
    part = make(tables.kernel())
    part.update(VIEW, snapshot)
    writes = tables.writes[name]
    part.tick()
    assert tables.writes[name] == writes > 0
    del tables.handles[name]
    part.tick()
    part.tick()
    assert tables.writes[name] == 2 * writes
    part.close(VIEW)
    assert not tables.handles


@PARTS
def test_a_table_of_an_earlier_process_is_removed_if_nothing_needs_it(tables, make, snapshot, name):
    tables.handles[name] = b"old"
    make(tables.kernel()).update(View("a"), snapshot)
    assert not tables.handles


def test_a_write_that_the_kernel_refuses_is_reported_and_repeated(tables):
    part = resetter(tables.kernel())
    tables.error = PermissionError(1, "Operation not permitted")
    part.update(VIEW, HEALTHY)
    assert "Operation not permitted" in write(part.status())["problems"][0]
    tables.error = None
    part.tick()
    assert (write(part.status()), set(tables.handles)) == ({}, {"waiting"})


def test_an_address_on_a_bridge_is_not_spread(tables):
    tables.uplink = Uplink(is_bridge=True)
    part = Spreader(tables.kernel())
    part.update(VIEW, HEALTHY)
    assert "on a bridge" in write(part.status())["spread"][0]["problem"]
    assert "slots" not in tables.handles


@pytest.mark.parametrize("is_replaced", [True, False])
def test_the_ring_begins_without_a_renewal_and_outlives_only_a_pod_that_is_replaced(tables, tmp_path, is_replaced):
    part = Drainer(tmp_path, tables.kernel())
    part.update(VIEW, HEALTHY)
    wait_until(lambda: part.rings, 10, "the ring is written")
    (tmp_path / DEPARTURE_FILE).write_bytes(REPLACED if is_replaced else REMOVED)
    part.close(VIEW)
    assert ("older" in tables.handles) == is_replaced


def test_an_error_of_the_drainer_is_a_handover_warning(tables, tmp_path):
    def fail():
        raise OSError("no addresses")

    part = Drainer(tmp_path, tables.kernel()._replace(local_addresses=fail))
    part.update(VIEW, HEALTHY)
    status = wait_until(lambda: write(part.status()), 10, "the drainer reports")
    part.close(None)
    assert (
        status["handoverWarnings"] == status["problems"] == ["open connections may break in a handover: no addresses"]
    )


def test_the_rules_of_egress_stay_while_the_view_has_a_problem(tables, tmp_path):
    tables.handles["egress"] = b"old"
    (tmp_path / DEPARTURE_FILE).write_bytes(REPLACED)
    for problem, expected in (("the agent is silent", {"egress"}), ("", set())):
        part = EgressPart(tmp_path, tables.kernel())
        part.update(View("a", problem=problem), HEALTHY)
        wait_until(lambda expected=expected: set(tables.handles) == expected, 10, "the table is as expected")
        part.close(None)
        assert set(tables.handles) == expected


def test_a_worker_runs_a_step_after_a_wake_during_the_last_one_and_then_finishes():
    calls = []
    second_step = threading.Event()

    def step():
        calls.append("step")
        if len(calls) == 1:
            worker.wake()
        else:
            second_step.set()

    worker = Worker("test", step, lambda: calls.append("finish"))
    worker.wake()
    assert second_step.wait(10)
    worker.stop()
    assert calls == ["step", "step", "finish"]


def test_a_service_with_an_endpoint_of_an_unknown_node_is_named_before_a_host_dies():
    translator = Translator(Tables().kernel())
    translator.update(VIEW._replace(unknown_nodes=("default/web",)), HEALTHY)
    assert write(translator.status())["skippedServices"] == [{"name": "default/web", "reason": "UnknownNode"}]
