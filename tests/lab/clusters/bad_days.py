"""A cluster in daily use, with clients that count their failures and a person who reads the status."""

import contextlib
import json
import subprocess
import time

from lab.clusters.real_cluster import READY_S
from lab.clusters.spread import wait_serving
from lab.clusters.survival import wait_node_ports
from lab.hosts.namespace import wait_until
from lab.kube.plugin import plugin
from lab.kube.services import SERVICE, addresses_of, carp_pool
from lab.traffic.connections import NewConnections, OpenConnections, Repeating, open_connection
from lab.traffic.web_server import ask, wait_served, wait_web_servers, web_server, web_service

SERVICES = {"plain": "None", "spread": "TCP"}


def serve(cluster):
    """Creates the Services, which ask for no address. Returns their addresses once all is well."""
    cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140"), web_server())
    wait_web_servers(cluster)
    for name, spread in SERVICES.items():
        cluster.apply(web_service(name, annotations={"kubecarp.io/spread": spread}))
    return wait_well(cluster)


def addresses(cluster):
    return {name: "".join(addresses_of(cluster.api.get(SERVICE, name, "default"))) for name in SERVICES}


def wait_well(cluster):
    wait_until(lambda: all(addresses(cluster).values()), READY_S, "the Services have addresses", 0.3)
    found = addresses(cluster)
    wait_web_servers(cluster)
    for address in found.values():
        wait_served(cluster, address)
    wait_serving(cluster, found["spread"], len(cluster.nodes))
    # After an outage of the API server, kube-proxy can need a minute to learn of new pods.
    # An address shows only the kube-proxy of its present master, so ask each node.
    for name in SERVICES:
        wait_node_ports(cluster, name)
    wait_until(lambda: all(ask(cluster, one) for one in 15 * [*found.values()]), READY_S, "all requests succeed", 1)
    wait_until(lambda: status(cluster)["healthy"], READY_S, "the status is green", 1)
    return found


@contextlib.contextmanager
def firewall(node, *chains):
    node.run("nft", f"table inet owner {{ {'; '.join(chains)}; }}")
    try:
        yield
    finally:
        node.run("nft", "delete table inet owner")


def _plugin(cluster, *words):
    return cluster.client.namespace.command(plugin(cluster.plane.admin, *words))


def status(cluster):
    done = subprocess.run(_plugin(cluster, "status", "-o", "json"), capture_output=True, timeout=60, check=False)
    return json.loads(done.stdout or '{"healthy": false, "headline": "no answer"}')


def sentences(document):
    parts = (part for kind in ("groups", "nodes", "services", "pools", "pods") for part in document.get(kind, ()))
    return [f"{part['name']}: {one['sentence']}" for part in parts for one in part["findings"]]


class _Reader(Repeating):
    _every_s = 3.0

    def __init__(self, cluster):
        self._cluster = cluster
        self.seen = []

    def _step(self):
        asked_at = time.monotonic()
        self.seen.append((asked_at, status(self._cluster)))

    def _close(self):
        pass


class _New(NewConnections):
    _every_s = 0.2


class _Open(OpenConnections):
    _every_s = 0.3


class Day:
    """Counts during a ``with`` block. The results are complete after it."""

    def __init__(self, cluster, targets):
        self._client = cluster.client.namespace
        self._targets = targets
        self._reader = _Reader(cluster)

    def __enter__(self):
        self.began = time.monotonic()
        self.services = 6 * list(self._targets)
        self.nodes = []
        with contextlib.ExitStack() as stack:  # After an error here, a running client would keep pytest from ending.
            self._open = stack.enter_context(_Open(self._client))
            for name in self.services:
                connection, node = open_connection(self._client, self._targets[name])
                self._open.add(connection)
                self.nodes.append(node)
            self._new = [stack.enter_context(_New(self._client, one)) for one in self._targets.values()]
            stack.enter_context(self._reader)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        with self._stack:
            self.lost = len(self._open.lost())
        calls = [call for one in self._new for call in one.calls]
        self.failed_at = sorted(call.began - self.began for call in calls if not call.answered)
        self.statuses = [(at - self.began, document) for at, document in self._reader.seen]
        self.alarms = [sentences(document) for _, document in self.statuses if not document["healthy"]]
        span = f" ({self.failed_at[0]:.0f} to {self.failed_at[-1]:.0f} s)" if self.failed_at else ""
        print(f"lost {self.lost} of {self._open.count}; failed {len(self.failed_at)} of {len(calls)}{span}")
        print(f"green while clients fail: {self.green_in_vain_s():.0f} s")
        last = None
        for at, document in self.statuses:
            if last != (last := document["headline"]):
                print(f"  {at:3.0f} s: {last}", *(f"\n         {text[:170]}" for text in sentences(document)[:4]))

    def green_in_vain_s(self):
        """The longest time for which clients had been failing, in every 3 s, when the status was green."""
        longest_s = 0.0
        for at in (at for at, document in self.statuses if document["healthy"]):
            since = at
            for failed_at in reversed([one for one in self.failed_at if one <= at]):
                since = failed_at if since - failed_at < 3 else since
            longest_s = max(longest_s, at - since)
        return longest_s
