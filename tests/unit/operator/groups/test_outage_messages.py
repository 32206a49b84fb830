"""Each message of the condition Unserved names the cause and a remedy. ``test_unserved.py`` tests when it appears."""

from types import SimpleNamespace

import pytest

from carp_operator.api.names import KUBE_PROXY_CHECK
from carp_operator.api.node import read_carp_node
from carp_operator.groups.status.unserved import find_outages, unserved_condition
from unit.operator.fake_cluster import carp_node, report

GROUP = SimpleNamespace(name="lan-1", follows_pods=True, made=SimpleNamespace(pool="lan"))
NEEDS = "pod of the Service, which externalTrafficPolicy: Local needs"


def condition(unready=None, **fields_by_node):
    """The reason and the message if the nodes report this, and a is master."""
    reports = {
        name: read_carp_node(carp_node(name, report("lan-1", **fields))).groups["lan-1"]
        for name, fields in fields_by_node.items()
    }
    found = unserved_condition(find_outages(GROUP, SimpleNamespace(status=True), "a", reports, unready or {}))
    assert found.status is True
    return found.reason, found.message


def failing(*names, **fields):
    return {
        "fitness": "Failing",
        "healthChecks": [{"name": name, "passing": False, "message": "no"} | fields for name in names],
    }


@pytest.mark.parametrize(
    "fields, cause",
    [
        ({"fitness": "Unreachable", "warnings": ["one", "two"]}, "one; two; repair the network of that node"),
        ({"forwardingFault": "no route"}, "no route"),
        (failing("x", "y"), "health check x fails: no; health check y fails: no; make the checks pass on one member"),
        (failing(), "its health checks have not passed yet; make the checks pass on one member"),
        (
            failing("endpoint", httpStatus=404),
            (
                "the Service proxy does not report whether it has a ready pod: no; "
                "check that it runs there, and that its nodePortAddresses include the node, "
                "or set detour.enabled=true if the Service has a proxy of its own"
            ),
        ),
        (
            failing(KUBE_PROXY_CHECK),
            (
                "the Service proxy fails its health check: no; "
                "start it, or set the Helm value agent.kubeProxyPort to 0 if you have removed it"
            ),
        ),
    ],
)
def test_a_master_that_cannot_serve(fields, cause):
    message = f"a has the addresses but cannot serve, and no other member has taken over: {cause}"
    assert condition(a=fields) == ("MasterCannotServe", message)


@pytest.mark.parametrize(
    "unready, cause", [({}, "it has not taken over"), ({"b": ("Down", "it is down")}, "it is down")]
)
def test_the_only_pod_is_on_another_member(unready, cause):
    message = f"the master a has no ready {NEEDS}. b has one, but {cause}; repair that node, or start a pod on a"
    with_pod = {"healthChecks": [{"name": "endpoint", "passing": True}]}
    assert condition(unready, a=failing("endpoint", httpStatus=503), b=with_pod) == ("NoLocalPod", message)


def test_no_member_has_a_pod():
    remedy = "start a pod on a member such as a, or let group.nodeSelector of CarpPool lan select the node of a pod"
    fields = failing("endpoint", httpStatus=503) | {"servicesWithoutPods": ["shop/web"]}
    assert condition(a=fields) == ("NoLocalPod", f"no member has a ready {NEEDS}; {remedy}")


def test_several_services_have_no_pod():
    remedy = "start one, or compare selector and ports in `kubectl -n shop describe service web` with its pods"
    message = f"Service shop/web has no ready pod; {remedy} (also x/y, x/z)"
    assert condition(a={"servicesWithoutPods": ["shop/web", "x/y", "x/z"]}) == ("NoReadyPod", message)
