"""Builds the manifest of a static pod that runs the sidecar. No IO.

It resembles the pod of the Helm chart. But it reads a configuration file and never talks to an API
server, so it needs neither a ServiceAccount token nor the agent, the container that connects the
chart's pod to Kubernetes.
"""

from dataclasses import dataclass

from carp_common.documents.json_types import Json
from carp_protocol.settings.config import STATIC_STATE_DIR
from carp_protocol.settings.host_port import parse_host_port

CONFIG_FOLDER = "/etc/kubecarp"
MANIFEST_FOLDER = "/etc/kubernetes/manifests"
POD_FILE = "kubecarp.yaml"
DEFAULT_IMAGE = "kubecarp:0.12.0"
"""The image of this release. `make pages` writes its name and version."""

# These three differ from those of the chart's agent pods, which may run on the same nodes.
STATE_DIR = STATIC_STATE_DIR
METRICS_ADDRESS = "127.0.0.1:10115"
PROBE_PORT = 9113
"""The UDP port on which sidecars check whether the others are alive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PodSettings:
    """The variable parts of the pod. Each path is the same on the node and in the container."""

    image: str
    config_path: str
    key_paths: tuple[str, ...]
    state_dir: str
    metrics_address: str
    selinux: bool = False


def static_pod(settings: PodSettings) -> Json:
    """Return the Pod for /etc/kubernetes/manifests."""
    folders = sorted(
        {path.rpartition("/")[0] or "/" for path in (settings.config_path, *settings.key_paths)}
    )
    config_volumes = [
        {"name": f"config-{index}" if index else "config", "path": folder}
        for index, folder in enumerate(folders)
    ]
    volumes: list[Json] = [
        {"name": volume["name"], "hostPath": {"path": volume["path"], "type": "Directory"}}
        for volume in config_volumes
    ]
    volumes += [
        {"name": "state", "hostPath": {"path": settings.state_dir, "type": "DirectoryOrCreate"}},
        {"name": "run", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
    ]
    mounts: list[Json] = [
        {"name": volume["name"], "mountPath": volume["path"], "readOnly": True}
        for volume in config_volumes
    ]
    mounts += [
        {"name": "state", "mountPath": settings.state_dir},
        {"name": "run", "mountPath": "/run/kubecarp"},
    ]
    container: Json = {
        "name": "sidecar",
        "image": settings.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["carp-sidecar", "run"],
        "args": [f"--config={settings.config_path}"],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "securityContext": {
            "runAsUser": 0,
            "runAsGroup": 0,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN", "NET_RAW"]},
            "readOnlyRootFilesystem": True,
        },
        "volumeMounts": mounts,
    }
    container |= _probes(settings.metrics_address)
    security: Json = {"seccompProfile": {"type": "RuntimeDefault"}}
    if settings.selinux:
        # The kubelet does not relabel hostPath volumes, and the usual SELinux type of containers
        # may not open them.
        security["seLinuxOptions"] = {"type": "spc_t"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "kubecarp",
            "namespace": "kube-system",
            "labels": {"app.kubernetes.io/name": "kubecarp"},
        },
        "spec": {
            "hostNetwork": True,
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "priorityClassName": "system-node-critical",
            "terminationGracePeriodSeconds": 30,
            "tolerations": [{"operator": "Exists"}],
            "securityContext": security,
            "containers": [container],
            "volumes": volumes,
        },
    }


def _probes(metrics_address: str) -> Json:
    """Return the probes of the container, or none if the sidecar serves no HTTP endpoints.

    The liveness probe fails only after a minute without an answer, because a restart moves the
    addresses. The readiness probe only informs: neither kubeadm nor a drain waits for it.
    """
    try:
        host, port = parse_host_port(metrics_address)
    except ValueError:
        return {}
    probe_host = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)

    def probe(path: str, failures: int) -> Json:
        return {
            "httpGet": {"host": probe_host, "port": port, "path": path},
            "periodSeconds": 10,
            "timeoutSeconds": 5,
            "failureThreshold": failures,
        }

    return {"livenessProbe": probe("/healthz", 6), "readinessProbe": probe("/readyz", 2)}
