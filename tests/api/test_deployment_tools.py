"""What deployment tools conclude from a status.

The tools are kubectl wait, Helm 4, which uses Flux's kstatus, and the health check for Argo CD.
"""

import json
import subprocess
from pathlib import Path

import pytest
import yaml

from chart.helm import Helm, HelmError
from lab.fakes.manifests import carp_group, condition
from lab.kube.groups import GROUP, NODES
from lab.kube.services import POOL, assigned, carp_pool, service

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4", "lua5.1")

CHECKS = yaml.safe_load((Path(__file__).resolve().parents[2] / "examples" / "argocd-health.yaml").read_text())["data"]


def as_lua(value):
    if isinstance(value, list):
        value = dict(enumerate(value, 1))
    if isinstance(value, dict):
        return "{" + ", ".join(f"[{as_lua(key)}] = {as_lua(inner)}" for key, inner in value.items()) + "}"
    return json.dumps(value)


def health_in_argo_cd(body):
    """Argo CD runs Lua 5.1 without most of its library."""
    check = CHECKS[f"resource.customizations.health.kubecarp.io_{body['kind']}"]
    program = f"print(setfenv(function() {check} end, {{ipairs = ipairs, obj = {as_lua(body)}}})().status)"
    return subprocess.run(
        ["lua5.1", "-"], input=program, capture_output=True, text=True, timeout=30, check=True
    ).stdout.strip()


@pytest.fixture
def helm_waits_for(control_plane, tmp_path):
    """Installs or changes one object with `helm --wait`."""
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: addresses, version: 1.0.0}")

    def deploy(body, timeout):
        (chart / "templates" / "object.yaml").write_text(yaml.safe_dump(body))
        words = "upgrade", "--install", body["metadata"]["name"], str(chart), "--wait", f"--timeout={timeout}"
        Helm("helm4", tmp_path, control_plane).run(*words)

    return deploy


def conclusions(plane, kind, name):
    """Whether kubectl wait succeeds now, and the health in Argo CD."""
    body = plane.api.get(kind, name)
    said = plane.kubectl("wait", "--for=condition=Ready", f"{body['kind']}/{name}", "--timeout=0", check=False)
    return "condition met" in said, health_in_argo_cd(body)


@pytest.mark.parametrize(
    "kind, body",
    [(GROUP, carp_group("web")), pytest.param(POOL, carp_pool("lan"), marks=pytest.mark.acceptance)],
    ids=["group", "pool"],
)
def test_deployment_tools_succeed_only_when_the_newest_generation_runs(
    agents, api, control_plane, helm_waits_for, kind, body
):
    name = body["metadata"]["name"]

    def changed(**fields):
        return body | {"spec": body["spec"] | (fields if kind == GROUP else {"group": fields})}

    def wait_for(condition_type):
        api.wait(kind, name, lambda found: condition(found, condition_type), f"is {condition_type}")

    helm_waits_for(body, "50s")
    if kind == POOL:
        api.create(service())
        assigned(api)
    assert conclusions(control_plane, kind, name) == (True, "Healthy")

    agents.down.update(NODES)
    with pytest.raises(HelmError, match="deadline exceeded"):
        helm_waits_for(changed(advertisementInterval="300ms"), "1s")
    wait_for("Reconciling")
    assert conclusions(control_plane, kind, name) == (False, "Progressing")
    agents.down.clear()
    agents.report(*NODES)

    with pytest.raises(HelmError, match=r"deadline exceeded|Failed"):
        helm_waits_for(changed(interface={"name": "eht0"}), "1s")
    wait_for("Stalled")
    assert conclusions(control_plane, kind, name) == (False, "Degraded")

    helm_waits_for(changed(advertisementInterval="400ms"), "50s")
    assert [group["status"]["advertisementInterval"] for group in api.list(GROUP)] == ["400ms"]
    assert conclusions(control_plane, kind, name) == (True, "Healthy")


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "kind, body", [(GROUP, carp_group("new-group")), (POOL, carp_pool("new-pool"))], ids=["group", "pool"]
)
def test_deployment_tools_wait_for_an_object_that_no_operator_has_seen(
    operator, control_plane, helm_waits_for, kind, body
):
    if operator.running:
        operator.stop()
    with pytest.raises(HelmError, match="deadline exceeded"):
        helm_waits_for(body, "1s")
    assert control_plane.api.get(kind, body["metadata"]["name"])["status"] == {"observedGeneration": 0}
    assert conclusions(control_plane, kind, body["metadata"]["name"]) == (False, "Progressing")
