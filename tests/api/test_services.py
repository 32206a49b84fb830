"""Services of type LoadBalancer against a real API server: they get addresses of pools, and keep them."""

import pytest

from lab.hosts.namespace import wait_until
from lab.kube.groups import CARP_NODE, GROUP, NODES, wait_ready
from lab.kube.kube_client import LONG_S, Json, KubeClient
from lab.kube.operator_process import Operator
from lab.kube.services import POOL, SERVICE, addresses_of, assigned, assignment, carp_pool, service
from lab.kube.stub_agents import StubAgents

pytestmark = pytest.mark.needs("netns", "kubernetes")


def waits(api: KubeClient, reason: str, name: str = "web") -> str:
    """Wait until the Service waits for an address for this reason, and return the message."""
    body = api.wait(
        SERVICE, name, lambda one: assignment(one).get("reason") == reason, f"says {reason}", namespace="default"
    )
    assert assignment(body)["status"] == "False"
    return str(assignment(body)["message"])


def group_of(api: KubeClient, address: str) -> str:
    """Its name is not always lan-1, because the operator may still know that group of the test before."""
    (name,) = [group["metadata"]["name"] for group in api.list(GROUP) if address in group["spec"]["addresses"]]
    return name


def test_a_service_gets_an_address_that_a_group_has_and_lets_it_go(
    agents: StubAgents, api: KubeClient, operator: Operator
) -> None:
    api.create(carp_pool())
    api.create(service())
    (address,) = assigned(api)
    (group,) = api.list(GROUP)
    assert group["metadata"]["name"] == "lan-1"
    assert group["spec"]["addresses"] == [address]
    assert api.get(SERVICE, "web", "default")["status"]["loadBalancer"]["ingress"] == [{"ip": address, "ipMode": "VIP"}]
    told = api.wait(POOL, "lan", lambda one: one["status"]["assigned"] == 1, "counts it")
    assert (told["status"]["summary"], told["status"]["conditions"][0]["reason"]) == ("1/8", "Serving")
    wait_ready(api, "lan-1")  # The Service has its address before all agents report, and each report causes a write.
    assert operator.settle_fully() == operator.settle(), "nothing is written while nothing changes"
    counted = {
        state: operator.figures()[f'carp_operator_pool_addresses{{pool="lan",state="{state}"}}']
        for state in ("total", "assigned")
    }
    assert counted == {"total": 8, "assigned": 1}
    api.patch(SERVICE, "web", {"spec": {"type": "ClusterIP"}}, "default")
    wait_until(lambda: not api.list(GROUP), LONG_S, "the group is gone")
    wait_until(lambda: not assignment(api.get(SERVICE, "web", "default")), LONG_S, "the condition is gone")


def test_a_waiting_service_gets_the_address_that_becomes_free(agents: StubAgents, api: KubeClient) -> None:
    api.create(carp_pool("lan", "10.77.0.200"))
    api.create(service("first"))
    assert assigned(api, "first") == ["10.77.0.200"]
    api.create(service("second"))
    assert waits(api, "PoolExhausted", "second").startswith("CarpPool lan is full")
    events = api.list("events.k8s.io/v1/Event", "default")
    assert any(one["regarding"]["name"] == "second" and one["reason"] == "AddressNotAssigned" for one in events)
    api.delete(SERVICE, "first", "default")
    assert assigned(api, "second") == ["10.77.0.200"]


def test_a_service_gets_the_address_that_it_asks_for_once_a_pool_has_it(agents: StubAgents, api: KubeClient) -> None:
    api.create(carp_pool())
    api.create(service(annotations={"kubecarp.io/addresses": "10.77.0.220"}))
    assert waits(api, "NotInPool") == "10.77.0.220 is in no CarpPool; ask for another address, or add it to a pool"
    api.patch(POOL, "lan", {"spec": {"addresses": ["10.77.0.200-10.77.0.229"]}})
    assert assigned(api) == ["10.77.0.220"]


def test_no_service_gets_the_address_of_the_api_server(agents: StubAgents, api: KubeClient) -> None:
    (endpoint,) = api.get("discovery.k8s.io/v1/EndpointSlice", "kubernetes", "default")["endpoints"]
    (address,) = endpoint["addresses"]
    api.create(carp_pool("lan", address))
    api.create(service(annotations={"kubecarp.io/addresses": address}))
    assert waits(api, "AddressTaken") == f"{address} is the address of an API server; ask for another address"


def test_addresses_survive_another_operator_and_another_pool(
    agents: StubAgents, api: KubeClient, operator: Operator
) -> None:
    api.create(carp_pool())
    names = [f"s{number}" for number in range(5)]
    for name in names:
        api.create(service(name))
    before = {name: assigned(api, name) for name in names}
    assert len({address for (address,) in before.values()}) == len(names)
    operator.kill_and_free_lease()
    api.delete(POOL, "lan")
    api.delete(SERVICE, names[0], "default")
    released = before.pop(names[0])
    api.create(carp_pool("other", "10.77.0.220-10.77.0.221"))
    api.create(service("new"))
    operator.start()
    assert assigned(api, "new")[0] in {"10.77.0.220", "10.77.0.221"}
    operator.settle()
    assert {name: addresses_of(api.get(SERVICE, name, "default")) for name in before} == before
    assert not any(address in group["spec"]["addresses"] for group in api.list(GROUP) for address in released)


def test_a_service_whose_status_another_program_has_written_is_left_to_it(
    agents: StubAgents, api: KubeClient, operator: Operator
) -> None:
    """As ServiceLB of k3s does unless a user has switched it off."""
    api.create(carp_pool())
    api.create(service())
    assigned(api)
    theirs = {"loadBalancer": {"ingress": [{"ip": "10.77.0.1", "ipMode": "VIP"}, {"ip": "10.77.0.2", "ipMode": "VIP"}]}}
    api.patch(SERVICE, "web", {"status": theirs}, "default", subresource="status")
    wait_until(lambda: not api.list(GROUP), LONG_S, "the group is gone")
    operator.settle()
    left = api.get(SERVICE, "web", "default")
    assert left["status"]["loadBalancer"] == theirs["loadBalancer"]
    assert not assignment(left)


def test_a_service_without_a_pod_has_a_condition_and_an_event_until_it_has_one(
    agents: StubAgents, api: KubeClient
) -> None:
    def reasons(body: Json) -> list[str]:
        return sorted(one["reason"] for one in body["status"]["conditions"])

    api.create(carp_pool())
    uid = api.create(service())["metadata"]["uid"]
    name = group_of(api, *assigned(api))
    master = wait_ready(api, name)["status"]["master"]["node"]
    # A new Service would have two minutes to start a pod.
    (condition,) = api.get(SERVICE, "web", "default")["status"]["conditions"]
    old = {"conditions": [condition | {"lastTransitionTime": "2020-01-01T00:00:00Z"}]}
    api.patch(SERVICE, "web", {"status": old}, "default", subresource="status")
    (report,) = api.get(CARP_NODE, master)["status"]["groups"]
    api.patch(
        CARP_NODE,
        master,
        {"status": {"groups": [report | {"servicesWithoutPods": ["default/web"]}]}},
        subresource="status",
    )
    api.wait(
        SERVICE, "web", lambda body: reasons(body) == ["Assigned", "NoReadyPod"], "is unserved", namespace="default"
    )
    events = api.list(
        "events.k8s.io/v1/Event", "default", fieldSelector=f"regarding.uid={uid}"
    )  # Those of earlier tests are still there.
    assert [one["type"] for one in events if one["reason"] == "Unserved"] == ["Warning"]
    agents.report(master)
    api.wait(SERVICE, "web", lambda body: reasons(body) == ["Assigned"], "is served again", namespace="default")


@pytest.mark.parametrize(
    "spec, message",
    [
        ({"addresses": []}, "should have at least 1 items"),
        (
            {"addresses": ["10.0.0.1-x"]},
            "not a range of addresses; write 192.0.2.200-192.0.2.239, 192.0.2.192/28 or 192.0.2.200",
        ),
        ({"addresses": ["10.0.0.1-256"]}, "not a range of addresses"),
        ({"addresses": ["fd00::1-9"]}, "not a range of addresses"),
        ({"addresses": ["10.0.0.200-24"]}, "the range ends before it begins"),
        ({"addresses": ["10.0.0.101-10.0.0.14"]}, "look for a missing digit, or write 10.0.0.14-10.0.0.101"),
        ({"addresses": ["10.0.1.1 - 10.0.0.200"]}, "the range ends before it begins"),
        ({"addresses": ["10.0.0.1-fd00::1"]}, "one end of the range is an IPv4 address and the other an IPv6 address"),
        (
            {"addresses": ["10.0.0.1"], "group": {"advertisementInterval": "1ms"}},
            "advertisementInterval is outside 10ms to 60s",
        ),
    ],
)
def test_an_invalid_pool_is_refused(shared_control_plane, spec: Json, message: str) -> None:
    with pytest.raises(Exception, match=message.replace("/", ".")):
        shared_control_plane.api.create(carp_pool() | {"spec": spec}, dryRun="All")


def test_ranges_of_metallb_and_a_network_are_accepted(api: KubeClient) -> None:
    ranges = ["10.77.0.200 - 10.77.0.239", "fd77::1 - fd77::9", "10.77.0.200-239", "10.77.0.5/24"]
    ranges += ["10.77.0.200-10.77.1.9", "10.77.0.9-10.77.0.9"]
    network = {
        "subnets": ["10.77.0.5/24", "fd77::/64"],
        "routes": ["default via fe80::1", "10.9.0.0/16 via 10.77.0.254"],
    }
    stored = api.create(carp_pool() | {"spec": {"addresses": ranges, "group": {"network": network}}})["spec"]
    assert (stored["addresses"], stored["group"]["network"]) == (ranges, network)


def test_addresses_of_another_load_balancer_are_taken_over_with_its_ranges(
    agents: StubAgents, api: KubeClient, operator: Operator
) -> None:
    """As when MetalLB was stopped: it leaves the status of a Service as it is."""
    api.create(service())
    status = {"loadBalancer": {"ingress": [{"ip": "10.77.0.205"}]}}
    api.patch(SERVICE, "web", {"status": status}, "default", subresource="status")
    operator.settle()
    assert not api.list(GROUP)
    api.create(carp_pool())
    (group,) = wait_until(lambda: api.list(GROUP), LONG_S, "a group is made")
    assert group["spec"]["addresses"] == ["10.77.0.205"]
    api.wait(SERVICE, "web", lambda one: assignment(one).get("status") == "True", "is taken over", namespace="default")
    assert assigned(api) == ["10.77.0.205"]


def test_services_have_their_addresses_after_a_restore_without_statuses(
    agents: StubAgents, api: KubeClient, operator: Operator
) -> None:
    def without_status(body):
        metadata = {
            key: value
            for key, value in body["metadata"].items()
            if key in ("name", "namespace", "labels", "annotations")
        }
        return {"apiVersion": body["apiVersion"], "kind": body["kind"], "metadata": metadata, "spec": body["spec"]}

    api.create(carp_pool("lan", "10.77.0.200-10.77.0.201"))
    for name, address in (("exported", "10.77.0.200"), ("installed", "10.77.0.201")):
        api.create(service(name, loadBalancerIP=address))
        assigned(api, name)
        api.patch(SERVICE, name, {"spec": {"loadBalancerIP": None}}, "default")
    for name in ("exported", "installed"):
        api.wait(
            SERVICE,
            name,
            lambda body: body["metadata"]["annotations"]["status.kubecarp.io/addresses"],
            "has its record",
        )
    operator.settle()
    operator.kill_and_free_lease()
    exported = api.get(SERVICE, "exported", "default")
    assert exported["metadata"]["annotations"]["status.kubecarp.io/addresses"] == "10.77.0.200"
    for name in ("exported", "installed"):
        api.delete(SERVICE, name, "default")
    for name in [group["metadata"]["name"] for group in api.list(GROUP)]:
        group = api.get(GROUP, name)
        api.delete(GROUP, name)
        if "10.77.0.201" in group["spec"]["addresses"]:
            api.create(without_status(group))
    api.create(without_status(exported) | {"spec": service()["spec"]})
    api.create(service("newcomer"))
    operator.start()
    assert assigned(api, "exported") == ["10.77.0.200"]
    assert "kept for Service default/installed" in waits(api, "PoolExhausted", "newcomer")
    api.create(service("installed"))
    assert assigned(api, "installed") == ["10.77.0.201"]


def test_an_event_says_which_node_serves_a_service(agents: StubAgents, api: KubeClient) -> None:
    api.create(carp_pool())
    # A Service that the operator sees before the pool gets a warning first.
    api.wait(POOL, "lan", lambda pool: pool["status"]["conditions"], "has a status")
    api.create(service("served"))
    (address,) = assigned(api, "served")

    def told() -> list[str]:
        """Leaves out the API server's own Events, which it writes if its check of ClusterIPs meets a new Service."""
        events = api.list("events.k8s.io/v1/Event", "default", fieldSelector="regarding.name=served")
        return [one["note"] for one in events if one["reportingController"].startswith("kubecarp.io/")]

    wait_until(lambda: any(f"node {name}" in note for note in told() for name in NODES), LONG_S, "it is told")
    assert all(address in note for note in told())


def test_the_finalizer_of_a_former_load_balancer_does_not_hold_up_a_deletion(agents, api, operator):
    api.create(carp_pool())
    old = service("old")
    old["metadata"]["finalizers"] = ["service.kubernetes.io/load-balancer-cleanup"]
    api.create(old)
    (address,) = assigned(api, "old")
    assert api.get(SERVICE, "old", "default")["metadata"]["finalizers"], "it stays while the Service does"
    api.delete(SERVICE, "old", "default")
    api.create(service("new", loadBalancerIP=address))
    api.wait_gone(SERVICE, "old", "default")
    assert assigned(api, "new") == [address]


def test_that_finalizer_goes_when_the_service_gets_another_type(agents, api, operator):
    api.create(carp_pool())
    web = service()
    web["metadata"]["finalizers"] = ["service.kubernetes.io/load-balancer-cleanup"]
    api.create(web)
    assigned(api)
    api.patch(SERVICE, "web", {"spec": {"type": "ClusterIP"}}, "default")
    api.wait(SERVICE, "web", lambda one: "finalizers" not in one["metadata"], "has no finalizer", namespace="default")
