"""The chart's rights for egress, and its refusal of egress where that cannot work."""

import pytest

from chart.helm import RELEASE, find_object
from chart.installation import IN_FORCE_S, install
from lab.hosts.namespace import wait_until
from lab.kube.kube_client import ApiError
from lab.kube.services import SERVICE, service

POLICY = "ValidatingAdmissionPolicy", f"{RELEASE}-refuse-egress.kubecarp-system"
EGRESS = {"kubecarp.io/egress": "true"}


@pytest.mark.parametrize(
    "values",
    [{}, {"detour": {"watchPods": False}}, {"detour": {"enabled": False}}, {"loadBalancer": {"enabled": False}}],
)
def test_the_agents_may_read_pods_only_if_egress_needs_that(helm, values):
    objects = helm.render(values)
    roles = (one for one in objects if one["kind"] == "ClusterRole")
    readers = [one["metadata"]["name"] for one in roles if any("pods" in rule["resources"] for rule in one["rules"])]
    assert readers == ([] if values else ["kubecarp-agent.kubecarp-system"])
    assert ("--detour-watch-pods" in str(objects)) == (not values)


def test_egress_is_refused_with_cilium(helm):
    assert not find_object(helm.render(), *POLICY)
    policy = find_object(helm.render({}, "--api-versions=cilium.io/v2"), *POLICY)
    assert "Use Cilium's egress gateway" in policy["spec"]["validations"][0]["message"]


@pytest.mark.needs("netns", "kubernetes")
def test_without_the_detour_a_service_cannot_get_egress_but_one_that_has_it_can_change(cluster_helm, api):
    def refusal():
        try:
            api.request("POST", "/api/v1/namespaces/default/services", service("new", annotations=EGRESS), dryRun="All")
        except ApiError as error:
            return str(error)

    api.create(service("old", annotations=EGRESS))
    install(cluster_helm, values={"detour": {"enabled": False}})
    assert "detour.enabled=true" in wait_until(refusal, IN_FORCE_S, "the policy is in force")
    api.annotate(SERVICE, "old", {"owner": "billing"}, "default")
    api.create(service("plain"))
    with pytest.raises(ApiError, match="cannot work without the detour"):
        api.annotate(SERVICE, "plain", EGRESS, "default")
