"""The cluster of `make bench-scale`: a real API server and operator, the Services, and the agents of the nodes."""

import contextlib
import http.client
import json
import os
import signal
import socket
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

from bench.scale_groups import condition, say
from bench.scale_layout import NEW_POD_S, SELECTED, Layout, node_address, node_name, pool
from bench.scale_stubs import first_orders
from carp_agent import files
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.sidecar import MALLOC
from lab.kube.cluster import AGENT_ACCOUNT, OPERATOR_ACCOUNT, rights
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane
from lab.kube.groups import CARP_NODE
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.pki import kubeconfig
from lab.kube.sealing import PUBLIC_KEY

LONG_S = 900.0
QUIET_S = 6.0
"""After a slow round, the operator rests for up to five seconds."""
TOKEN_S = 4 * 3600
_LIMIT_STEP_S = 0.03
_LIMIT_BURST_S = 0.05
_ETCD_BYTES = "etcd_debugging_mvcc_total_put_size_in_bytes"


def processor_s(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid, field="RssAnon"):
    return int(Path(f"/proc/{pid}/status").read_text().partition(f"{field}:")[2].split()[0]) / 1024


class ScaleCluster:
    """Runs the release in the folder ``tree`` until ``stack`` closes. The pool exists only after ``create_pool``."""

    def __init__(self, stack, tree, size, *, has_real_node):
        self.tree = tree
        self.size = size
        self.pool = pool(size)
        self.layout = Layout(size, has_real_node=has_real_node)
        crds = [yaml.safe_load(path.read_text()) for path in tree.glob("charts/kubecarp/files/crds/*.yaml")]
        self.plane = stack.enter_context(contextlib.closing(ControlPlane(crds)))
        self.api = self.plane.api
        self._folder = self.plane.directory / "agents"
        self._create_objects()
        self.operator = self._start_operator()
        wait_until(lambda: len(self.api.list(CARP_NODE)) == size.nodes, LONG_S, "each node has a CarpNode", 1)
        pods = self.layout.nodes_by_address()
        self.orders = first_orders(size.members, pods) | {"number": 0}
        self.order(nodes=size.nodes, has_real_node=has_real_node, public_key=PUBLIC_KEY)
        self.order(on_real_node=list(pods) if has_real_node else [], watches=False, is_setting_up=False, successors=[])
        argv = [sys.executable, "-m", "bench.scale_agents", str(self._folder), LOCAL_SERVER]
        # The simulated agents depend on the internals of the real one, so each release brings its own.
        paths = {"PYTHONPATH": f"{tree}/sidecar:{tree}/operator:{tree}/tests"}
        self._agents = self.plane.namespace.start(argv, self._folder / "log", paths)
        wait_until(lambda: self.counts()["reports"] >= size.nodes - 1, LONG_S, "the agents report", 1)
        say("the nodes and the Services exist")

    def _create_objects(self):
        self.plane.add_namespace(NAMESPACE)
        for body in rights():
            self.api.apply(body)
        for node in range(self.size.nodes):
            name = node_name(node)
            self.plane.add_node(name, node_address(node), labels=SELECTED if node < self.size.selected else {})
            self.plane.add_pod(name, NAMESPACE, name, AGENT_ACCOUNT)
            self.plane.credentials(self.account(node), AGENT_ACCOUNT, NAMESPACE, name, TOKEN_S)

        def create(numbers):
            with contextlib.closing(self.api.copy()) as api:
                for number in numbers:
                    api.create(self.layout.service(number))
                    api.create(self.layout.endpoint_slice(number))

        with ThreadPoolExecutor() as threads:
            list(threads.map(create, (range(first, self.size.services, 4) for first in range(4))))

    def _start_operator(self):
        token = self.plane.token(OPERATOR_ACCOUNT, NAMESPACE, seconds=TOKEN_S)
        config = kubeconfig(self.plane.directory / "operator.conf", LOCAL_SERVER, self.plane.ca, {"token": token})
        paths = {"PYTHONPATH": f"{self.tree}/operator:{self.tree}/sidecar"}
        return Operator(self.plane, config, self.plane.directory).start(environment=paths | MALLOC)

    def account(self, node):
        """The folder with the token and the CA of this node's agent."""
        return self._folder / node_name(node)

    def order(self, **changes):
        """Change what the stubs tell their agents. ``scale_agents.py`` and ``scale_stubs.py`` read these fields."""
        self.orders |= changes | {"number": self.orders["number"] + 1}
        files.replace(str(self._folder / "orders.json"), json.dumps(self.orders).encode())

    @contextlib.contextmanager
    def ordering_later(self, delay_s, **changes):
        """Give these orders after a delay. The block does not end earlier."""
        timer = threading.Timer(delay_s, self.order, kwargs=changes)
        timer.start()
        yield
        timer.join()

    def counts(self):
        """The reports of the stubs so far, and the bytes of their watches by resource."""
        if self._agents.poll() is not None:
            raise LabError(f"the agents have ended:\n{(self._folder / 'log').read_text()[-3000:]}")
        return Counter(json.loads(files.read(str(self._folder / "counts.json")) or "{}"))

    def named_masters(self):
        """The master in the status of each group that has changed, and when the agents' watch first showed it."""
        return json.loads(files.read(str(self._folder / "masters.json")) or "{}")

    def end_agents(self):
        """Free the processor of the stubs. Their last reports stay valid, because nothing changes their CarpNodes."""
        self._agents.kill()
        self._agents.wait()

    def create_pool(self):
        """Create the pool, and wait until all its groups are ready."""
        self.settle()
        # The operator writes each CarpNode several times. Reports of the earlier versions would only cost time.
        self._agents.send_signal(signal.SIGSTOP)
        self.order(is_setting_up=True)
        self.api.create(self.pool)
        wait_until(self._has_all_groups, LONG_S, "the CarpNodes have their groups", 2)
        self._agents.send_signal(signal.SIGCONT)
        say("the CarpNodes have their groups")

        def is_ready():
            self.counts()
            ready = condition(self.operator, "Ready")
            return ready > self.size.local and ready == condition(self.operator, "Programmed")

        wait_until(is_ready, LONG_S, "the groups are ready", 1)
        say("the groups are ready")
        self.settle()

    def _has_all_groups(self):
        entries = self.api.get(CARP_NODE, node_name(self.size.members - 1))["spec"]["groups"]
        return sum(len(entry["addresses"]) for entry in entries) == self.size.addresses

    def wait_reported(self):
        """Wait until the stubs have followed their orders, and the operator has followed their reports."""
        self.settle()
        wait_until(lambda: not self.has_unwritten_reports(), LONG_S, "all agents have reported", 0.5)
        self.settle()

    def end_set_up(self):
        """Start the watches of the agents, and let all agents write at once, as real ones do."""
        self.order(watches=True)
        self.wait_reported()
        self.order(is_setting_up=False)

    def has_unwritten_reports(self):
        counts = self.counts()
        return counts["order"] != self.orders["number"] or counts["unwritten"]

    def lost_leases(self):
        """How often the operator has lost its Lease."""
        return self.operator.log().count("the lease could not be renewed")

    @contextlib.contextmanager
    def limiting_the_api_server(self):
        """Suspend the API server whenever it has used more than ``size.cores``, for the duration of the block."""
        pid = self.plane.pid("kube-apiserver")
        ended = threading.Event()

        def limit():
            credit_s, used_s, now = 0.0, processor_s(pid), time.monotonic()
            while self.size.cores and not ended.wait(_LIMIT_STEP_S):
                used_before_s, before = used_s, now
                used_s, now = processor_s(pid), time.monotonic()
                credit_s += self.size.cores * (now - before) - (used_s - used_before_s)
                credit_s = min(credit_s, _LIMIT_BURST_S)
                os.kill(pid, signal.SIGCONT if credit_s > 0 else signal.SIGSTOP)
            os.kill(pid, signal.SIGCONT)

        with ThreadPoolExecutor(1) as thread:
            limiting = thread.submit(limit)
            try:
                yield
            finally:
                ended.set()
            limiting.result()

    def settle(self):
        """Wait until the operator has nothing more to write."""
        self.operator.settle(QUIET_S, LONG_S)

    def etcd_bytes(self):
        """What has been written to etcd so far."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1")) as connection:
            connection.sock = self.plane.namespace.call(socket.create_connection, ("127.0.0.1", 2379), 30)
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        return float(metrics.partition(f"\n{_ETCD_BYTES} ")[2].split()[0])

    def publish_pods(self, api, number):
        body = self.layout.endpoint_slice(number)
        patch = {"endpoints": body["endpoints"]}
        api.patch("discovery.k8s.io/v1/EndpointSlice", body["metadata"]["name"], patch, "default")
        self.order(pods=self.layout.nodes_by_address())

    @contextlib.contextmanager
    def replacing_pods(self):
        """Replace a pod behind an address every ``NEW_POD_S``, for the duration of the block."""
        ended = threading.Event()

        def replace():
            due = time.monotonic()
            with contextlib.closing(self.api.copy()) as api:
                while not ended.wait(due - time.monotonic()):
                    self.publish_pods(api, self.layout.replace_a_pod())
                    due += NEW_POD_S

        with ThreadPoolExecutor(1) as thread:
            replacing = thread.submit(replace)
            try:
                yield
            finally:
                ended.set()
            replacing.result()
