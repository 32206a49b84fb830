"""Spread against a real API server: its schemas keep the fields, and its patches leave the work of others alone."""

import pytest

from lab.kube.groups import CARP_NODE, GROUP, NODES, wait_ready
from lab.kube.kube_client import PATCHES, ApiError
from lab.kube.services import POOL, SERVICE, assigned, assignment, carp_pool, service

pytestmark = pytest.mark.needs("netns", "kubernetes")

SPREAD = "kubecarp.io/spread"


def wait_spread(api, expected):
    """Until the condition of the Service has this status and reason; None: until it has no such condition."""

    def said(body):
        found = [one for one in body["status"]["conditions"] if one["type"] == "kubecarp.io/Spread"]
        return (found[0]["status"], found[0]["reason"]) if found else None

    return api.wait(
        SERVICE, "web", lambda body: said(body) == expected, f"says {expected}", namespace="default", timeout_s=30
    )


@pytest.mark.acceptance
def test_a_pool_switches_spread_on_and_a_service_switches_it_off(agents, api, operator):
    with pytest.raises(ApiError, match='supported values: "None", "TCP", "Nodes"'):
        api.create(carp_pool(spread="All"))
    api.create(carp_pool())
    api.create(service())
    (address,) = assigned(api)
    wait_ready(api, "lan-1")
    api.patch(GROUP, "lan-1", {"metadata": {"annotations": {"note": "of a user"}}})
    specs = [node["spec"] for node in api.list(CARP_NODE)]

    api.patch(POOL, "lan", {"spec": {"spread": "Nodes"}})
    wait_spread(api, ("False", "DetourOff"))
    group = api.get(GROUP, "lan-1")
    assert group["metadata"]["labels"][SPREAD] == "Nodes"
    assert group["status"]["spread"] == {"addresses": [address], "nodes": list(NODES)}

    def report(*shares):
        detour = {"active": True, "spread": [{"addresses": [address], "nodes": list(shares)}]}
        path = f"/apis/kubecarp.io/v1alpha1/carpnodes/{group['status']['master']['node']}/status"
        api.request("PATCH", path, {"status": {"detour": detour}}, PATCHES["merge"])

    report({"name": "a", "slots": 256}, {"name": "b", "slots": 256})
    wait_spread(api, ("True", "Spread"))
    assert operator.settle_fully() == operator.settle(), "nothing is written while nothing changes"
    report({"name": "a", "slots": 512}, {"name": "b", "slots": 0, "reason": "Filtered"})
    wait_spread(api, ("False", "Filtered"))  # The operator holds this back, and no further change wakes it.

    api.patch(SERVICE, "web", {"metadata": {"annotations": {SPREAD: "None"}}}, "default")
    assert assignment(wait_spread(api, None))["reason"] == "Assigned"
    metadata = api.wait(GROUP, "lan-1", lambda one: "spread" not in one["status"], "is not spread")["metadata"]
    assert "default/web" in metadata["annotations"].pop("kubecarp.io/services")
    assert (metadata["generation"], metadata["labels"].get(SPREAD), metadata["annotations"]) == (
        1,
        None,
        {"note": "of a user"},
    )
    assert [node["spec"] for node in api.list(CARP_NODE)] == specs
