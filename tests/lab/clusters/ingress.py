"""Traefik on every node of a cluster, in front of ``lab.traffic.web_server``, and clients that use or bypass it."""

import http.client
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import takewhile
from typing import NamedTuple

from lab.clusters.image import KUBECARP
from lab.clusters.real_cluster import READY_S, VIP
from lab.hosts.namespace import LabError, wait_until
from lab.kube.services import SERVICE
from lab.traffic.connections import SILENCE_S, Repeating, new_socket
from lab.traffic.web_server import web_service
from tools.programs import provide_traefik

PER_S = 10
PATIENCE_S = 3.0
_PORT = 8000
_TRIES = 25
_RBAC = "rbac.authorization.k8s.io"
_READS = {
    "": ["services", "secrets", "nodes", "namespaces", "configmaps"],
    "discovery.k8s.io": ["endpointslices"],
    "networking.k8s.io": ["ingresses", "ingressclasses"],
}
_FLAGS = (
    "--global.checknewversion=false",
    "--global.sendanonymoususage=false",
    f"--entrypoints.web.address=:{_PORT}",
    "--providers.kubernetesingress",
)
"""At its defaults, Traefik would ask its makers for a newer version."""
_NATIVE = {"traefik.ingress.kubernetes.io/service.nativelb": "true"}
"""Traefik connects to the ClusterIP of such a Service, and not to its pods."""


def _named(api_version, kind, **fields):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "traefik", "namespace": "default"}, **fields}


def _account():
    rules = [
        {"apiGroups": [group], "resources": resources, "verbs": ["get", "list", "watch"]}
        for group, resources in _READS.items()
    ]
    role = {"apiGroup": _RBAC, "kind": "ClusterRole", "name": "traefik"}
    subject = {"kind": "ServiceAccount", "name": "traefik", "namespace": "default"}
    return [
        _named("v1", "ServiceAccount"),
        _named(f"{_RBAC}/v1", "ClusterRole", metadata={"name": "traefik"}, rules=rules),
        _named(f"{_RBAC}/v1", "ClusterRoleBinding", metadata={"name": "traefik"}, roleRef=role, subjects=[subject]),
    ]


def _daemon_set():
    """The program is linked statically, so any image can run it from the disk of the node."""
    container = {
        "name": "traefik",
        "image": KUBECARP,
        "imagePullPolicy": "Never",
        "command": ["/traefik", *_FLAGS],
        "readinessProbe": {"tcpSocket": {"port": _PORT}, "periodSeconds": 2},
        "volumeMounts": [{"name": "program", "mountPath": "/traefik", "readOnly": True}],
    }
    volume = {"name": "program", "hostPath": {"path": str(provide_traefik())}}
    pod = {"serviceAccountName": "traefik", "containers": [container], "volumes": [volume]}
    labels = {"app": "traefik"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    return _named("apps/v1", "DaemonSet", spec={"selector": {"matchLabels": labels}, "template": template})


def _ingress():
    paths = [
        {"path": path, "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
        for path, name in (("/", "web"), ("/native", "native"))
    ]
    return _named("networking.k8s.io/v1", "Ingress", spec={"rules": [{"http": {"paths": paths}}]})


def traefik(port=80, annotations=None):
    """The objects of a Traefik at the address VIP. It routes / to the Service web, and /native through a ClusterIP."""
    front = web_service(
        "traefik",
        annotations=annotations,
        loadBalancerIP=VIP,
        selector={"app": "traefik"},
        ports=[{"port": port, "targetPort": _PORT}],
    )
    return [*_account(), _daemon_set(), _ingress(), front, web_service("native", type="ClusterIP", annotations=_NATIVE)]


def install(cluster):
    """Traefik gets the address VIP. The web servers get two Services without such an address."""
    cluster.apply(*traefik(), web_service("web", type="NodePort"))


def restart(cluster):
    """Replace the pods of Traefik, and wait until the new ones serve."""
    for step in "restart", "status":
        cluster.plane.run("kubectl", "rollout", step, "daemonset/traefik", timeout_s=2 * READY_S)
    wait_ways(cluster)


class Way(NamedTuple):
    """Where a client sends its request."""

    address: str
    port: int = 80
    path: str = "/"
    host: str = "web"


def ways(cluster, node):
    """By name, the ways to the web servers. The NodePort is that of ``node``."""
    node_port = cluster.api.get(SERVICE, "web", "default")["spec"]["ports"][0]["nodePort"]
    return {
        "Traefik": Way(VIP),
        "NodePort": Way(cluster[node].address, node_port),
        "nativelb": Way(VIP, path="/native"),
    }


def serving_nodes(cluster, service="web"):
    """The nodes whose pod is ready in the EndpointSlices of a Service."""
    slices = cluster.api.list(
        "discovery.k8s.io/v1/EndpointSlice", "default", labelSelector=f"kubernetes.io/service-name={service}"
    )
    return {
        endpoint["nodeName"] for one in slices for endpoint in one["endpoints"] or () if endpoint["conditions"]["ready"]
    }


def wait_ways(cluster, every_way=()):
    """Wait until no request fails, and all web servers answer on ``every_way``, by default on all of ``ways``.

    After a boot, a Pod names its former address for a while.
    """
    nodes = set(cluster.nodes)

    def reaches_all(way):
        answers = list(takewhile(bool, (request(cluster.client.namespace, way).node for _ in range(_TRIES))))
        return len(answers) == _TRIES and set(answers) == nodes

    wait_until(
        lambda: serving_nodes(cluster) == serving_nodes(cluster, "traefik") == nodes,
        2 * READY_S,
        "all pods are ready",
        0.5,
    )
    every_way = every_way or {way for node in nodes for way in ways(cluster, node).values()}
    wait_until(lambda: all(map(reaches_all, every_way)), READY_S, "all pods answer on every way", 0.5)


class Request(NamedTuple):
    """``node`` has answered. It is empty if the request has failed, and ``failure`` says how."""

    began: float
    source_port: int
    node: str
    failure: str


def request(namespace, way):
    """One request on a new connection. It fails without the status 200 within PATIENCE_S."""
    with new_socket(namespace, way.address, PATIENCE_S) as connection:
        began = time.monotonic()
        step = "connect"
        try:
            connection.connect((way.address, way.port))
            step = "answer"
            connection.sendall(f"GET {way.path} HTTP/1.0\r\nHost: {way.host}\r\n\r\n".encode())
            with http.client.HTTPResponse(connection) as response:
                response.begin()
                body = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return Request(began, connection.getsockname()[1], "", f"{step}: {type(error).__name__}")
        source_port = connection.getsockname()[1]
    if response.status != http.client.OK:
        return Request(began, source_port, "", f"status {response.status}")
    if time.monotonic() - began >= PATIENCE_S:
        return Request(began, source_port, "", "too slow")
    return Request(began, source_port, body, "")


class Requests(Repeating):
    """Sends PER_S independent requests a second for ``seconds``. ``made`` is complete after the ``with`` block."""

    _every_s = 1 / PER_S

    def __init__(self, namespace, way, seconds):
        self.made = []
        self._count = round(seconds * PER_S)
        self._namespace = namespace
        self._way = way
        self._pool = ThreadPoolExecutor(round(2 * PATIENCE_S * PER_S))
        self._begun = []

    def _step(self):
        if len(self._begun) < self._count:
            self._begun.append(self._pool.submit(request, self._namespace, self._way))

    def _close(self):
        self._pool.shutdown()
        self.made = [future.result() for future in self._begun]


def open_upgraded(namespace, way):
    """A connection that stays open through a proxy, as a WebSocket does. The web server answers each byte on it."""
    with new_socket(namespace, way.address, SILENCE_S) as connection:
        connection.connect((way.address, way.port))
        connection.sendall(b"GET /upgrade HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
        with connection.makefile("rb") as answer:
            status = answer.readline()
            http.client.parse_headers(answer)
        if b" 101 " not in status:
            raise LabError(f"{way.address} answers an upgrade with {status!r}")
        return connection.dup()
