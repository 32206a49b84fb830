"""Random everyday changes of a cluster. If a client gets no answer for 10 s, `kubectl carp status` must say so."""

import contextlib
import json
import os
import random
import time

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.real_cluster import NAMESPACE, READY_S, RealCluster
from lab.clusters.survival import kubectl_carp
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned, carp_pool
from lab.traffic.web_server import ask, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

SEED = int(os.environ.get("KUBECARP_SEED", "1"))
SILENCE_S = 10.0
POOL = "10.77.0.101-10.77.0.140"
NEW_ADDRESS = "10.77.0.72"
POLICIES = {"local": "Local", "shared": "Cluster"}


class User:
    """Changes two Services, which have one pod between them, and compares the status with a client."""

    def __init__(self, cluster):
        self.cluster, self.api = cluster, cluster.api
        self.random = random.Random(SEED)
        self.node = "node-1"
        cluster.apply(
            carp_pool("lan", POOL),
            *(web_service(name, externalTrafficPolicy=policy) for name, policy in POLICIES.items()),
        )
        self.addresses = {name: assigned(self.api, name)[0] for name in POLICIES}
        self.answered_at = dict.fromkeys(POLICIES, time.monotonic())

    def look(self):
        """The Services that have been silent for 10 s, and the status, which has to name each with its group."""
        began = time.monotonic()
        text = kubectl_carp(self.cluster, "status", "-o", "json")
        if "ScaledToZero" in text:  # It fails only the check of the Services themselves.
            assert self.api.get("apps/v1/Deployment", "web", "default")["spec"]["replicas"] == 0
            text = kubectl_carp(self.cluster, "status", *POLICIES, "-o", "json")
        status = json.loads(text)
        for name, address in self.addresses.items():
            if any(ask(self.cluster, address) for _ in range(3)):
                self.answered_at[name] = time.monotonic()
        silent = {name for name, at in self.answered_at.items() if began - at >= SILENCE_S}
        green = {address for group in status["groups"] if group["healthy"] for address in group["addresses"]}
        assert not [name for name in silent if status["healthy"] or self.addresses[name] in green], (silent, status)
        return silent, status

    def reasons(self):
        """Of the Services that have the condition."""
        conditions = {name: self.api.get(SERVICE, name, "default")["status"]["conditions"] for name in POLICIES}
        return {
            name: one["reason"]
            for name in POLICIES
            for one in conditions[name]
            if one["type"] == "kubecarp.io/Unserved"
        }

    def wait_outage(self, **reasons):
        def is_reported():
            (silent, status), found = self.look(), self.reasons()
            print(
                time.strftime("%X"), "silent:", sorted(silent), found, [group["findings"] for group in status["groups"]]
            )
            return silent == set(reasons) and found == reasons

        wait_until(is_reported, READY_S, f"the Services report {reasons}", 0.5)

    def wait_well(self):
        def is_well():
            is_green = self.look()[1]["healthy"] and not self.reasons()
            return is_green and all(ask(self.cluster, address) == self.node for address in self.addresses.values())

        wait_until(is_well, READY_S, f"the pod on {self.node} answers, and the status is green", 0.5)

    def wait_rollout(self, *target):
        def is_done():
            self.look()
            return "successfully rolled out" in self.cluster.plane.kubectl(
                "rollout", "status", "--watch=false", *target
            )

        wait_until(is_done, 3 * READY_S, f"{target} is rolled out", 0.5)

    def run_pod(self, node, replicas=1):
        spec = web_server(grace_s=5)["spec"] | {"replicas": replicas}
        spec["template"]["spec"]["nodeName"] = self.node = node
        self.cluster.apply(
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": "web", "namespace": "default"},
                "spec": spec,
            }
        )
        self.wait_rollout("deployment/web")

    def others(self):
        return [name for name in self.cluster.nodes if name != self.node]

    # ---- everyday changes ---------------------------------------------------------------------------------------

    def roll_out(self):
        with no_alarms(self.cluster):
            self.run_pod(self.random.choice(self.others()))
            self.wait_well()

    def scale_to_zero(self):
        self.run_pod(self.node, replicas=0)
        self.wait_outage(local="NoLocalPod", shared="NoReadyPod")
        self.run_pod(self.random.choice(list(self.cluster.nodes)))

    def mistype_the_selector(self):
        self.api.patch(SERVICE, "shared", {"spec": {"selector": {"app": "wbe"}}}, "default")
        self.wait_outage(shared="NoReadyPod")
        self.api.patch(SERVICE, "shared", {"spec": {"selector": {"app": "web"}}}, "default")

    def leave_the_node_out_of_the_pool(self):
        others = {"key": "kubernetes.io/hostname", "operator": "In", "values": self.others()}
        self.cluster.apply(carp_pool("lan", POOL, group={"nodeSelector": {"matchExpressions": [others]}}))
        self.wait_outage(local="NoLocalPod")
        self.cluster.apply(carp_pool("lan", POOL))

    def prepare_to_work_on_the_node(self):
        for words in (("drain", "--simulate", self.node), ("maintenance", self.node, "on")):
            assert "no other member has a ready pod" in " ".join(
                kubectl_carp(self.cluster, *words, check=False).split()
            )
        self.wait_well()
        kubectl_carp(self.cluster, "maintenance", self.node, "off")

    def replace_the_pod_of_kubecarp(self):
        before = self.cluster.node_pod(self.node)["metadata"]
        with no_alarms(self.cluster):
            self.api.delete("v1/Pod", before["name"], NAMESPACE)
            wait_until(lambda: self.look() and not self._exists(before["name"]), READY_S, "the pod is gone", 0.5)
            self.wait_well()

    def _exists(self, pod):
        return any(one["metadata"]["name"] == pod for one in self.api.list("v1/Pod", NAMESPACE))

    def give_a_node_another_address(self):
        node = self.cluster[self.random.choice(self.others())]
        node.change_address(NEW_ADDRESS)
        self.run_pod(node.name)


def test_the_status_is_not_green_while_a_client_gets_no_answer():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        cluster.install()
        user = User(cluster)
        user.wait_outage(local="NoLocalPod", shared="NoReadyPod")  # Both have their address before they have a pod.
        user.run_pod("node-1")
        changes = [
            *[user.roll_out] * 3,
            user.scale_to_zero,
            user.mistype_the_selector,
            user.leave_the_node_out_of_the_pool,
            user.prepare_to_work_on_the_node,
            user.replace_the_pod_of_kubecarp,
        ]
        user.random.shuffle(changes)
        for change in (*changes, user.give_a_node_another_address):
            user.wait_well()
            print(f"{time.strftime('%X')} seed {SEED}: {change.__name__}, with the pod on {user.node}")
            change()
        user.wait_well()
