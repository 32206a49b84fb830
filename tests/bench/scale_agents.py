"""A program that runs the agents of many nodes in one process, with the code of the release on its PYTHONPATH.

    python -m bench.scale_agents FOLDER SERVER

Each agent has its real main loop, reporter, watcher and probe, so it decides itself what it writes and when. Only
what it would learn from its node is made up, by ``scale_stubs.py``. A hundred views of the cluster would not fit
on two cores. So one real ``ViewFile`` runs, and each watch that it opens is opened again for each node, which only
counts the bytes.

The benchmark writes ``orders.json`` in FOLDER, and reads ``counts.json`` and ``masters.json``.
"""

import contextlib
import json
import sys
import threading
import time
from collections import Counter
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest import mock
from urllib.parse import urlsplit

from bench.scale_layout import node_name
from bench.scale_stubs import detour_status, sidecar_status
from carp_agent import agent, files
from carp_agent.apply.configurator import Outcome
from carp_agent.apply.document import Settings
from carp_agent.errors import ApiError
from carp_agent.kube.kubeapi import ApiConnection, ApiHealth, Server
from carp_agent.report import reporter
from carp_agent.view.view_file import ViewFile
from carp_common.documents.schema import read
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.logs import Log

KUBE_PROXY_PORT = 10256
ORDERS_S = 0.1
"""How often the orders are read."""
CONNECT_S = 0.05
"""The time between the watches of two nodes. Real agents do not all connect at the same moment."""
SET_UP_WRITERS = 3
"""How many reports are sent at a time during the set-up, which would otherwise jam the API server."""


class Absent(SimpleNamespace):
    """A part of the agent that needs a real node. Each of its methods does nothing."""

    def __getattr__(self, _name):
        return lambda *_, **__: None


class Node:
    """A real agent, and the sidecar and the detour that it hears. The caller runs ``agent``."""

    def __init__(self, number, server, orders, log):
        self.number = number
        self._orders = orders
        self._carp_node = None
        self._lock = threading.Lock()
        self._told = {}
        self._callbacks = {}
        configurator = Absent(apply=self._apply, key_chain=SimpleNamespace(public_key=orders["public_key"]))
        parts = {
            "Configurator": lambda *_: configurator,
            "StatusFollower": partial(self._listen, "sidecar"),
            "DetourStatus": partial(self._listen, "detour"),
            "KubeProxyDetector": partial(self._listen, "kube-proxy"),
            "ViewFile": lambda *_, **__: Absent(backends=None),
            "LocalPodsMonitor": lambda *_: Absent(changes={}),
            **dict.fromkeys(
                ("ForwardingMonitor", "PodHints", "Departure", "ConntrackTable"), lambda *_, **__: Absent()
            ),
        }
        options = agent.Options(
            server,
            Settings(node_name(number), metrics_address="", probe_port=0),
            config="unused",
            control_socket="unused",
            gone_after_s=30,
            detour_folder="unused",
            kube_proxy_port=KUBE_PROXY_PORT,
        )
        self._options = options
        with mock.patch.multiple(agent, **parts):
            self.agent = agent.Agent(options, log)
        self._callbacks["kube-proxy"]()
        self.follow(orders)

    def _listen(self, part, _where, callback, *_, **__):
        self._callbacks[part] = callback
        return Absent(needs_ipv6=False)

    def _apply(self, carp_node, _running):
        self._carp_node = carp_node
        self.follow(self._orders)
        return Outcome(reloaded=True)

    def follow(self, orders):
        """Tell the agent what these orders change on its node."""
        with self._lock:
            self._orders = orders
            # During the set-up, the wait for one of the writers would count as the server's latency.
            unpaused = replace(self._options, report_pause_factor=0)
            self.agent._options = unpaused if orders["is_setting_up"] else self._options
            if self.is_dead:
                return
            entries = self._carp_node.groups if self._carp_node else []
            generation = self._carp_node.generation if self._carp_node else 0
            news = {
                "sidecar": sidecar_status(self.number, entries, generation, orders),
                "detour": read(DetourReport, detour_status(self.number, entries, orders)),
            }
            for part, status in news.items():
                if status != self._told.get(part, ()):
                    self._callbacks[part](status)
            self._told = news

    @property
    def is_dead(self):
        return self.number in self._orders["dead"]

    def has_unwritten_news(self):
        """Whether the API server lacks something that the agent has heard. In its pause, an agent builds no report."""
        own = self.agent._reporter
        has_built = own._inputs and own._inputs.document == self._told["sidecar"]
        has_built = has_built and own._latest.detour == self._told["detour"]
        return not self.is_dead and not (has_built and own.settled)


class MirroredConnection(ApiConnection):
    """Opens each watch once more for each of ``servers``, and adds their bytes to ``watched``, by resource.

    ``masters`` gets the master that each group names, and since when. Polling would take time from a slow API server.
    """

    def __init__(self, servers, watched, masters):
        super().__init__(servers[0], ApiHealth(None), "view")
        self._servers = servers
        self._watched = watched
        self._masters = masters

    def stream(self, path, **options):
        for number, server in enumerate(self._servers):
            threading.Thread(target=self._count, args=(number, server, path, options), daemon=True).start()
        lines = super().stream(path, **options)
        return map(self._note_master, lines) if "/carpgroups" in path else lines

    def _note_master(self, line):
        group = json.loads(line)["object"]
        name = group.get("metadata", {}).get("name")
        master = group["status"].get("master", {}).get("node") if name and "status" in group else None
        if master and master != self._masters.get(name, [None])[0]:
            self._masters[name] = [master, time.monotonic()]
        return line

    def _count(self, number, server, path, options):
        time.sleep(number * CONNECT_S)  # The watch begins at a resourceVersion, so it misses nothing.
        resource = urlsplit(path).path.rpartition("/")[2]
        connection = ApiConnection(server, ApiHealth(None), "mirror")
        try:
            for line in connection.stream(path, **options):
                self._watched[number][resource] += len(line)
        except ApiError:
            self._watched[number]["broken watches"] += 1
        connection.close()


def main(folder, url):
    def read_orders():
        return json.loads((folder / "orders.json").read_text())

    def write(connection, report, write=reporter.write):
        while report.name in map(node_name, orders["dead"]):
            time.sleep(ORDERS_S)
        with set_up_writers if orders["is_setting_up"] else contextlib.nullcontext():
            return write(connection, report)

    set_up_writers = threading.Semaphore(SET_UP_WRITERS)
    reporter.write = write
    log = Log("warning")
    orders = read_orders()
    numbers = range(1 if orders["has_real_node"] else 0, orders["nodes"])
    accounts = [folder / node_name(number) for number in numbers]
    servers = [Server(url, token_file=f"{account}/token", ca_file=f"{account}/ca.crt") for account in accounts]
    nodes = [Node(number, server, orders, log) for number, server in zip(numbers, servers, strict=True)]
    for node in nodes:
        threading.Thread(target=node.agent.run, daemon=True).start()
    watched = [Counter() for _ in servers]
    masters = {}
    connect = partial(MirroredConnection, servers, watched, masters)
    view = ViewFile(str(folder), node_name(0), connect, log, cluster_ips=False)
    while True:
        time.sleep(ORDERS_S)
        if (newer := read_orders()) != orders:
            if newer["watches"] and not orders["watches"]:
                view.start()
            orders = newer
            # Real successors do not wait for the other nodes to compute their statuses.
            for node in sorted(nodes, key=lambda node: node.number not in orders["successors"]):
                node.follow(orders)
        reports = sum(node.agent.stats.reports["ok"] for node in nodes)
        failed = sum(node.agent.stats.reports["failed"] for node in nodes)
        unwritten = any(node.has_unwritten_news() for node in nodes)
        own_counts = Counter(reports=reports, failed=failed, unwritten=unwritten, order=orders["number"])
        counts = sum((Counter(dict(one)) for one in watched), own_counts)
        with contextlib.suppress(FileNotFoundError):  # The benchmark has ended.
            files.replace(str(folder / "counts.json"), json.dumps(counts).encode())
            files.replace(str(folder / "masters.json"), json.dumps(dict(masters)).encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
