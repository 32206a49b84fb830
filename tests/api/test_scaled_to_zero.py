"""`status --check` reads the real workloads and pods of a Service that has no ready pod."""

import subprocess

import pytest

from lab.kube.groups import CARP_NODE, GROUP, wait_condition, wait_ready
from lab.kube.plugin import plugin
from lab.kube.services import SERVICE, assigned, carp_pool, service

pytestmark = pytest.mark.needs("netns", "kubernetes")

LABELS = {"app": "web"}


def test_only_a_service_that_should_have_a_pod_fails_the_check_of_the_cluster(agents, api, control_plane):
    def check(*words):
        command = plugin(control_plane._local_admin, "status", "--check", *words)
        return subprocess.run(control_plane.namespace.command(command), timeout=60, check=False).returncode

    api.create(carp_pool())
    api.create(service())
    api.patch(SERVICE, "web", {"spec": {"selector": LABELS}}, "default")
    assigned(api)
    [name] = [group["metadata"]["name"] for group in api.list(GROUP)]
    master = wait_ready(api, name)["status"]["master"]["node"]
    wait_condition(api, name, "Degraded", "False")
    [report] = api.get(CARP_NODE, master)["status"]["groups"]
    status = {"groups": [report | {"servicesWithoutPods": ["default/web"]}]}
    api.patch(CARP_NODE, master, {"status": status}, subresource="status")
    wait_condition(api, name, "Unserved", "True")
    assert check() == 1

    template = {"metadata": {"labels": LABELS}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": LABELS}, "template": template}
    metadata = {"name": "web", "namespace": "default"}
    api.create({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec})
    assert (check(), check("-n", "default", "web")) == (0, 1)
    api.patch("apps/v1/StatefulSet", "web", {"spec": {"replicas": 1}}, "default")
    assert check() == 1
