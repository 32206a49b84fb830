"""Sample clusters and objects for the tests of ``kubectl carp``, and a run of its doctor."""

from unit.operator.fake_cluster import NODES, FakeApi, carp_node, group, lease, members, node, run


def config_map(name, data):
    return {"kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def cilium(**settings):
    return config_map(
        "cilium-config",
        {"kube-proxy-replacement": "true"} | {key.replace("_", "-"): text for key, text in settings.items()},
    )


def doctor(*bodies, forbidden=()):
    api = FakeApi(node("node-a", address="10.0.0.11"), *bodies)
    api.forbidden = set(forbidden)
    code, out, err = run(api, "doctor")
    assert not err
    return code, " ".join(out.split())


INGRESS = {"kind": "IngressClass", "metadata": {"name": "traefik"}}


def detour(name, **status):
    body = carp_node(name)
    body["status"]["detour"] = {"active": True, "probing": True} | status
    return body


def healthy(*more: dict[str, object]) -> FakeApi:
    bodies = [group("intranet", *members()), *map(node, NODES), *(carp_node(name) for name in NODES), lease(), *more]
    return FakeApi(*bodies)


def static_pod(name, *, ready=True):
    """The mirror pod on this node."""
    annotations = {"kubernetes.io/config.mirror": "1"}
    metadata = {"name": f"kubecarp-{name}", "namespace": "kube-system", "annotations": annotations}
    status = {"conditions": [{"type": "Ready", "status": str(ready)}]}
    return {"kind": "Pod", "metadata": metadata, "spec": {"nodeName": name}, "status": status}


def control_plane(server, addresses, *static_nodes):
    """A kubeadm cluster with a worker, and with control-plane nodes at these addresses."""
    cluster_info = config_map("cluster-info", {"kubeconfig": f"server: https://{server}:6443"})
    api = FakeApi(lease(), node("worker"), cluster_info, *map(static_pod, static_nodes))
    for name, address in addresses.items():
        body = node(name, address=address)
        body["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = ""
        api.put(body)
    return api


def workload(kind, component, *, wanted, made, ready, namespace="kubecarp-system"):
    labels = {"app.kubernetes.io/part-of": "kubecarp", "app.kubernetes.io/component": component}
    body = {"kind": kind, "metadata": {"name": f"kubecarp-{component}", "namespace": namespace, "labels": labels}}
    if kind == "Deployment":
        return body | {"spec": {"replicas": wanted}, "status": {"replicas": made, "readyReplicas": ready}}
    return body | {
        "spec": {},
        "status": {"desiredNumberScheduled": wanted, "currentNumberScheduled": made, "numberReady": ready},
    }
