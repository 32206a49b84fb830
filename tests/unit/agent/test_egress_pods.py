"""What the agent learns from the pods of its node for egress."""

import pytest

from carp_agent.view.egress import egress_entries
from carp_agent.view.egress_pods import EgressPods, read_pod_untrusted, select_pods
from carp_agent.view.services import Service, read_service_untrusted
from carp_common.documents.egress import Grant

SELECTORS = {"default/job": frozenset({("app", "job")})}
BOTH = "10.244.0.2", "fd44::2"
NO_SANDBOX = [{"type": "PodReadyToStartContainers", "status": "False"}]


def pod(*addresses, app="job", namespace="default", host_network=False, **status):
    return {
        "metadata": {"name": "pod", "namespace": namespace, "labels": {"app": app, "tier": "1"}},
        "spec": {"hostNetwork": host_network},
        "status": {"podIPs": [{"ip": address} for address in addresses]} | status,
    }


def selected(*bodies):
    return select_pods(SELECTORS, filter(None, map(read_pod_untrusted, bodies)))


@pytest.mark.parametrize("body", [pod(), pod("10.244.0.7", conditions=NO_SANDBOX)], ids=["new", "new sandbox"])
def test_a_selected_pod_without_an_address_starts_and_the_others_are_known(body):
    others = pod(*BOTH, app="other"), pod("10.244.0.3", app="other", phase="Succeeded")
    assert selected(body, *others) == EgressPods(starting={"default/job"}, known=BOTH)


@pytest.mark.parametrize(
    "body",
    [
        pod(app="other"),
        pod(*BOTH, app="other"),
        pod(namespace="default-2"),
        pod(*BOTH, namespace="other"),
        pod(host_network=True),
        pod(phase="Failed"),
        pod(*BOTH, phase="Succeeded"),
    ],
)
def test_other_pods_change_nothing(body):
    assert selected(body) == EgressPods()


@pytest.mark.parametrize(
    "body, expected",
    [
        (pod(), [("10.0.0.9", (), True), ("::", (), True)]),
        (pod(*BOTH), [("10.0.0.9", BOTH[:1], False), ("::", BOTH[1:], False)]),
    ],
)
def test_a_pod_is_guarded_in_both_families_before_an_endpoint_slice_lists_it(body, expected):
    services = {"default/job": Service((), (), False, ((bytes([10, 0, 0, 9]), "10.0.0.9"),), Grant())}
    entries = egress_entries(services, [], selected(body))
    assert [(one.address, one.pods, one.is_starting) for one in entries] == expected


OURS, ANSWERED = {"type": "kubecarp.io/AddressAssigned"}, {"type": "kubecarp.io/Egress"}
WITH_ADDRESS = {"loadBalancer": {"ingress": [{"ip": "10.0.0.9"}]}}


@pytest.mark.parametrize(
    "annotations, status, expected",
    [
        ({}, {}, Grant()),
        ({}, WITH_ADDRESS | {"conditions": [OURS]}, Grant()),
        ({"kubecarp.io/egress-destinations": "10.9.0.0/16, 10.8.0.1"}, {}, Grant(("10.9.0.0/16", "10.8.0.1/32"))),
        ({"kubecarp.io/egress-destinations": "partner"}, {}, None),
        ({"kubecarp.io/egress": "false"}, {}, None),
        ({}, WITH_ADDRESS, None),
        ({}, {"conditions": [OURS, ANSWERED]}, None),
    ],
)
def test_pods_are_guarded_until_the_operator_has_answered_their_service(annotations, status, expected):
    body = {
        "metadata": {"annotations": {"kubecarp.io/egress": "true"} | annotations},
        "spec": {"type": "LoadBalancer", "clusterIPs": ["10.96.0.9"], "selector": {"app": "job"}},
        "status": status,
    }
    assert read_service_untrusted(body).grant == expected
    body["spec"]["loadBalancerClass"] = "cloud"
    assert read_service_untrusted(body).grant == (expected if OURS in status.get("conditions", ()) else None)
