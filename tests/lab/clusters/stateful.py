"""Single pods that answer with their name, and a client that reconnects from the same port, as NFS does."""

import contextlib
import itertools
import socket
import struct
import threading
import time

from lab.clusters.image import KUBECARP
from lab.clusters.real_cluster import READY_S
from lab.hosts.namespace import wait_until

POD, PORT = "v1/Pod", 8080
_PROGRAM = f"""
import os, signal, socketserver, sys
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
class Answer(socketserver.BaseRequestHandler):
    def handle(self):
        while self.request.recv(1): self.request.send(sys.argv[1].encode())
socketserver.ThreadingTCPServer.request_queue_size = 128
socketserver.ThreadingTCPServer(("", {PORT}), Answer).serve_forever()
"""


def start_pod(cluster, name, node, **labels):
    """Returns the address of the pod as soon as it is ready. The pod exits at once on SIGTERM."""
    container = {
        "name": "server",
        "image": KUBECARP,
        "imagePullPolicy": "Never",
        "command": ["python", "-IS", "-c", _PROGRAM, name],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1, "timeoutSeconds": 5},
    }
    metadata = {"name": name, "namespace": "default", "labels": labels}
    spec = {"nodeName": node, "containers": [container]}
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    def address():
        status = cluster.api.get(POD, name, "default")["status"]
        conditions = {one["type"]: one["status"] for one in status.get("conditions", ())}
        return conditions.get("Ready") == "True" and status["podIP"]

    return wait_until(address, READY_S, f"{name} is ready", 0.1)


def written_slice(service, address, **fields):
    """An EndpointSlice with only the fields that a user has to write."""
    metadata = {"name": service, "namespace": "default", "labels": {"kubernetes.io/service-name": service}}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": metadata,
        "addressType": "IPv4",
        "ports": [{"port": PORT}],
        "endpoints": [{"addresses": [address], **fields}],
    }


class SamePortClient(threading.Thread):
    """Asks five times a second on one connection, and reconnects from the same port after an error.

    It never gives up a connection automatically. ``first_answers`` has the time at which each pod first answered.
    """

    _ports = itertools.count(700)

    def __init__(self, namespace, address):
        super().__init__(daemon=True)
        self._namespace, self._address, self._port = namespace, address, next(self._ports)
        self._ended = threading.Event()
        self.first_answers = {}
        self.connections = 0

    def __enter__(self):
        self.start()
        wait_until(lambda: self.first_answers, READY_S, f"{self._address} answers", 0.1)
        return self

    def __exit__(self, *_):
        self._ended.set()

    def run(self):
        while not self._ended.wait(0.2):
            with self._namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as client, contextlib.suppress(OSError):
                client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.settimeout(60)
                client.bind(("", self._port))
                client.connect((self._address, 80))
                self.connections += 1
                while client.send(b"?") and (name := client.recv(99)):
                    self.first_answers.setdefault(name.decode(), time.monotonic())
                    if self._ended.wait(0.2):
                        return
