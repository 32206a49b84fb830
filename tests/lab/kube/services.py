"""CarpPools and Services of type LoadBalancer: written as a user writes them, and the addresses that they got."""

from typing import Any

from lab.kube.kube_client import Json, KubeClient

POOL, SERVICE = "kubecarp.io/v1alpha1/CarpPool", "v1/Service"


def carp_pool(name: str = "lan", *addresses: str, **spec: Any) -> Json:
    """A CarpPool of eight addresses, or of these."""
    given = {"addresses": list(addresses or ("10.77.0.200-10.77.0.207",))} | spec
    return {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpPool", "metadata": {"name": name}, "spec": given}


def service(name: str = "web", *, annotations: dict[str, str] | None = None, **spec: Any) -> Json:
    """A Service of type LoadBalancer in the namespace ``default``, for the pods labelled ``app: NAME``."""
    metadata = {"name": name, "namespace": "default", "annotations": annotations or {}}
    given = {"type": "LoadBalancer", "selector": {"app": name}, "ports": [{"port": 80}]} | spec
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": given}


def addresses_of(body: Json) -> list[str]:
    """The addresses in the status of a Service."""
    return [entry["ip"] for entry in body["status"].get("loadBalancer", {}).get("ingress", ())]


def assigned(api: KubeClient, name: str = "web") -> list[str]:
    """The addresses of a Service, once it has some."""
    return addresses_of(api.wait(SERVICE, name, addresses_of, "has an address", namespace="default"))


def assignment(body: Json) -> Json:
    """The condition that says whether a Service got its address; empty: none yet."""
    found: Json = next(
        (one for one in body["status"].get("conditions", ()) if one["type"] == "kubecarp.io/AddressAssigned"), {}
    )
    return found
