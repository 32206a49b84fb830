"""Pods that use the API through the ClusterIP `kubernetes`, as controllers do, and what they see of a fault.

The pods read and watch a ConfigMap, to which the test writes the time twice a second.
"""

import contextlib
import math
import shutil
import threading
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from lab.clusters.image import KUBECARP
from lab.clusters.real_cluster import READY_S
from lab.clusters.stacked_cluster import retry
from lab.hosts.namespace import LabError, wait_until
from lab.programs.api_clients_program import TIMEOUT_S, WATCHES
from tools.programs import find

WRITE_EVERY_S = 0.5
_NAME = "api-clients"
_RBAC = "rbac.authorization.k8s.io"


class Result(NamedTuple):
    """A request and its answer, or a write and its delivery by a watch. ``ended`` is infinite after a failure."""

    began: float
    ended: float


def _object(api_version, kind, name, **fields):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": "default"}, **fields}


def _manifests(folder):
    container = {
        "name": "clients",
        "image": KUBECARP,
        "imagePullPolicy": "Never",
        "command": ["python", "/shared/api_clients_program.py", "/shared/$(NODE).log"],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "securityContext": {"runAsUser": 0},
        "volumeMounts": [{"name": "shared", "mountPath": "/shared"}, {"name": "kubectl", "mountPath": "/kubectl"}],
    }
    volumes = [
        {"name": "shared", "hostPath": {"path": str(folder)}},
        {"name": "kubectl", "hostPath": {"path": str(find("kubectl"))}},
    ]
    pod = {"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 0}
    labels = {"app": _NAME}
    template = {"metadata": {"labels": labels}, "spec": pod}
    role = {"apiGroup": _RBAC, "kind": "ClusterRole", "name": "view"}
    account = {"kind": "ServiceAccount", "name": "default", "namespace": "default"}
    return [
        _object("v1", "ConfigMap", "clock", data={"now": "0"}),
        _object(f"{_RBAC}/v1", "RoleBinding", _NAME, roleRef=role, subjects=[account]),
        _object("apps/v1", "DaemonSet", _NAME, spec={"selector": {"matchLabels": labels}, "template": template}),
    ]


class ApiClients:
    """Clients on the nodes that will survive. Each has had an answer when the ``with`` block begins.

    The pods are new for each block, so that their watches are spread over all API servers.
    """

    def __init__(self, cluster, survivors):
        self._cluster = cluster
        self._survivors = survivors
        self._folder = cluster.lab.directory / _NAME
        self._stop = threading.Event()
        self._writer = threading.Thread(target=self._write_clock)

    def __enter__(self):
        shutil.rmtree(self._folder, ignore_errors=True)
        self._folder.mkdir()
        shutil.copy(Path(__file__).parents[1] / "programs/api_clients_program.py", self._folder)
        retry(lambda: self._cluster.apply(*_manifests(self._folder)))
        self._writer.start()
        try:
            wait_until(self._all_are_answered, READY_S, "every client of the API has had an answer", 0.5)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._writer.join()
        retry(lambda: self._cluster.api.delete("apps/v1/DaemonSet", _NAME, "default", missing_ok=True))

    def _write_clock(self):
        """A write that etcd has forwarded to a dead leader hangs, so each one gets only a second."""
        with contextlib.closing(self._cluster.api_of(self._survivors[0], timeout_s=1)) as api:
            while not self._stop.wait(WRITE_EVERY_S):
                with contextlib.suppress(OSError, LabError):
                    patch = {"data": {"now": str(time.monotonic())}}
                    path = "/api/v1/namespaces/default/configmaps/clock"
                    api.request("PATCH", path, patch, "application/merge-patch+json")

    def _results(self):
        """The results of each client, by its node and its name."""
        results = defaultdict(list)
        for node in self._survivors:
            log = self._folder / f"{node}.log"
            for line in log.read_text().splitlines() if log.exists() else ():
                client, began, ended = line.split()
                results[node, client].append(Result(float(began), float(ended)))
        return results

    def _all_are_answered(self):
        answered = [results for results in self._results().values() if results[-1].ended < math.inf]
        return len(answered) == len(self._survivors) * (WATCHES + 1)

    def requests(self):
        """For each request on a new connection, when it began, and whether it was answered in time."""
        clients = [results for (_, client), results in self._results().items() if client == "request"]
        return [(result.began, result.ended - result.began < TIMEOUT_S) for results in clients for result in results]

    def watches_resumed(self, since):
        """For each watch, when it first delivered a value that was written after ``since``. The default is now."""
        now = time.monotonic()
        watches = [results for (_, client), results in self._results().items() if client != "request"]
        return [min((result.ended for result in results if result.began > since), default=now) for results in watches]
