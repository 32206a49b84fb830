"""Where objects are on the API server."""

__all__ = [
    "all_pods", "api_servers", "carp_group", "carp_groups", "carp_node", "carp_nodes", "carp_pool", "carp_pools", "cluster_info",
    "config_maps", "daemon_sets", "deployments", "endpoint_slices", "events", "gateway_classes", "host_endpoints", "ingress_classes",
    "lease", "leases", "namespaces", "nodes", "pods", "secret", "secrets", "service", "services",
]  # fmt: skip

from carp_operator.api.names import GROUP, VERSION

_OURS = f"/apis/{GROUP}/{VERSION}"


def config_maps() -> str:
    return "/api/v1/configmaps"


def daemon_sets(namespace: str = "") -> str:
    return f"{_apps(namespace)}/daemonsets"


def deployments(namespace: str = "") -> str:
    return f"{_apps(namespace)}/deployments"


def _apps(namespace: str) -> str:
    """Without a namespace, the path stands for all."""
    return f"/apis/apps/v1/namespaces/{namespace}" if namespace else "/apis/apps/v1"


def host_endpoints() -> str:
    return "/apis/crd.projectcalico.org/v1/hostendpoints"


def ingress_classes() -> str:
    return "/apis/networking.k8s.io/v1/ingressclasses"


def gateway_classes() -> str:
    return "/apis/gateway.networking.k8s.io/v1/gatewayclasses"


def carp_groups() -> str:
    return f"{_OURS}/carpgroups"


def carp_group(name: str) -> str:
    return f"{_OURS}/carpgroups/{name}"


def carp_nodes() -> str:
    return f"{_OURS}/carpnodes"


def carp_node(name: str) -> str:
    return f"{_OURS}/carpnodes/{name}"


def carp_pools() -> str:
    return f"{_OURS}/carppools"


def carp_pool(name: str) -> str:
    return f"{_OURS}/carppools/{name}"


def api_servers() -> str:
    """Where the API servers enter their own addresses."""
    return "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"


def cluster_info() -> str:
    """Where kubeadm publishes the endpoint of the control plane."""
    return "/api/v1/namespaces/kube-public/configmaps/cluster-info"


def services() -> str:
    """Those of all namespaces."""
    return "/api/v1/services"


def service(namespace: str, name: str) -> str:
    return f"/api/v1/namespaces/{namespace}/services/{name}"


def namespaces() -> str:
    return "/api/v1/namespaces"


def nodes() -> str:
    return "/api/v1/nodes"


def endpoint_slices() -> str:
    return "/apis/discovery.k8s.io/v1/endpointslices"


def all_pods() -> str:
    return "/api/v1/pods"


def pods(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/pods"


def secrets(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/secrets"


def secret(namespace: str, name: str) -> str:
    return f"{secrets(namespace)}/{name}"


def events(namespace: str) -> str:
    return f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"


def leases(namespace: str) -> str:
    return f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"


def lease(namespace: str, name: str) -> str:
    return f"{leases(namespace)}/{name}"
