"""Extreme values for the chart: every option on, every option off, and every list and map filled.

What the tests render beside the defaults.
"""

from typing import Any

ALERTS = (
    "noMaster", "multipleMasters", "addressConflict", "flapping", "memberDown", "authenticationFailed", "loopLag",
    "poolNearlyFull", "agentFailing", "operatorDown", "unserved", "egressPortsNearlyFull", "egressFailing",
    "healthCheckFailing", "noAnswerAtVirtualIp", "clientListMissing", "serviceWaiting", "writeRefused",
)  # fmt: skip
AFFINITY = {
    "nodeAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": {
            "nodeSelectorTerms": [
                {"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["amd64", "arm64"]}]}
            ]
        }
    }
}
RESOURCES = {"requests": {"cpu": "1", "memory": "64Mi"}, "limits": {"memory": "1Gi"}}
PODS: dict[str, Any] = {
    "nodeSelector": {"disk": "fast"},
    "tolerations": [{"key": "dedicated", "operator": "Equal", "value": "network", "effect": "NoSchedule"}],
    "affinity": AFFINITY,
    "podAnnotations": {"example.com/note": "yes: {it} 'is' \"quoted\""},
    "podLabels": {"example.com/team": "network"},
}

ENVIRONMENT = [{"name": "TZ", "value": "UTC"}]


def extra(account: str) -> dict[str, Any]:
    return {
        "serviceAccount": {"name": account, "annotations": {"example.com/team": "network"}},
        "extraArgs": ["--log-level=info"],
        "extraEnv": ENVIRONMENT,
    }


ALL_ON: dict[str, Any] = {
    "fullnameOverride": "virtual-addresses",
    "nameOverride": "vip",
    "detour": {"clusterIPs": True, "markPods": True, "resetAfter": "1m30s", "resources": RESOURCES},
    "nodeLabels": {"enabled": True},
    "commonLabels": {"example.com/cost-centre": "42", "release": "common"},
    "image": {
        "repository": "registry.example.com:5000/net/kubecarp",
        "tag": "9.9",
        "digest": f"sha256:{'0a' * 32}",
        "pullPolicy": "Always",
    },
    "imagePullSecrets": [{"name": "pull-a"}, {"name": "pull-b"}],
    "apiServer": {"host": "api.example.com", "port": 7443},
    "operator": {
        **PODS,
        "resources": RESOURCES,
        "replicas": 3,
        "vhidRange": "100-199",
        "logLevel": "debug",
        "logFormat": "text",
        "metricsPort": 19122,
        "hostNetwork": True,
        "priorityClassName": "",
        **extra("the-operator"),
    },
    "agent": {
        **PODS,
        "terminationGracePeriodSeconds": 120,
        "updateStrategy": {"type": "OnDelete", "rollingUpdate": None},
        "priorityClassName": "",
        "hostPath": "/srv/kubecarp",
        "metricsHost": "::",
        "seLinuxOptions": {"type": "spc_t"},
        "metricsPort": 19121,
        "logLevel": "debug",
        "resources": RESOURCES,
        **extra("the-agents"),
    },
    "sidecar": {
        "metricsPort": 19120,
        "probePort": 19112,
        "allowExecChecks": True,
        "seccompProfile": {"type": "Localhost", "localhostProfile": "kubecarp/sidecar.json"},
        "resources": RESOURCES,
        "extraArgs": ["--log-level=debug"],
        "extraEnv": ENVIRONMENT,
    },
    "networkPolicy": {
        "enabled": True,
        "apiServerPorts": [443],
        "metricsFrom": [{"namespaceSelector": {"matchLabels": {"name": "monitoring"}}}],
    },
    "prometheus": {
        "podMonitor": {"enabled": True, "labels": {"release": "prometheus"}, "interval": "15s"},
        "dashboard": {"enabled": True, "labels": {"grafana": "yes"}},
        "prometheusRule": {
            "enabled": True,
            "labels": {"release": "prometheus"},
            "runbookUrl": "https://wiki.example.org/kubecarp",
            "alerts": {name: {"labels": {"severity": "page", "team": "network"}} for name in ALERTS},
        },
    },
    "extraObjects": [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "extra"}, "data": {"a": "{{ not a template }}"}}
    ],
}

SERVICE_MONITORS: dict[str, Any] = {
    "operator": {"replicas": 1},
    "apiServer": {"host": "192.0.2.250"},
    "networkPolicy": {"enabled": True},
    "prometheus": {
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
        "prometheusRule": {"enabled": True, "alerts": {name: {"enabled": name == "noMaster"} for name in ALERTS}},
    },
}

ALL_OFF: dict[str, Any] = {
    "operator": {
        "replicas": 0,
        "nodeSelector": None,
        "resources": None,
        "priorityClassName": "",
        "serviceAccount": {"create": False},
    },
    "agent": {
        "nodeSelector": None,
        "tolerations": [],
        "priorityClassName": "",
        "resources": None,
        "serviceAccount": {"create": False},
    },
    "sidecar": {"resources": None},
    "detour": {"enabled": False},
    "crds": {"enabled": False, "keep": False},
    "rbac": {"create": False, "aggregate": False},
    "admissionPolicy": {"enabled": False},
}

EXTREMES: dict[str, dict[str, Any]] = {
    "default": {},
    "all-on": ALL_ON,
    "service-monitors": SERVICE_MONITORS,
    "all-off": ALL_OFF,
}
