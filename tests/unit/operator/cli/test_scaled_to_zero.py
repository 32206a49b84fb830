"""A Service for which the user wants no pod does not fail the check of the cluster. Other missing pods do."""

import pytest

from carp_common.documents.schema import read
from carp_common.objects import k8s
from carp_operator.api.service import Service
from carp_operator.cli.model.scaled_to_zero import wants_no_pod
from carp_operator.kube import paths
from unit.operator.cli.faults import Scene, failing
from unit.operator.fake_cluster import run

WEB = {"app": "web"}
DEPLOYMENTS, STATEFUL_SETS, PODS = paths.deployments("default"), paths.stateful_sets("default"), paths.pods("default")
MACHINES = paths.virtual_machines("default")


def workload(replicas, labels=WEB):
    return {"spec": {"replicas": replicas, "template": {"metadata": {"labels": labels | {"tier": "front"}}}}}


def machine(status, **spec):
    template = {"metadata": {"labels": WEB}}
    return {"metadata": {"name": "vm"}, "spec": spec | {"template": template}, "status": {"printableStatus": status}}


@pytest.fixture(params=["Cluster", "Local"])
def cluster_with(request, monkeypatch):
    def make(lists):
        scene = Scene()
        scene.service("web", selector=WEB, externalTrafficPolicy=request.param, healthCheckNodePort=30000)
        scene.wait()
        name = max(group for group in scene.objects["CarpGroup"] if group.startswith("lan"))
        fields = {"servicesWithoutPods": ["default/web"]}
        if request.param == "Local":
            fields |= failing("endpoint", "HTTP 503")
            fields["healthChecks"][0]["httpStatus"] = 503
        scene.reports("abc", name, **fields)
        scene.wait()
        api = scene.api()
        others = api.list
        monkeypatch.setattr(
            api,
            "list",
            lambda path, *more, **named: (
                (lists.get(path, []), 1)
                if path in {DEPLOYMENTS, STATEFUL_SETS, PODS, MACHINES}
                else others(path, *more, **named)
            ),
        )
        return api

    return make


@pytest.mark.parametrize(
    "lists",
    [
        {DEPLOYMENTS: [workload(0), workload(2, {"app": "other"})]},
        {STATEFUL_SETS: [workload(0)]},
        {MACHINES: [machine("Stopped", runStrategy="Halted")]},
        {DEPLOYMENTS: [workload(0)], PODS: [{"metadata": {"deletionTimestamp": "2030-01-01T00:00:00Z"}}]},
    ],
)
@pytest.mark.sampled(2)
def test_a_service_that_is_scaled_to_zero_fails_only_its_own_check(cluster_with, lists):
    api = cluster_with(lists)
    code, out, _ = run(api, "status", "--check")
    assert (code, "default/web is scaled to zero" in out) == (0, True), out
    assert "is not served" in out.splitlines()[0]
    assert run(api, "status", "--check", "default/web")[0] == 1


@pytest.mark.parametrize(
    "lists",
    [
        {DEPLOYMENTS: [workload(2)], PODS: [{"metadata": {}}]},
        {DEPLOYMENTS: [workload(0), workload(1)]},
        {DEPLOYMENTS: [workload(0, {"app": "wbe"})]},
        {DEPLOYMENTS: [workload(0)], PODS: [{"metadata": {}}]},
    ],
    ids=["unready pods", "pods that are not created", "wrong selector", "unready pod of another owner"],
)
@pytest.mark.sampled(3)
def test_a_service_that_should_have_a_ready_pod_fails_the_check_of_the_cluster(cluster_with, lists):
    code, out, _ = run(cluster_with(lists), "status", "--check")
    assert (code, "ready pod" in out) == (1, True), out


@pytest.mark.parametrize(
    "body, selector, expected",
    [
        (machine("Stopped", runStrategy="Halted"), WEB, True),
        (machine("Stopped", running=False), {"vm.kubevirt.io/name": "vm"}, True),
        (machine("Stopped", runStrategy="Manual"), WEB | {"vmi.kubevirt.io/id": "vm"}, True),
        (machine("Stopped", runStrategy="Halted"), {"vm.kubevirt.io/name": "other"}, False),
        (machine("Stopped", runStrategy="Always"), WEB, False),
        (machine("Stopped", running=True), WEB, False),
        (machine("CrashLoopBackOff", runStrategy="RerunOnFailure"), WEB, False),
    ],
)
def test_a_virtual_machine_counts_as_scaled_to_zero_if_it_was_stopped(body, selector, expected):
    service = Service(namespace="default", name="vm", selector=selector)
    assert wants_no_pod(service, [read(k8s.Workload, body)]) is expected
