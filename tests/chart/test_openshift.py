"""Where the API of OpenShift exists, each pod has a constraint that allows what the pod asks for, and no more."""

import pytest

from chart.extremes import ALL_ON
from chart.helm import NAMESPACE, find_object, one_of
from chart.installation import MONITORING
from chart.rendered import node_pod, pods

OPENSHIFT = ("--api-versions", "security.openshift.io/v1")
KIND = "SecurityContextConstraints"


def constraint_of(objects, pod):
    user = f"system:serviceaccount:{NAMESPACE}:{pod['serviceAccountName']}"
    (constraint,) = [one for one in objects if one["kind"] == KIND and user in one["users"]]
    return constraint


def seccomp_name(profile):
    return "runtime/default" if profile["type"] == "RuntimeDefault" else f"localhost/{profile['localhostProfile']}"


def needs_of(pod):
    """In the words of a constraint. The token of an account comes as a projected volume."""
    contexts = [container["securityContext"] for container in pod["containers"]]
    volumes = {kind for volume in pod.get("volumes", ()) for kind in volume if kind != "name"} | {"projected"}
    profiles = [
        context["seccompProfile"] for context in (pod["securityContext"], *contexts) if "seccompProfile" in context
    ]
    users = {context["runAsUser"] for context in contexts}
    return {
        "allowHostNetwork": pod.get("hostNetwork", False),
        "allowHostPorts": pod.get("hostNetwork", False),
        "allowHostPID": pod.get("hostPID", False),
        "allowHostIPC": pod.get("hostIPC", False),
        "allowHostDirVolumePlugin": "hostPath" in volumes,
        "allowPrivilegedContainer": any(context.get("privileged") for context in contexts),
        "allowPrivilegeEscalation": any(context["allowPrivilegeEscalation"] for context in contexts),
        "readOnlyRootFilesystem": all(context["readOnlyRootFilesystem"] for context in contexts),
        "allowedCapabilities": sorted(
            {name for context in contexts for name in context["capabilities"].get("add", ())}
        ),
        "requiredDropCapabilities": sorted({name for context in contexts for name in context["capabilities"]["drop"]}),
        "volumes": sorted(volumes),
        "seccompProfiles": list(dict.fromkeys(map(seccomp_name, profiles))),
        "runAsUser": {"type": "MustRunAs", "uid": min(users)} if len(users) == 1 else {"type": "RunAsAny"},
        "seLinuxContext": {"type": "RunAsAny" if "seLinuxOptions" in pod["securityContext"] else "MustRunAs"},
    }


@pytest.mark.parametrize("values", [{}, ALL_ON, {"layout": "node"}], ids=["defaults", "all on", "layout node"])
@pytest.mark.needs("netns", "kubernetes")
def test_each_pod_is_allowed_exactly_what_it_needs(cluster_helm, control_plane, values):
    control_plane.install(MONITORING)
    test_pod = one_of(cluster_helm.render(values, "--dry-run=server"), "Pod")
    objects = [*cluster_helm.render(values, *OPENSHIFT), test_pod]
    specs = [spec for _, spec in pods(objects)]
    assert len(specs) == 3
    for pod in specs:
        needs = needs_of(pod)
        constraint = constraint_of(objects, pod)
        assert {field: constraint[field] for field in needs} == needs


@pytest.mark.parametrize("chosen, expected", [({}, {"type": "spc_t"}), ({"type": "carp_t"}, {"type": "carp_t"})])
def test_agents_get_a_selinux_type_that_may_write_to_the_node(helm, chosen, expected):
    objects = helm.render({"agent": {"seLinuxOptions": chosen}}, *OPENSHIFT)
    assert node_pod(objects)["securityContext"]["seLinuxOptions"] == expected
    assert "seLinuxOptions" not in one_of(objects, "Deployment")["spec"]["template"]["spec"]["securityContext"]


def test_other_clusters_get_no_openshift_settings(helm):
    objects = helm.render()
    assert find_object(objects, KIND) is None
    assert "seLinuxOptions" not in node_pod(objects)["securityContext"]


def test_nothing_is_granted_without_rbac_create(helm):
    assert find_object(helm.render({"rbac": {"create": False}}, *OPENSHIFT), KIND) is None
