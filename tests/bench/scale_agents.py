"""A program that runs the agents of many nodes in one process, with the code of the release on its PYTHONPATH.

    python -m bench.scale_agents FOLDER SERVER

Each agent has its real main loop, reporter, watcher and probe, so it decides itself what it writes and when. Only
what it would learn from its node is made up: the status of the sidecar and of the detour. A hundred views of the
cluster would not fit on two cores. So one real ``ViewFile`` runs, and each watch that it opens is opened again for
each node, which only counts the bytes.

The benchmark writes ``orders.json`` in FOLDER, and reads ``counts.json``.
"""

import contextlib
import json
import sys
import threading
import time
import zlib
from collections import Counter
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest import mock
from urllib.parse import urlsplit

from bench.scale_layout import INTERFACE, PREFIX_LENGTH, node_address, node_name
from carp_agent import __version__, agent, files, reporter
from carp_agent.configurator import Outcome
from carp_agent.document import Settings
from carp_agent.errors import ApiError
from carp_agent.kube.kubeapi import ApiHealth, Connection, Server
from carp_agent.view_file import ViewFile
from carp_common.logs import Log
from unit.fake_daemon import group_status, status_document

KUBE_PROXY_PORT = 10256
SLOTS = 512
ORDERS_S = 0.5
"""How often the orders are read."""
CONNECT_S = 0.05
"""The time between the watches of two nodes. Real agents do not all connect at the same moment."""
WRITERS = 3
"""How many reports are sent at a time. With all at once, each would time out on an API server with two cores."""


class Absent(SimpleNamespace):
    """A part of the agent that needs a real node. Each of its methods does nothing."""

    def __getattr__(self, _name):
        return lambda *_, **__: None


class Node:
    """A real agent, and the sidecar and the detour that it hears."""

    def __init__(self, number, server, orders, log):
        self._number = number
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
            report_pause_factor=0,  # The wait for one of the WRITERS would count as the server's latency.
        )
        with mock.patch.multiple(agent, **parts):
            self.agent = agent.Agent(options, log)
        self._callbacks["kube-proxy"]()
        self.follow(orders)
        threading.Thread(target=self.agent.run, daemon=True).start()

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
            entries = self._carp_node.groups if self._carp_node else []
            runs = self._number not in orders["stopped"]
            news = {"sidecar": self._sidecar(entries) if runs else None, "detour": self._detour(entries)}
            for part, status in news.items():
                if status != self._told.get(part, ()):
                    self._callbacks[part](status)
            self._told = news

    def _sidecar(self, entries):
        interface = {"name": INTERFACE, "state": "up", "addresses": [f"{node_address(self._number)}/{PREFIX_LENGTH}"]}
        config = {"generation": self._carp_node.generation if self._carp_node else 0, "problems": []}
        return status_document(*map(self._group, entries), version=__version__, config=config, interfaces=[interface])

    def _master_of(self, entry):
        orders = self._orders
        if _addresses(entry)[0] in orders["on_real_node"]:
            return 0
        moves = int(entry["name"] in orders["moved"])
        if _is_local(entry):
            return orders["pods"][_addresses(entry)[0]][1 + moves]
        return 1 + zlib.crc32(entry["name"].encode()) % (orders["nodes"] - 2) + moves

    def _group(self, entry):
        master = self._master_of(entry)
        is_master = master == self._number
        status = group_status(
            entry["name"],
            version=entry["version"],
            vhid=entry["vhid"],
            advskew=entry["advskew"],
            interface=INTERFACE,
            source=node_address(self._number),
            state="MASTER" if is_master else "BACKUP",
            reason="nobody-there" if is_master else "started",
            master={"source": node_address(master), "local": is_master},
            addresses=[{"address": address, "held": is_master} for address in entry["addresses"]],
            health_checks=[{"name": check["name"], "passing": True} for check in entry.get("healthChecks", ())],
            confirmed_client_list={"state": "Working"} if self._orders["has_client_lists"] else None,
        )
        if _is_local(entry) and self._number not in self._orders["pods"][_addresses(entry)[0]]:
            demotion = {"total": 254, "excluded": False, "reasons": [{"name": "health:endpoint", "amount": 254}]}
            check = {"name": "endpoint", "passing": False, "message": "HTTP status 503", "http_status": 503}
            status |= {"fitness": "failing", "demotion": demotion, "health_checks": [check]}
        return status

    def _detour(self, entries):
        own = [entry for entry in entries if self._master_of(entry) == self._number]
        spread = [self._shares(entry, address) for entry in own for address in _addresses(entry)]
        return {"active": True, "probing": True} | ({"spread": spread} if spread else {})

    def _shares(self, entry, address):
        pods = Counter(self._orders["pods"][address])
        nodes = [{"name": node_name(node), "slots": SLOTS * count // pods.total()} for node, count in pods.items()]
        if not _is_local(entry):
            others = (node for node in range(self._orders["nodes"]) if node not in pods)
            nodes += [{"name": node_name(node), "slots": 0, "reason": "NoPod"} for node in others]
        return {"addresses": [address], "nodes": nodes}


def _is_local(entry):
    return any(check["name"] == "endpoint" for check in entry.get("healthChecks", ()))


def _addresses(entry):
    return [address.partition("/")[0] for address in entry["addresses"]]


class MirroredConnection(Connection):
    """Opens each watch once more for each of ``servers``, and adds their bytes to ``watched``, by resource."""

    def __init__(self, servers, watched):
        super().__init__(servers[0], ApiHealth(None), "view")
        self._servers = servers
        self._watched = watched

    def stream(self, path, **options):
        for number, server in enumerate(self._servers):
            threading.Thread(target=self._count, args=(number, server, path, options), daemon=True).start()
        return super().stream(path, **options)

    def _count(self, number, server, path, options):
        time.sleep(number * CONNECT_S)  # The watch begins at a resourceVersion, so it misses nothing.
        resource = urlsplit(path).path.rpartition("/")[2]
        connection = Connection(server, ApiHealth(None), "mirror")
        try:
            for line in connection.stream(path, **options):
                self._watched[number][resource] += len(line)
        except ApiError:
            self._watched[number]["broken watches"] += 1
        connection.close()


def main(folder, url):
    def read_orders():
        return json.loads((folder / "orders.json").read_text())

    def write_in_turn(*arguments, write=reporter.write):
        with writers:
            return write(*arguments)

    writers = threading.Semaphore(WRITERS)
    reporter.write = write_in_turn
    log = Log("warning")
    orders = read_orders()
    numbers = range(1 if orders["has_real_node"] else 0, orders["nodes"])
    accounts = [folder / node_name(number) for number in numbers]
    servers = [Server(url, token_file=f"{account}/token", ca_file=f"{account}/ca.crt") for account in accounts]
    nodes = [Node(number, server, orders, log) for number, server in zip(numbers, servers, strict=True)]
    watched = [Counter() for _ in servers]
    view = ViewFile(str(folder), node_name(0), partial(MirroredConnection, servers, watched), log, cluster_ips=False)
    while True:
        time.sleep(ORDERS_S)
        if (newer := read_orders()) != orders:
            if newer["watches"] and not orders["watches"]:
                view.start()
            orders = newer
            for node in nodes:
                node.follow(orders)
        reports = sum(node.agent.stats.reports["ok"] for node in nodes)
        failed = sum(node.agent.stats.reports["failed"] for node in nodes)
        unwritten = sum(node.agent._reporter.due < time.monotonic() for node in nodes)
        own_counts = Counter(reports=reports, failed=failed, unwritten=unwritten)
        counts = sum((Counter(dict(one)) for one in watched), own_counts)
        with contextlib.suppress(FileNotFoundError):  # The benchmark has ended.
            files.replace(str(folder / "counts.json"), json.dumps(counts).encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
