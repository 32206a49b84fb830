"""Services with an address of kubecarp, and their EndpointSlices, as the API server has them."""

from carp_operator.api.names import ASSIGNED_CONDITION


def service(name, *addresses, **spec):
    condition = {
        "type": ASSIGNED_CONDITION,
        "status": "True",
        "reason": "Assigned",
        "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {
            "type": "LoadBalancer",
            "allocateLoadBalancerNodePorts": False,
            "ports": [{"name": "http", "port": 80}],
        }
        | spec,
        "status": {"loadBalancer": {"ingress": [{"ip": address} for address in addresses]}, "conditions": [condition]},
    }


def publish(api, body):
    """Create a Service with its status."""
    api.create(body)
    api.patch("v1/Service", body["metadata"]["name"], {"status": body["status"]}, "default", subresource="status")


def endpoint(address, node, **fields):
    return {"addresses": [address], "nodeName": node} | fields


def endpoint_slice(name, *endpoints, port=8080, port_name="http"):
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": f"{name}-{port}", "namespace": "default", "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv6" if ":" in endpoints[0]["addresses"][0] else "IPv4",
        "ports": [{"name": port_name, "port": port}],
        "endpoints": list(endpoints),
    }


def selected_slice(name, *endpoints, **options):
    """A slice as Kubernetes derives it from the selector of the Service."""
    pod = {"targetRef": {"kind": "Pod", "namespace": "default", "name": name}}
    body = endpoint_slice(name, *(pod | one for one in endpoints), **options)
    body["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] = "endpointslice-controller.k8s.io"
    return body
