"""Installs and upgrades the chart in a real API server, and acts as its service accounts."""

from pathlib import Path

from chart.helm import CHART, NAMESPACE, RELEASE, Helm
from chart.rendered import containers
from lab.kube import objects
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import Json, KubeClient


def record(properties: Json) -> Json:
    return {"type": "object", "properties": properties}


def texts(of: str = "string") -> Json:
    return {"type": "array", "items": {"type": of}}


def monitoring(kind: str, spec: Json) -> Json:
    """A kind of the Prometheus operator with those fields that the chart uses: a field of another name is refused."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": record({"spec": record(spec)})}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.monitoring.coreos.com"},
        "spec": {
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


TEXT: Json = {"type": "string"}
MAP: Json = {"type": "object", "additionalProperties": TEXT}
ENDPOINTS: Json = {
    "type": "array",
    "items": record(
        {
            "port": TEXT,
            "interval": TEXT,
            "relabelings": {"type": "array", "items": record({"sourceLabels": texts(), "targetLabel": TEXT})},
        }
    ),
}
SELECTOR = record({"matchLabels": MAP})
RULE = record({"alert": TEXT, "expr": TEXT, "for": TEXT, "labels": MAP, "annotations": MAP})
RULES = {"type": "array", "items": record({"name": TEXT, "rules": {"type": "array", "items": RULE}})}
MONITORING = [
    monitoring("PodMonitor", {"jobLabel": TEXT, "selector": SELECTOR, "podMetricsEndpoints": ENDPOINTS}),
    monitoring("ServiceMonitor", {"jobLabel": TEXT, "selector": SELECTOR, "endpoints": ENDPOINTS}),
    monitoring("PrometheusRule", {"groups": RULES}),
]


def install(
    helm: Helm,
    *words: str,
    values: Json | None = None,
    release: str = RELEASE,
    namespace: str = NAMESPACE,
    chart: Path = CHART,
) -> str:
    return helm.run(
        "install", release, str(chart), "--namespace", namespace, "--create-namespace", *words, values=values or {}
    )


def upgrade(helm: Helm, *words: str, values: Json | None = None) -> str:
    return helm.run("upgrade", RELEASE, str(CHART), "--namespace", NAMESPACE, *words, values=values or {})


GROUP, NODE, SECRET = "kubecarp.io/v1alpha1/CarpGroup", "kubecarp.io/v1alpha1/CarpNode", "v1/Secret"
IN_FORCE_S = 30.0
"""A policy is in force a second after it was made; before that the API server lets pass what it will refuse."""


class Installation:
    """The chart in an API server, and its accounts."""

    def __init__(self, plane: ControlPlane, home: Path) -> None:
        self.plane = plane
        self.helm = Helm("helm4", home, plane)

    def install(self, values: Json | None = None) -> None:
        self.helm.run(
            "install", RELEASE, str(CHART), "--namespace", NAMESPACE, "--create-namespace", values=values or {}
        )
        self.plane._wait_namespace(NAMESPACE)

    def account(self, name: str, pod: str = "") -> KubeClient:
        return self.plane.client(self.plane.token(name, NAMESPACE, pod))

    def agent(self, node: str) -> KubeClient:
        """The agent of a node, with the token that its pod has."""
        self.plane.add_node(node)
        template = self.plane.api.get("apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE)["spec"]["template"]["spec"]
        pod = objects.pod(f"node-{node}", NAMESPACE, node, **template)
        pod["spec"].pop("priorityClassName")  # the plugin that knows this class is not among those of the test
        self.plane.api.create(pod)
        self.plane.api.create(
            {
                "apiVersion": "kubecarp.io/v1alpha1",
                "kind": "CarpNode",
                "metadata": {"name": node},
                "spec": {"groups": []},
            }
        )
        return self.account("kubecarp-agent", f"node-{node}")


EXEC_CHECK = {"name": "program", "exec": {"command": ["/bin/true"]}}

OLD_VALUES = {
    "layout": "node",
    "node": {"hostPath": "/srv/kubecarp", "nodeSelector": {"edge": "yes"}},
    "rbac": {"oldAgents": False},
}
"""What Helm has stored for a user who began with the first release."""


def daemonset_placement(api):
    """Return the name and UID of the only DaemonSet, its folders on a node, and its node selector."""
    (daemonset,) = api.list("apps/v1/DaemonSet", NAMESPACE)
    pod = daemonset["spec"]["template"]["spec"]
    return {
        "name": daemonset["metadata"]["name"],
        "uid": daemonset["metadata"]["uid"],
        "folders": {volume["hostPath"]["path"] for volume in pod["volumes"] if "hostPath" in volume},
        "nodeSelector": pod["nodeSelector"],
    }


def assert_old_values_survive(helm, api, *words):
    """Upgrade a release that has OLD_VALUES without passing them again, and roll it back."""
    before = daemonset_placement(api)
    assert (before["name"], before["nodeSelector"].get("edge")) == ("kubecarp-node", "yes"), before
    assert "/srv/kubecarp" in before["folders"], before
    for command in ("upgrade", RELEASE, str(CHART), *words), ("rollback", RELEASE):
        helm.run(*command, "--namespace", NAMESPACE)
        after = daemonset_placement(api)
        assert after == before, f"the {command[0]} has changed {before} to {after}"


def metrics_ports(objects):
    return [containers(objects)[name]["ports"][0]["containerPort"] for name in ("sidecar", "agent", "operator")]
