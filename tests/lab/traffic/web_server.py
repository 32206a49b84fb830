"""A web server on every node of a real cluster, and the client outside that asks it.

The server answers with the name of its node, and at ``/client`` with the address that asks; a datagram, too, with the
name of its node, or with itself if it begins with ``!``.

At ``/open`` the connection stays open, and each byte is answered. ``/both`` names node and client.
``/download`` and ``/upload`` never end. ``/upgrade`` and ``/file`` are like ``/open`` and ``/download``, in a form that
proxies of HTTP pass on. After SIGTERM it serves on for some seconds, and then finishes its connections.
"""

import contextlib
import http.client
import socket
from ipaddress import ip_address
from typing import Any

from lab.clusters.image import KUBECARP
from lab.clusters.node import Node
from lab.clusters.real_cluster import READY_S, RealCluster
from lab.hosts.namespace import wait_until
from lab.hosts.network import Host
from lab.kube.groups import GROUP
from lab.kube.kube_client import Json
from lab.kube.services import SERVICE, addresses_of, service
from lab.traffic.connections import GOODBYE, new_socket

PORT = 8080
TRY_S = 0.3
SERVES_ON_S = 4

PROGRAM = f"""
import http.server, os, signal, socket, socketserver, sys, threading, time
node, finishing = os.environ["NODE"], threading.Event()
family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        client = self.client_address[0].removeprefix("::ffff:")
        body = {{"/client": client, "/both": node + " " + client}}.get(self.path, node).encode()
        if self.path == "/open":
            while self.wfile.write(body) and self.rfile.read(1):
                if finishing.is_set(): body = {GOODBYE!r}
        elif self.path == "/upgrade":
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\\r\\n"
                             b"Connection: Upgrade\\r\\nUpgrade: echo\\r\\n\\r\\n")
            while self.rfile.read(1): self.wfile.write(body)
        elif self.path == "/upload":
            self.connection.settimeout(15)  # A full queue may lose the client's reset.
            self.wfile.write(body)
            while self.rfile.read1(65536): pass
        elif self.path == "/file":
            self.wfile.write(b"HTTP/1.1 200 OK\\r\\nContent-Length: 99999999999\\r\\n\\r\\n")
            while self.wfile.write(bytes(65536)): pass
        elif self.path == "/download":
            # Like the usual default of Linux, and unlike BBR, this one fills the queues on its way.
            self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
            self.wfile.write(body)
            while self.wfile.write(bytes(65536)): pass
        else:
            self.send_response(200); self.send_header("Content-Length", str(len(body))); self.end_headers()
            self.wfile.write(body)
class Server(http.server.ThreadingHTTPServer):
    address_family, request_queue_size, daemon_threads = family, 1024, False
class Datagram(socketserver.BaseRequestHandler):
    def handle(self):
        data, udp = self.request
        udp.sendto(data if data[:1] == b"!" else node.encode(), self.client_address)
socketserver.UDPServer.address_family = family
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
here = ("", int(sys.argv[1]))
with Server(here, Answer) as server:
    for one in (socketserver.UDPServer(here, Datagram), server):
        threading.Thread(target=one.serve_forever, daemon=True).start()
    signal.sigwait([signal.SIGTERM])
    time.sleep({SERVES_ON_S})
    server.shutdown()
    finishing.set()
"""


def web_server(port: int = PORT, grace_s: int = 1) -> Json:
    """The DaemonSet web, whose pods listen on ``port`` and are killed ``grace_s`` after SIGTERM."""
    labels = {"app": "web"}
    container = {
        "name": "web",
        "image": KUBECARP,
        "imagePullPolicy": "Never",
        "command": ["python", "-c", PROGRAM, str(port)],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "readinessProbe": {"httpGet": {"path": "/", "port": port}, "periodSeconds": 2},
    }
    meta = {"name": "web", "namespace": "default"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": grace_s},
    }
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": meta, "spec": spec}


def web_service(name: str, **spec: Any) -> Json:
    """For the web server on each node."""
    return service(name, **({"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": PORT}]} | spec))


def wait_web_servers(cluster: RealCluster) -> None:
    """Until each node has one, of the current template."""

    def done(body: Json) -> bool:
        status = body["status"]
        seen = status.get("observedGeneration") == body["metadata"]["generation"]
        return bool(seen and status.get("updatedNumberScheduled") == status.get("numberReady") == len(cluster.nodes))

    cluster.api.wait("apps/v1/DaemonSet", "web", done, "runs on every node", namespace="default", timeout_s=READY_S)


def group_of(cluster: RealCluster, address: str) -> Json:
    """The CarpGroup that has the address of a Service, once there is one."""
    return wait_until(
        lambda: next((group for group in cluster.api.list(GROUP) if address in group["spec"]["addresses"]), {}),
        READY_S,
        f"a group has {address}",
        0.1,
    )


def wait_served(cluster: RealCluster, address: str) -> str:
    """Until every node could serve the address of a Service, and no health check moves it any more; the master.

    The nodes learn of a new group and a new Service one after the other, and without an API server they never would.
    The health checks begin to pass in the same order, and the address goes to the first member whose check does.
    """

    def master() -> str:
        status = group_of(cluster, address).get("status", {})
        node: str = status.get("master", {}).get("node", "")
        settled = node and all(member["ready"] and not member["demotion"] for member in status["members"])
        ready = (
            settled
            and cluster.holders(address) == [node]
            and ask(cluster, address)
            and all(map(answers, cluster.nodes.values()))
        )
        return node if ready else ""

    def answers(node: Node) -> bool:
        """Whether kube-proxy of the node knows the Service, at the port that each node has for it."""
        service = next(one for one in cluster.api.list(SERVICE, "default") if address in addresses_of(one))
        with contextlib.suppress(OSError):
            own = node.host.address(6) if ip_address(address).version == 6 else node.address
            connect(cluster, own, service["spec"]["ports"][0]["nodePort"]).close()
            return True
        return False

    return wait_until(master, READY_S, f"{address} is where it stays", 0.1)


def connect(cluster: RealCluster, address: str, port: int, source: Host | None = None) -> socket.socket:
    """A new connection of ``source``, or else the client outside; OSError: refused, or no answer in time."""
    connection: socket.socket = new_socket((source or cluster.client).namespace, address, TRY_S)
    try:
        connection.connect((address, port))
    except OSError:
        connection.close()
        raise
    return connection


def ask(cluster: RealCluster, address: str, path: str = "/", source: Host | None = None) -> str:
    """The node that answers ``source``, or else the client outside; empty: none, in time."""
    with contextlib.closing(http.client.HTTPConnection(address, 80, timeout=TRY_S)) as connection:
        try:
            connection.sock = connect(cluster, address, 80, source)
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""
