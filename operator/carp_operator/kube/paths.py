"""The URL paths of objects and collections on the API server."""

from carp_operator.api.names import GROUP, VERSION

_KUBECARP_API = f"/apis/{GROUP}/{VERSION}"


def config_maps(namespace: str = "") -> str:
    """The ConfigMaps of one namespace, or of all."""
    return f"/api/v1/namespaces/{namespace}/configmaps" if namespace else "/api/v1/configmaps"


def daemon_sets(namespace: str = "") -> str:
    """The DaemonSets of one namespace, or of all."""
    return f"{_apps(namespace)}/daemonsets"


def deployments(namespace: str = "") -> str:
    """The Deployments of one namespace, or of all."""
    return f"{_apps(namespace)}/deployments"


def stateful_sets(namespace: str) -> str:
    """The StatefulSets of a namespace."""
    return f"{_apps(namespace)}/statefulsets"


def _apps(namespace: str) -> str:
    return f"/apis/apps/v1/namespaces/{namespace}" if namespace else "/apis/apps/v1"


def virtual_machines(namespace: str) -> str:
    """KubeVirt's VirtualMachines in a namespace."""
    return f"/apis/kubevirt.io/v1/namespaces/{namespace}/virtualmachines"


def host_endpoints() -> str:
    """Calico's HostEndpoints."""
    return "/apis/crd.projectcalico.org/v1/hostendpoints"


def network_policies(namespace: str) -> str:
    """The NetworkPolicies of a namespace."""
    return f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"


def ingress_classes() -> str:
    """All IngressClasses."""
    return "/apis/networking.k8s.io/v1/ingressclasses"


def gateway_classes() -> str:
    """All GatewayClasses of the Gateway API."""
    return "/apis/gateway.networking.k8s.io/v1/gatewayclasses"


def carp_groups() -> str:
    """All CarpGroups."""
    return f"{_KUBECARP_API}/carpgroups"


def carp_group(name: str) -> str:
    """One CarpGroup."""
    return f"{_KUBECARP_API}/carpgroups/{name}"


def carp_nodes() -> str:
    """All CarpNodes."""
    return f"{_KUBECARP_API}/carpnodes"


def carp_node(name: str) -> str:
    """One CarpNode."""
    return f"{_KUBECARP_API}/carpnodes/{name}"


def carp_pools() -> str:
    """All CarpPools."""
    return f"{_KUBECARP_API}/carppools"


def carp_pool(name: str) -> str:
    """One CarpPool."""
    return f"{_KUBECARP_API}/carppools/{name}"


def api_servers() -> str:
    """The EndpointSlice in which the API servers publish their own addresses."""
    return "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"


def cluster_info() -> str:
    """The ConfigMap in which kubeadm publishes the endpoint of the control plane."""
    return "/api/v1/namespaces/kube-public/configmaps/cluster-info"


def services() -> str:
    """The Services of all namespaces."""
    return "/api/v1/services"


def service(namespace: str, name: str) -> str:
    """One Service."""
    return f"/api/v1/namespaces/{namespace}/services/{name}"


def namespaces() -> str:
    """All Namespaces."""
    return "/api/v1/namespaces"


def nodes() -> str:
    """All Nodes."""
    return "/api/v1/nodes"


def endpoint_slices() -> str:
    """The EndpointSlices of all namespaces."""
    return "/apis/discovery.k8s.io/v1/endpointslices"


def all_pods() -> str:
    """The Pods of all namespaces."""
    return "/api/v1/pods"


def pods(namespace: str) -> str:
    """The Pods of one namespace."""
    return f"/api/v1/namespaces/{namespace}/pods"


def secrets(namespace: str) -> str:
    """The Secrets of one namespace."""
    return f"/api/v1/namespaces/{namespace}/secrets"


def secret(namespace: str, name: str) -> str:
    """One Secret."""
    return f"{secrets(namespace)}/{name}"


def events(namespace: str) -> str:
    """The Events of one namespace."""
    return f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"


def leases(namespace: str) -> str:
    """The Leases of one namespace."""
    return f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"


def lease(namespace: str, name: str) -> str:
    """One Lease."""
    return f"{leases(namespace)}/{name}"
