"""What both versions of Helm render from default and extreme values, and what must hold for any values."""

import socket
import subprocess
import sys
from typing import Any

import pytest

import carp_detour.__main__
from carp_sidecar import __version__
from chart.extremes import ALL_OFF, ALL_ON, EXTREMES, SERVICE_MONITORS
from chart.helm import CHART, NAMESPACE, Helm, HelmError, find_object, one_of
from chart.rendered import assert_least_privileges, containers, node_pod, pods
from lab.kube.kube_client import Json
from tools.publishing import REPOSITORY

every_extreme = pytest.mark.parametrize("values", [pytest.param(values, id=name) for name, values in EXTREMES.items()])


@every_extreme
def test_helm_lint_reports_nothing(helm: Helm, values: Json) -> None:
    said = helm.run("lint", "--strict", str(CHART), values=values)
    assert "[WARNING]" not in said
    assert "[ERROR]" not in said


@pytest.mark.acceptance
@pytest.mark.needs("helm3", "helm4")
@every_extreme
def test_helm_3_and_4_render_the_same_objects(tmp_path: Any, values: Json) -> None:
    first, second = (Helm(name, tmp_path).render(values) for name in ("helm3", "helm4"))
    assert first == second


@every_extreme
def test_every_object_is_labelled_and_named_once(helm: Helm, values: Json) -> None:
    objects = helm.render(values)
    ours = [one for one in objects if one["metadata"]["name"] != "extra"]
    for one in ours:
        labels = one["metadata"]["labels"]
        assert labels["app.kubernetes.io/part-of"] == "kubecarp"
        assert labels["app.kubernetes.io/instance"] == "kubecarp"
        assert (
            labels.items()
            >= {name: text for name, text in values.get("commonLabels", {}).items() if name != "release"}.items()
        )
    names = [(one["kind"], one["metadata"].get("namespace"), one["metadata"]["name"]) for one in objects]
    assert len(names) == len(set(names))


@every_extreme
def test_selectors_find_the_pods(helm: Helm, values: Json) -> None:
    objects = helm.render(values)
    workloads = [one for one in objects if one["kind"] in ("Deployment", "DaemonSet")]
    found = {one["kind"]: one["spec"]["template"]["metadata"]["labels"] for one in workloads}
    for one in workloads:
        assert one["spec"]["selector"]["matchLabels"].items() <= found[one["kind"]].items()
        assert set(one["spec"]["selector"]["matchLabels"]) == {
            f"app.kubernetes.io/{word}" for word in ("name", "instance", "component")
        }
    for one in objects:
        selector = (
            one["spec"].get("podSelector", one["spec"].get("selector"))
            if one["kind"] in ("NetworkPolicy", "PodMonitor")
            else None
        )
        if selector:
            assert any(selector["matchLabels"].items() <= labels.items() for labels in found.values())


# ---- what a container may do ------------------------------------------------------------------------------------


@every_extreme
def test_no_container_has_more_privileges_than_it_needs(helm: Helm, values: Json) -> None:
    objects = helm.render(values)
    assert set(containers(objects)) - {"detour"} == {"operator", "sidecar", "agent"}
    assert_least_privileges(objects)


@every_extreme
def test_the_agent_has_the_token_and_the_sidecar_has_none(helm: Helm, values: Json) -> None:
    spec = node_pod(helm.render(values))
    assert spec["automountServiceAccountToken"] is False
    holders = {
        container["name"]
        for container in spec["containers"]
        for mount in container["volumeMounts"]
        if mount["mountPath"].startswith("/var/run/secrets")
    }
    assert holders == {"agent"}
    token = next(volume["projected"]["sources"] for volume in spec["volumes"] if volume["name"] == "token")
    assert [next(iter(source)) for source in token] == ["serviceAccountToken", "configMap", "downwardAPI"]


@every_extreme
def test_sidecar_and_agent_share_a_folder_and_a_socket(helm: Helm, values: Json) -> None:
    objects = helm.render(values)
    spec, by_name = node_pod(objects), containers(objects)
    mounts = {
        name: {mount["name"]: mount["mountPath"] for mount in by_name[name]["volumeMounts"]}
        for name in ("sidecar", "agent")
    }
    volumes = {volume["name"]: volume for volume in spec["volumes"]}
    assert mounts["sidecar"] == {"state": "/var/lib/kubecarp", "run": "/run/kubecarp"}
    assert mounts["agent"].items() >= {"agent": "/var/lib/kubecarp/agent", "run": "/run/kubecarp"}.items()
    assert volumes["agent"]["hostPath"]["path"] == volumes["state"]["hostPath"]["path"] + "/agent"
    assert spec["securityContext"]["supplementalGroups"] == [65532]
    config = "--config=/var/lib/kubecarp/agent/sidecar.json"
    assert config in by_name["sidecar"]["args"]
    assert config in by_name["agent"]["args"]


@every_extreme
def test_a_node_pod_can_hold_addresses(helm: Helm, values: Json) -> None:
    daemonset = one_of(helm.render(values), "DaemonSet")
    spec = daemonset["spec"]["template"]["spec"]
    assert spec["hostNetwork"] is True
    assert "shareProcessNamespace" not in spec, (
        "the guardian has to be process 1, or the orphans of hooks are never collected"
    )
    assert spec["terminationGracePeriodSeconds"] >= 30
    sidecar, agent, *_ = spec["containers"]
    assert "cpu" not in (sidecar["resources"] or {}).get("limits", {})
    timeout_s = sidecar["livenessProbe"]["periodSeconds"] * sidecar["livenessProbe"]["failureThreshold"]
    assert timeout_s >= 60, "a busy sidecar is not a dead one"
    assert sidecar["livenessProbe"]["httpGet"]["path"] == sidecar["readinessProbe"]["httpGet"]["path"] == "/healthz"
    assert agent["readinessProbe"]["httpGet"]["path"] == "/readyz"


def test_a_slow_container_is_restarted_before_it_becomes_unready(helm):
    def patience_s(probe):
        return probe["periodSeconds"] * probe["failureThreshold"]

    sidecar, agent, detour = one_of(helm.render(), "DaemonSet")["spec"]["template"]["spec"]["containers"]
    for container in (sidecar, agent):
        assert patience_s(container["readinessProbe"]) > patience_s(container["livenessProbe"])
    assert "readinessProbe" not in detour


def test_the_token_of_the_agent_has_the_lifetime_that_the_api_server_extends(helm):
    volumes = one_of(helm.render(), "DaemonSet")["spec"]["template"]["spec"]["volumes"]
    (token,) = (volume["projected"]["sources"][0] for volume in volumes if volume["name"] == "token")
    assert token["serviceAccountToken"]["expirationSeconds"] == 3607


def test_by_default_a_node_pod_runs_everywhere_and_leaves_one_at_a_time(helm: Helm) -> None:
    daemonset = one_of(helm.render(), "DaemonSet")
    spec = daemonset["spec"]["template"]["spec"]
    assert spec["tolerations"] == [{"operator": "Exists"}]
    assert spec["priorityClassName"] == "system-node-critical"
    assert daemonset["spec"]["updateStrategy"] == {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}}
    assert spec["dnsPolicy"] == "ClusterFirstWithHostNet"


def test_by_default_the_only_worker_can_be_drained(helm: Helm) -> None:
    objects = helm.render()
    tolerations = one_of(objects, "Deployment")["spec"]["template"]["spec"]["tolerations"]
    assert {"key": "node-role.kubernetes.io/control-plane", "operator": "Exists", "effect": "NoSchedule"} in tolerations
    assert {"key": "node-role.kubernetes.io/master", "operator": "Exists"} in tolerations
    assert {"key": "CriticalAddonsOnly", "operator": "Exists"} in tolerations
    assert one_of(objects, "PodDisruptionBudget")["spec"]["maxUnavailable"] == "100%"


# ---- values that reach where they should ------------------------------------------------------------------------


@pytest.mark.parametrize(
    "image, expected",
    [
        ({}, f"{REPOSITORY}:{__version__}"),
        ({"tag": "edge"}, f"{REPOSITORY}:edge"),
        (
            {"repository": "r.example.com/x", "tag": "edge", "digest": f"sha256:{'0' * 64}"},
            f"r.example.com/x@sha256:{'0' * 64}",
        ),
    ],
    ids=["default", "tag", "digest"],
)
def test_the_image_values_apply_to_every_container(helm: Helm, image: Json, expected: str) -> None:
    assert {container["image"] for container in containers(helm.render({"image": image})).values()} == {expected}


@pytest.mark.parametrize(
    "values, flags",
    [
        ({}, ["--detour-folder=/run/kubecarp-detour"]),
        ({"detour": {"enabled": False, "clusterIPs": True}}, []),
        ({"loadBalancer": {"enabled": False}}, []),
        ({"detour": {"clusterIPs": True}}, ["--detour-folder=/run/kubecarp-detour", "--detour-cluster-ips"]),
    ],
)
def test_the_detour_and_its_permissions_are_switched_together(helm, values, flags):
    objects = helm.render(values)
    assert [
        word
        for word in containers(objects)["agent"]["args"]
        if word.startswith(("--detour-folder", "--detour-cluster"))
    ] == flags
    assert ("detour" in containers(objects)) == bool(flags)
    assert any("endpointslices" in str(role["rules"]) for role in objects if role["kind"] == "ClusterRole") == bool(
        flags
    )


@pytest.mark.parametrize(
    "values, marks",
    [
        ({}, False),
        ({"detour": {"markPods": True, "enabled": False}}, False),
        ({"detour": {"markPods": True}, "loadBalancer": {"enabled": False}}, True),
    ],
)
def test_marks_come_and_go_with_their_rights_and_with_nodes_that_probe(helm, values, marks):
    objects = helm.render(values)
    assert ("--mark-pods" in containers(objects)["operator"]["args"]) is marks
    assert ("--detour-always-probe" in containers(objects)["agent"]["args"]) is marks
    assert any("pods/status" in str(role["rules"]) for role in objects if role["kind"] == "ClusterRole") is marks


def test_marks_may_read_the_traffic_policies_without_the_load_balancer(helm):
    objects = helm.render({"detour": {"markPods": True}, "loadBalancer": {"enabled": False}})
    (role,) = [one for one in objects if one["kind"] == "ClusterRole" and "pods/status" in str(one["rules"])]
    assert any("services" in rule["resources"] and rule["verbs"] == ["list"] for rule in role["rules"])


def test_policies_state_what_the_api_server_would_fill_in(helm):
    """``matchConstraints`` is stored as a whole, so Argo CD would report a policy without its defaults as OutOfSync for
    ever.
    """
    policies = [one for one in helm.render(ALL_ON) if one["kind"] == "ValidatingAdmissionPolicy"]
    assert policies
    for policy in policies:
        constraints = policy["spec"]["matchConstraints"]
        rules = constraints.pop("resourceRules")
        is_protection = "paramKind" in policy["spec"]
        namespaces = {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}} if is_protection else {}
        assert constraints == {"matchPolicy": "Equivalent", "namespaceSelector": namespaces, "objectSelector": {}}
        assert {rule.get("scope") for rule in rules} == {"*"}


@pytest.mark.parametrize(
    "values, seconds",
    [({}, 3), ({"resetAfter": "1m30s"}, 90), ({"resetAfter": "500ms"}, 0.5), ({"resetAfter": "0s"}, 0)],
)
def test_the_detour_understands_the_time_until_a_reset(helm, values, seconds, tmp_path):
    arguments = containers(helm.render({"detour": values}))["detour"]["args"]
    others = [word for word in arguments if not word.startswith("--folder")]
    assert (
        carp_detour.__main__.build_parser().parse_args(["run", f"--folder={tmp_path}", *others]).reset_after == seconds
    )


def test_metrics_leave_the_node_only_when_somebody_scrapes_them(helm: Helm) -> None:
    def listener(values: Json) -> tuple[str, str]:
        agent = containers(helm.render(values))["agent"]
        address = next(word for word in agent["args"] if word.startswith("--sidecar-metrics-address="))
        return address.partition("=")[2], agent["livenessProbe"]["httpGet"]["host"]

    assert listener({}) == ("127.0.0.1:10112", "127.0.0.1")
    assert listener(SERVICE_MONITORS) == ("0.0.0.0:10112", "127.0.0.1")
    assert listener(ALL_ON) == ("[::]:19120", "::1")


def test_the_api_server_is_reached_without_the_service_network(helm: Helm) -> None:
    objects = helm.render(ALL_ON)
    for name in ("operator", "agent"):
        env = {one["name"]: one.get("value") for one in containers(objects)[name]["env"]}
        assert (env["KUBERNETES_SERVICE_HOST"], env["KUBERNETES_SERVICE_PORT"]) == ("api.example.com", "7443"), name
    assert not any(one["name"].startswith("KUBERNETES") for one in containers(objects)["sidecar"]["env"])
    assert {spec["dnsPolicy"] for _, spec in pods(objects)} == {"Default"}, (
        "the cluster's DNS is behind the Service network"
    )
    by_address = helm.render({"apiServer": {"host": "192.0.2.250"}})
    assert node_pod(by_address)["dnsPolicy"] == "ClusterFirstWithHostNet"
    assert not any(
        name.startswith("KUBERNETES") for name in (one["name"] for one in containers(helm.render())["operator"]["env"])
    )


def test_operator_and_agent_remain_when_all_options_are_off(helm: Helm) -> None:
    objects = helm.render(ALL_OFF)
    assert sorted(one["kind"] for one in objects) == ["DaemonSet", "Deployment"]


@every_extreme
def test_a_rendered_manifest_has_no_hook_and_nothing_of_helm_test(helm, values):
    """kubectl would install a hook like any other object."""
    for one in helm.render(values):
        assert "helm.sh/hook" not in one["metadata"].get("annotations", {})
        assert one["metadata"].get("labels", {}).get("app.kubernetes.io/component") != "test"


def test_no_prometheus_objects_are_rendered_by_default(helm: Helm) -> None:
    assert not [
        one["kind"] for one in helm.render() if "monitoring.coreos.com" in one["apiVersion"] or one["kind"] == "Service"
    ]


def test_alerts_are_switched_and_labelled_one_by_one(helm: Helm) -> None:
    every = one_of(helm.render(ALL_ON), "PrometheusRule")["spec"]["groups"][0]["rules"]
    assert len(every) == 18
    assert all(rule["labels"] == {"severity": "page", "team": "network"} for rule in every)
    assert every[0]["annotations"]["runbook_url"] == "https://wiki.example.org/kubecarp#no-master"
    some = one_of(helm.render(SERVICE_MONITORS), "PrometheusRule")["spec"]["groups"][0]["rules"]
    assert [(rule["alert"], rule["labels"]) for rule in some] == [("KubecarpNoMaster", {"severity": "critical"})]
    assert NAMESPACE in some[0]["expr"]


def test_monitors_scrape_every_metrics_port(helm: Helm) -> None:
    ports = {
        (name, port["name"])
        for name, one in containers(helm.render()).items()
        for port in one.get("ports", [])
        if "metrics" in port["name"]
    }
    assert ports == {("operator", "metrics"), ("sidecar", "metrics"), ("agent", "agent-metrics")}
    objects = helm.render(ALL_ON)
    scraped = {
        one["metadata"]["name"]: [end["port"] for end in one["spec"]["podMetricsEndpoints"]]
        for one in objects
        if one["kind"] == "PodMonitor"
    }
    assert scraped == {
        "virtual-addresses-operator": ["metrics"],
        "virtual-addresses-agent": ["metrics", "agent-metrics"],
    }
    objects = helm.render(SERVICE_MONITORS)
    services = {
        one["metadata"]["name"]: {port["name"]: port["port"] for port in one["spec"]["ports"]}
        for one in objects
        if one["kind"] == "Service"
    }
    assert services == {
        "kubecarp-operator": {"metrics": 10114},
        "kubecarp-agent": {"metrics": 10112, "agent-metrics": 10113},
    }


def test_keeping_the_crds_is_optional(helm: Helm) -> None:
    def policies(crds: Json) -> list[str | None]:
        objects = [one for one in helm.render({"crds": crds}) if one["kind"] == "CustomResourceDefinition"]
        return [one["metadata"].get("annotations", {}).get("helm.sh/resource-policy") for one in objects]

    assert policies({}) == ["keep"] * 3
    crds = [one for one in helm.render() if one["kind"] == "CustomResourceDefinition"]
    assert {one["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"] for one in crds} == {"disabled"}
    assert policies({"keep": False}) == [None] * 3
    assert policies({"enabled": False}) == []


@pytest.mark.parametrize("release, expected", [("kubecarp", "kubecarp"), ("vip", "vip-kubecarp"), ("a" * 53, "a" * 53)])
def test_object_names_follow_the_release_and_fit_63_characters(helm: Helm, release: str, expected: str) -> None:
    objects = helm.render(release=release)
    assert one_of(objects, "DaemonSet")["metadata"]["name"] == f"{expected}-agent"
    assert all(len(one["metadata"]["name"]) <= 63 for one in objects if one["metadata"].get("namespace") == NAMESPACE)


def test_releases_in_two_namespaces_share_no_object_but_the_crds(helm: Helm) -> None:
    def identities(namespace: str) -> set[tuple[str, str, str]]:
        objects = helm.render(namespace=namespace)
        return {(one["kind"], one["metadata"].get("namespace", ""), one["metadata"]["name"]) for one in objects}

    assert {kind for kind, _, _ in identities("one") & identities("two")} == {"CustomResourceDefinition"}


# ---- values that are refused ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "values, message",
    [
        ({"nodes": {}}, "'nodes' not allowed"),
        ({"agent": {"tolerationz": []}}, "'tolerationz' not allowed"),
        ({"sidecar": {"resources": {"request": {}}}}, "'request' not allowed"),
        ({"prometheus": {"prometheusRule": {"alerts": {"noMasters": {"enabled": False}}}}}, "'noMasters' not allowed"),
        ({"node": {"sidecar": {"metricsPort": 0}}}, "/node/sidecar/metricsPort"),
        ({"operator": {"leaderElection": False}}, "the operators would work against each other"),
        ({"image": {"tag": 1.10}}, "write it in quotes"),
        ({"image": {"digest": "sha256:abc"}}, "/image/digest"),
        ({"operator": {"vhidRange": "all"}}, "/operator/vhidRange"),
        ({"operator": {"vhidRange": "0-99"}}, "/operator/vhidRange"),
        ({"operator": {"vhidRange": "1-256"}}, "/operator/vhidRange"),
        ({"operator": {"vhidRange": "200-99"}}, "operator.vhidRange 200-99 begins above its end"),
        ({"networkPolicy": {"enabled": True, "apiServerPorts": []}}, "/networkPolicy/apiServerPorts"),
        ({"operator": {"replicas": "two"}}, "/operator/replicas"),
        ({"agent": {"metricsHost": "localhost"}}, "/agent/metricsHost"),
        ({"sidecar": {"seccompProfile": {"type": "Localhost"}}}, "localhostProfile"),
        ({"sidecar": {"seccompProfile": {"type": "Unconfined"}}}, "/sidecar/seccompProfile/type"),
        ({"commonLabels": {"app.kubernetes.io/component": "x"}}, "/commonLabels"),
        ({"apiServer": {"host": "https://api.example.com"}}, "/apiServer/host"),
        (
            {"prometheus": {"podMonitor": {"enabled": True}, "serviceMonitor": {"enabled": True}}},
            "scrape everything twice",
        ),
    ],
)
def test_a_wrong_value_is_refused(helm: Helm, values: Json, message: str) -> None:
    with pytest.raises(HelmError) as refused:
        helm.render(values)
    assert message in str(refused.value)


@pytest.mark.parametrize("value", [0, 3, "-1s", "abc"])
def test_a_wrong_time_until_a_reset_is_explained(helm, value):
    with pytest.raises(HelmError, match=r"detour\.resetAfter is .*such as 3s"):
        helm.render({"detour": {"resetAfter": value}})


def test_an_old_kubernetes_is_refused(helm: Helm) -> None:
    helm.render({}, "--kube-version", "1.31.0-eks-1")
    with pytest.raises(HelmError, match=r"requires kubeVersion: >=1\.31\.0-0"):
        helm.render({}, "--kube-version", "1.30.9")


def test_a_parent_chart_may_set_globals(helm: Helm) -> None:
    assert find_object(helm.render({"global": {"anything": "x"}}), "DaemonSet")


def test_the_startup_probe_waits_for_its_program_instead_of_failing(helm: Helm) -> None:
    commands = {
        name: one["startupProbe"]["exec"]["command"]
        for name, one in containers(helm.render()).items()
        if "livenessProbe" in one
    }
    assert {name: command[-2:] for name, command in commands.items()} == {
        "sidecar": ["10112", "/healthz"],
        "agent": ["10113", "/readyz"],
        "operator": ["10114", "/readyz"],
    }
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(20)
        probe = [sys.executable, *commands["agent"][1:-2], str(server.getsockname()[1]), "/readyz"]
        with subprocess.Popen(probe) as process:
            for status in (b"503 Not yet", b"200 OK"):
                with server.accept()[0] as connection:
                    assert connection.recv(99).startswith(b"GET /readyz ")
                    connection.sendall(b"HTTP/1.0 " + status + b"\r\n\r\n")
            assert process.wait(20) == 0
