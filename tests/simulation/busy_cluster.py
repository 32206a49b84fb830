"""The operator's planners and the agents' main loops on a virtual clock, with an API server that takes its time.

The writes that are under way share the server's processor, and a write that has timed out still uses it. The costs
are those of 50 nodes with a spread pool, although the cluster has fewer groups to keep the tests quick.
"""

import contextlib
import math
import random
from collections import Counter, deque
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace

from bench.scale_agents import Absent, Node
from bench.scale_layout import Layout, Size, node_address, node_name, pool, virtual_ip
from bench.scale_stubs import first_orders, master_of
from carp_agent import agent
from carp_agent.errors import ApiError
from carp_agent.kube.kubeapi import REQUEST_TIMEOUT_S
from carp_common.runtime import backoff
from carp_common.runtime.inbox import Inbox
from carp_common.runtime.logs import Log
from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld
from lab.fakes.watched import watched_node

CARP_NODE_BYTES = 77_000
COSTS_S = {Kind.CARP_NODE: 0.185, Kind.GROUP: 0.056, Kind.SECRET: 0.005, Kind.SERVICE: 0.005}
"""The processor time of one write."""
CORES = 0.27
"""What a third of a core has left beside probes and lists."""
OPERATOR_WRITERS = 4
STEP_S = 0.1
SERVICES = 6


class TimeIsUp(Exception):
    pass


@dataclass
class Write:
    left_s: float
    store: object
    began: float
    answer: object = None
    """The callback for the result of a report. It is None for the operator, and after a timeout."""


class Pod(Inbox):
    """The inbox, the watcher and the connection of one agent. An ``old`` one neither omits nor paces, as in 0.9.0."""

    def __init__(self, cluster, number, *, is_old):
        super().__init__()
        self.name = node_name(number)
        self.node_count = cluster.size.nodes
        self.wakes_at = 0.0
        self._cluster = cluster
        self._is_old = is_old
        self._seen = None
        self._patch = None
        self.probe = Absent(error="", cut_off_since=math.inf)
        self._probe_at = cluster.now + cluster.random.random()

    def take(self, timeout_s):
        if messages := super().take(0):
            return messages
        if self._cluster.now >= self.wakes_at:
            self.wakes_at = math.inf
            return {}
        self.wakes_at = self._cluster.now + max(timeout_s, STEP_S / 2)
        raise TimeIsUp

    def step(self):
        self._probe()
        body = self._cluster.objects[Kind.CARP_NODE][self.name]
        if body is not self._seen and self._cluster.is_up:
            self._seen = body
            spec = {key: value for key, value in body["spec"].items() if key != "omitMasterOf" or not self._is_old}
            uid, generation = body["metadata"]["uid"], body["metadata"]["generation"]
            self.node.agent.found(
                watched_node(self.name, uid, generation, spec, body.get("status", {}), CARP_NODE_BYTES)
            )
        if self._messages or self._cluster.now >= self.wakes_at:
            with contextlib.suppress(TimeIsUp):
                self.node.agent.run()

    def _probe(self):
        """Notice a change of the API server within a second, like the real probe while it fails."""
        if self._cluster.now < self._probe_at:
            return
        self._probe_at = self._cluster.now + 1 + self._cluster.random.uniform(-STEP_S, STEP_S)
        error = "" if self._cluster.is_up else "connection refused"
        if error != self.probe.error:
            self.probe.error = error
            self.wakes_at = 0.0
            if not error:
                self.node.agent.reached()

    def request(self, _method, _path, patch, **_):
        self._patch = patch

    def do(self, worker, kind, job):
        worker.busy = True
        result = job()
        if kind == "written":
            self._cluster.report(self.name, self._patch[1]["value"], lambda error: self.put(kind, (result[0], error)))
        else:
            self.put(kind, result)

    def hurry(self):
        pass

    run = close = hurry


class BusyCluster(ServiceWorld):
    """``old`` are the numbers of the nodes with an old agent. The pool exists only after ``create_pool``."""

    def __init__(self, monkeypatch, nodes, *, old=(), marks_pods=False, seed=0):
        self.random = random.Random(seed)
        monkeypatch.setattr(backoff, "os", SimpleNamespace(urandom=self.random.randbytes))
        self._queue = None
        super().__init__(nodes=())
        self.size = Size(nodes, SERVICES, SERVICES, SERVICES // 2, 0)
        self.orders = first_orders(nodes, Layout(self.size, has_real_node=False).nodes_by_address())
        self.orders |= {"public_key": "public", "is_setting_up": False, "has_client_lists": True}
        self.is_up = True
        self.cores = math.inf
        self._under_way = []
        self._planned = (0, 0.0)
        self.forget_counts()
        for number in range(nodes):
            self.add_node(node_name(number), node_address(number))
        self.agents.clear()
        self.reconcile()
        self._queue = deque()
        monkeypatch.setattr(agent, "time", SimpleNamespace(monotonic=lambda: self.now, time=lambda: self.now))
        monkeypatch.setattr(agent, "start_thread", lambda *_: None)
        monkeypatch.setattr(agent, "sidecar", Absent())
        monkeypatch.setattr(agent.Worker, "start", lambda _: None)
        monkeypatch.setattr(agent.Worker, "do", lambda worker, *job: worker._inbox.do(worker, *job))
        monkeypatch.setattr("carp_agent.report.gateways.default_gateways", list)
        self.pods = [self._start_pod(monkeypatch, number, number in old, marks_pods) for number in range(nodes)]
        self.run(1)

    def _start_pod(self, monkeypatch, number, is_old, marks_pods):
        pod = Pod(self, number, is_old=is_old)
        with monkeypatch.context() as patch:
            for part in ("Inbox", "Watcher", "ApiConnection"):
                patch.setattr(agent, part, lambda *_: pod)
            patch.setattr(agent, "ApiProbe", lambda *_: pod.probe)
            patch.setattr(agent, "Options", partial(agent.Options, detour_always_probe=marks_pods))
            pod.node = Node(number, None, self.orders, Log("error"))
        if is_old:
            pod.node.agent._reporter.pacer.report_at = lambda *_, **__: 0.0
        return pod

    def create_pool(self):
        spec = pool(self.size)["spec"]
        self.pool("lan", *spec["addresses"], spread=spec["spread"])
        for number in range(SERVICES):
            local = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 31000 + number}
            self.service(
                f"web-{number}", loadBalancerIP=virtual_ip(number), **local if number < self.size.local else {}
            )

    def forget_counts(self):
        self.most_at_once = 0
        """The highest number of reports that have been under way together."""
        self.timeouts = 0
        self.reports = Counter()
        self.service_versions = self._service_versions()

    @property
    def rewritten_services(self):
        return {name for name, _ in self._service_versions() - self.service_versions}

    def _service_versions(self):
        return {(name, body["metadata"]["resourceVersion"]) for name, body in self.objects[Kind.SERVICE].items()}

    def order(self, **changes):
        self.orders = self.orders | changes
        for pod in self.pods:
            pod.node.follow(self.orders)

    def masters(self):
        """The number of the node that really is master of each group."""
        entries = self.objects[Kind.CARP_NODE][node_name(0)]["spec"]["groups"]
        return {entry["name"]: master_of(entry, self.orders) for entry in entries}

    def names_all_masters(self):
        named = {name: self.status(name).get("master", {}).get("node") for name in self.objects[Kind.GROUP]}
        return bool(named) and named == {name: node_name(node) for name, node in self.masters().items()}

    def stored(self, number):
        return self.objects[Kind.CARP_NODE][node_name(number)]["status"]

    def run(self, seconds, until=lambda: False):
        """Let this much time pass, or less if ``until`` is true earlier. Return how much has passed."""
        began = self.now
        while self.now < began + seconds and not until():
            for pod in self.pods:
                if not pod.node.is_dead:
                    pod.step()
            if self.is_up:
                self._operate()
            self.now += STEP_S
            self._serve()
        return self.now - began

    def report(self, name, status, answer):
        if not self.is_up:
            answer(ApiError("connection refused", unreachable=True))
            return
        self.reports[name] += 1
        store = partial(self.write_status, Kind.CARP_NODE, name, status)
        self._under_way.append(Write(COSTS_S[Kind.CARP_NODE], store, self.now, answer))
        self.most_at_once = max(self.most_at_once, sum(bool(write.answer) for write in self._under_way))

    def _serve(self):
        share_s = STEP_S * self.cores / max(1, len(self._under_way))
        for write in self._under_way:
            write.left_s -= share_s
            if write.left_s <= 0 and write.store:
                write.store()
                if write.answer:
                    write.answer(None)
            elif write.answer and self.now - write.began >= REQUEST_TIMEOUT_S:
                self.timeouts += 1
                write.answer(ApiError("no answer"))
                write.answer = write.store = None
        self._under_way = [write for write in self._under_way if write.left_s > 0]

    def _operate(self):
        """Like the operator, write a few objects at a time, and plan when those are written and something is new."""
        writing = sum(bool(write.store) and not write.answer for write in self._under_way)
        version, again_at = self._planned
        if not writing and not self._queue and (version != self._version or self.now >= again_at):
            self._queue += ((Kind.SERVICE, write) for write in self.service_writes())
            waits_s = [self._service_plan.again_in_s, self.reconcile().again_in_s]
            self._planned = self._version, self.now + min((one for one in waits_s if one is not None), default=math.inf)
        limit = OPERATOR_WRITERS if math.isfinite(self.cores) else math.inf
        while self._queue and writing < limit:
            kind, store = self._queue.popleft()
            self._under_way.append(Write(COSTS_S[kind], store, self.now))
            writing += 1

    def plan_services(self):
        self._service_plan = super().plan_services()
        return self._service_plan

    def _write(self, step, lost):
        if self._queue is None:
            return super()._write(step, lost)
        self._queue += ((kind, write) for kind, _, write in step)
        return True
