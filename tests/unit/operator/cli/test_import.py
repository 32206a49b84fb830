"""``kubectl carp import`` translates other load balancers, and names what it cannot translate."""

import io
import itertools
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from carp_operator.api.names import GROUP_LABEL, MANAGED_BY, POOL_LABEL
from carp_operator.api.selector import Selector
from carp_operator.cli.importer import selectors
from carp_operator.cli.importer.reading import Input
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.service_check import check_services
from carp_operator.cli.importer.translation import translate
from carp_operator.cli.main import main
from carp_operator.cli.static.manifests import Document

Json = dict[str, Any]
SAMPLES = Path(__file__).with_name("load_balancers")
NAMESPACE = "kubernetes.io/metadata.name"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


@dataclass
class Result:
    code: int
    pools: dict[str, Json]
    report: str


Run = Callable[..., Result]


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Run:
    """Imports a file, or objects or a text from standard input."""

    def run(*given: Any) -> Result:
        text = given[0] if isinstance(given[0], str) else ""
        if isinstance(given[0], dict):
            text = yaml.safe_dump_all(given)
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        code = main(["import", "-f", str(given[0]) if isinstance(given[0], Path) else "-"])
        out, err = capsys.readouterr()
        return Result(code, {body["metadata"]["name"]: body["spec"] for body in yaml.safe_load_all(out)}, err)

    return run


def thing(version: str, kind: str, name: str, **spec: Any) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def pool(name: str = "lan", addresses: str = "192.0.2.16/28", **spec: Any) -> Json:
    return thing("metallb.io/v1beta1", "IPAddressPool", name, addresses=[addresses], **spec)


def l2(**spec: Any) -> Json:
    return thing("metallb.io/v1beta1", "L2Advertisement", "l2", **spec)


def kubevip(data: dict[str, str]) -> Json:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kubevip"}, "data": data}


def service(key: str, *addresses: str, port: int = 80, annotations: Json | None = None, **spec: Any) -> Json:
    namespace, name = key.split("/")
    body = thing("v1", "Service", name, type="LoadBalancer", ports=[{"port": port}], **spec)
    body["metadata"] |= {"namespace": namespace, "annotations": annotations or {}}
    return body | {"status": {"loadBalancer": {"ingress": [{"ip": address} for address in addresses]}}}


def labels(**values: str) -> Json:
    return {"matchLabels": values}


def expression(key: str, operator: str, *values: str) -> Json:
    return {"matchExpressions": [{"key": key, "operator": operator} | ({"values": list(values)} if values else {})]}


EXPECTED: dict[str, tuple[dict[str, Json], list[str]]] = {
    "metallb-home": ({"home": {"addresses": ["192.0.2.200-192.0.2.250"]}}, []),
    "metallb-dual-stack": (
        {
            "office": {"addresses": ["10.20.0.1-10.20.0.254", "10.20.1.1-10.20.1.254", "2001:db8:20::/120"]},
            "rented": {
                "addresses": ["203.0.113.9"],
                "autoAssign": False,
                "group": {
                    "interface": {"name": "eno2"},
                    "nodeSelector": expression("kubernetes.io/hostname", "In", "gate-1", "gate-2"),
                },
            },
        },
        [],
    ),
    "metallb-tenants": (
        {
            name: spec
            | {"group": {"preferredNodes": [labels(rack="one", nic="fast"), labels(nic="fast"), labels(rack="one")]}}
            for name, spec in {
                "sales": {
                    "addresses": ["192.0.2.16/28"],
                    "priority": 3,
                    "namespaceSelector": expression(NAMESPACE, "In", "billing", "sales"),
                },
                "databases": {
                    "addresses": ["192.0.2.32/28"],
                    "priority": 2,
                    "namespaceSelector": labels(stage="live"),
                    "serviceSelector": expression("role", "Exists"),
                },
            }.items()
        },
        [],
    ),
    "metallb-bgp": (
        {"local": {"addresses": ["192.0.2.64/27"], "group": {"interface": {"pattern": "^eno1$|^eno2$"}}}},
        [
            "BGPPeer router: kubecarp has no BGP",
            "BGPAdvertisement routed: kubecarp has no BGP",
            "IPAddressPool routed: is left out",
            "IPAddressPool local: is announced on eno1 and eno2",
        ],
    ),
    "kube-vip-ranges": (
        {
            "global": {
                "addresses": ["192.0.2.70-192.0.2.79"],
                "namespaceSelector": expression(NAMESPACE, "NotIn", "preview"),
            },
            "preview": {
                "addresses": ["192.0.2.90-192.0.2.92", "2001:db8::90-2001:db8::92"],
                "namespaceSelector": {"matchLabels": {NAMESPACE: "preview"}},
                "group": {"interface": {"name": "eno2"}},
            },
        },
        [],
    ),
    "kube-vip-subnets": (
        {"global": {"addresses": ["192.0.2.201-192.0.2.206"]}},
        ["range-preview: is left out, because kube-vip uses cidr-global", "allow-share-global: Services that share"],
    ),
    "kube-vip-control-plane": (
        {
            "fixed": {
                "addresses": ["192.0.2.44"],
                "autoAssign": False,
                "group": {"interface": {"name": "ens18"}, "nodeSelector": expression(CONTROL_PLANE, "Exists")},
            }
        },
        ["cp_enable: these pods also have the address of your control plane"],
    ),
    "cilium-workers": (
        {
            "lan": {
                "addresses": ["192.0.2.130-192.0.2.150", "192.0.2.160"],
                "group": {"interface": {"pattern": "eth0"}, "nodeSelector": expression(CONTROL_PLANE, "DoesNotExist")},
            }
        },
        [],
    ),
    "cilium-patterns": (
        {
            "lan": {
                "addresses": ["192.0.2.2", "192.0.2.225-192.0.2.238"],
                "group": {"interface": {"pattern": "^enp[0-9]+"}},
            }
        },
        ["does not announce the externalIPs"],
    ),
    "cilium-selectors": (
        {
            "shop": {
                "addresses": ["192.0.2.49-192.0.2.54"],
                "namespaceSelector": {"matchLabels": {NAMESPACE: "shop"}},
                "serviceSelector": labels(reach="lan"),
            },
            "resolver": {"addresses": ["192.0.2.60/31"], "autoAssign": False},
        },
        ["resolver: selects Services by name", "announces all Services of CarpPool resolver alike"],
    ),
}


@pytest.mark.parametrize("sample", sorted(SAMPLES.iterdir()), ids=lambda path: path.stem)
def test_a_configuration_is_translated_or_names_what_is_missing(run: Run, sample: Path) -> None:
    pools, differences = EXPECTED[sample.stem]
    result = run(sample)
    assert result.pools == pools
    lines = [line for line in result.report.splitlines() if line.startswith(str(sample))]
    assert len(lines) == len(differences), result.report
    assert all(text in line for text, line in zip(differences, lines, strict=True)), result.report
    assert result.code == (1 if differences else 0)


def test_priorities_run_the_other_way_and_0_comes_last(run: Run) -> None:
    allocations: dict[str, Any] = {"a": None, "b": {}, "c": {"priority": 9000}, "d": {"priority": 1}}
    pools = [
        pool(name, f"10.0.{number}.0/24", serviceAllocation=allocation)
        for number, (name, allocation) in enumerate(allocations.items())
    ]
    assert [spec.get("priority", 0) for spec in run(l2(), *pools).pools.values()] == [0, 1, 2, 3]


def test_combined_selectors_match_what_their_parts_match() -> None:
    requirements = [
        (key, operator, frozenset(values))
        for key in "ab"
        for operator, values in (("In", "x"), ("In", "y"), ("In", "xy"), ("NotIn", "x"), ("Exists", ""))
    ]
    every = [Selector(chosen) for size in range(3) for chosen in itertools.combinations(requirements, size)]
    values = itertools.product(("x", "y", "z", ""), repeat=2)
    objects = [{key: value for key, value in zip("ab", pair, strict=True) if value} for pair in values]

    def matched(selector: Selector) -> set[int]:
        return {number for number, own in enumerate(objects) if selector.matches(own)}

    for one, other in itertools.product(every, repeat=2):
        if joined := selectors.any_of([one, other]):
            assert matched(joined) == matched(one) | matched(other)
        assert matched(selectors.common_part([one, other])) >= matched(one) | matched(other)
        assert not selectors.includes(one, other) or matched(one) >= matched(other)
        assert not selectors.exclude_each_other(one, other) or matched(one).isdisjoint(matched(other))


def test_a_pool_with_a_wider_selector_gives_no_address_by_itself(run: Run) -> None:
    result = run(l2(), pool(serviceAllocation={"serviceSelectors": [labels(a="x", c="z"), labels(b="y", c="z")]}))
    assert result.pools["lan"] == {
        "addresses": ["192.0.2.16/28"],
        "autoAssign": False,
        "priority": 1,
        "serviceSelector": labels(c="z"),
    }
    assert "is for services with `a=x,c=z` or `b=y,c=z`" in result.report


def test_in_a_cluster_the_matching_namespaces_are_listed() -> None:
    allocation = {"namespaces": ["a"], "namespaceSelectors": [labels(team="x")]}
    namespace = {"kind": "Namespace", "metadata": {"name": "b", "labels": {"team": "x"}}}
    report = Report()
    bodies = [l2(), pool(serviceAllocation=allocation), namespace]
    (manifest,) = translate(Input([Document("cluster", body) for body in bodies], report, is_cluster=True), report)
    assert manifest["spec"]["namespaceSelector"] == expression(NAMESPACE, "In", "a", "b")
    assert "lists those that match now" in report.differences[0].message


def test_the_subnets_and_interfaces_of_the_nodes_are_checked() -> None:
    node = thing("kubecarp.io/v1alpha1", "CarpNode", "a")
    node["status"] = {"interfaces": [{"name": "eth0", "addresses": ["10.0.0.11/24"]}]}
    bodies = [node, pool(), pool("vlan", "10.9.0.0/28"), l2(ipAddressPools=["lan"]), service("a/web", "192.0.2.17")]
    bodies.append(thing("metallb.io/v1beta1", "L2Advertisement", "vlan", ipAddressPools=["vlan"], interfaces=["eth9"]))
    report = Report()
    source = Input([Document("cluster", body) for body in bodies], report, is_cluster=True)
    check_services(translate(source, report), source, report)
    assert "have no common interface for it" in report.differences[0].message
    assert "no node reports an interface eth9" in report.differences[1].message
    assert "no node has an interface in the subnet of 192.0.2.17" in report.services[0].message


def test_an_address_that_kubecarp_serves_outside_the_imported_pools_is_named(run):
    group = thing("kubecarp.io/v1alpha1", "CarpGroup", "gone-1", addresses=["192.0.2.209"])
    group["metadata"]["labels"] = MANAGED_BY | {POOL_LABEL: "gone", GROUP_LABEL: "gone-1"}
    result = run(pool(), l2(), group, service("a/web", "192.0.2.209"))
    assert "would keep 192.0.2.209 outside all pools" in result.report


def test_services_of_different_namespaces_keep_sharing(run: Run) -> None:
    key = {"metallb.io/allow-shared-ip": "key"}
    sharing = [
        service("a/web", "192.0.2.17", annotations=key),
        service("b/dns", "192.0.2.17", port=53, annotations=key),
    ]
    result = run(l2(), pool(), pool("other", "192.0.2.32/28"), *sharing)
    assert result.code == 0, result.report
    assert [spec.get("shareAcrossNamespaces") for spec in result.pools.values()] == [True, None]


@pytest.mark.parametrize(
    "body, message",
    [
        (service("a/x", "198.51.100.1"), "would lose 198.51.100.1: 198.51.100.1 is in no CarpPool; add it"),
        (service("a/x", "192.0.2.18", loadBalancerClass="metallb"), "Helm value loadBalancer.extraClasses"),
        (service("b/x", "192.0.2.18"), "would lose 192.0.2.18: no CarpPool is for this Service"),
        (service("a/x", "192.0.2.17"), "another Service has it in CarpPool lan"),
        (service("a/x", "192.0.2.18", "192.0.2.19"), "would lose 192.0.2.19: it can have one IPv4 address"),
        (service("a/x", "192.0.2.18", loadBalancerIP="192.0.2.19"), "and get 192.0.2.19: it asks for 192.0.2.19"),
        (service("a/x", loadBalancerIP="0.0.0.0"), "would get no address: it asks for 0.0.0.0"),
        (service("a/x", "192.0.2.18", annotations={"kube-vip.io/egress": "true"}), "add kubecarp.io/egress"),
    ],
)
def test_a_service_that_would_suffer_is_listed_with_the_remedy(run: Run, body: Json, message: str) -> None:
    unharmed = [service("a/fine", "192.0.2.17"), service("a/vpn", "100.64.0.1", loadBalancerClass="vpn")]
    result = run(l2(), pool(serviceAllocation={"namespaces": ["a"]}), *unharmed, body)
    (line,) = (line for line in result.report.splitlines() if line.startswith("Service "))
    assert message in line
    assert result.code == 1


def test_a_namespace_keeps_its_address_of_the_global_range(run: Run) -> None:
    ranges = kubevip({"range-global": "192.0.2.1-192.0.2.9", "range-a": "192.0.2.11-192.0.2.19"})
    result = run(ranges, service("a/old", "192.0.2.2"))
    assert (result.code, result.pools["global"]) == (0, {"addresses": ["192.0.2.1-192.0.2.9"]})


@pytest.mark.parametrize(
    "bodies, message",
    [
        ([pool()], "has no L2Advertisement here"),
        ([l2(), pool(autoassign=False)], "spec.autoassign: unknown field; did you mean autoAssign?"),
        ([l2(), pool(), pool("b") | {"kind": "IPAdressPool"}], "did you mean IPAddressPool?"),
        ([l2(), pool(), pool("b", "192.0.2.0/24")], "192.0.2.16/28 is only in CarpPool lan"),
        ([l2(), pool("x" * 51)], f"is called {'x' * 45}-2"),
        ([l2(), pool("global"), kubevip({"cidr-global": "10.0.0.0/28"})], "is called global-2"),
        ([l2(), pool(addresses="10.0.0.0/8", avoidBuggyIPs=True)], ".0 and .255 stay in the pool"),
        ([l2(nodeSelectors=[labels(a="x"), labels(b="y")]), pool()], "the nodes with `a=x` or `b=y`"),
        ([l2(serviceSelectors=[labels(a="x")]), pool()], "applies only to Services with `a=x`"),
        ([l2(interfaces=[f"ethernet{n}" for n in range(9)]), pool()], "group.interface is left out"),
        ([l2(), pool(), kubevip({"rang-a": "x"})], "rang-a: is left out, because the key is unknown"),
    ],
)
def test_nothing_is_dropped_silently(run: Run, bodies: list[Json], message: str) -> None:
    result = run(*bodies)
    assert message in result.report
    assert result.code == 1


def workload(name, image, *args, kind="DaemonSet", more=None, **env):
    variables = [{"name": key} | (one if isinstance(one, dict) else {"value": one}) for key, one in env.items()]
    container = {"name": name, "image": image, "args": list(args), "env": variables} | (more or {})
    return thing("apps/v1", kind, name, template={"spec": {"containers": [container]}})


def speaker(*args, **env):
    return workload("speaker", "example.org/metallb/speaker:1", "--port=9120", *args, METALLB_HOST="a", **env)


def kube_vip(*args, **env):
    return workload("kube-vip", "example.org/kube-vip:1", "manager", *args, **{"svc_enable": "true"} | env)


def provider(*args, **env):
    return workload("provider", "example.org/kube-vip-cloud-provider:1", *args, kind="Deployment", **env)


def annotated(*names):
    return service("a/x", "192.0.2.18", annotations=dict.fromkeys(names, "true"))


ELSEWHERE = {"valueFrom": {"configMapKeyRef": {"name": "settings", "key": "a"}}}


@pytest.mark.parametrize(
    "body, message",
    [
        (speaker("--of-next-year", "3"), "speaker: --of-next-year: is left out, because the import does not know"),
        (speaker(METALLB_OF_NEXT_YEAR="1"), "METALLB_OF_NEXT_YEAR: is left out"),
        (speaker("--ignore-exclude-lb"), "--ignore-exclude-lb: nodes with the label node.kubernetes.io/exclude"),
        (speaker("-lb-class", "inner"), "--lb-class: kubecarp also serves the Services without"),
        (speaker("--gratuitous-arp-interval=30"), "announces an address when it moves"),
        (kube_vip(vip_of_next_year="false"), "kube-vip: vip_of_next_year: is left out"),
        (kube_vip("--mirrorDestInterface=eth1"), "--mirrorDestInterface: is left out"),
        (kube_vip(enable_upnp="true"), "enable_upnp: kubecarp has no UPnP"),
        (kube_vip(enableUPNP="true"), "enableUPNP: kubecarp has no UPnP"),
        (kube_vip(vip_subnet="24,64"), "vip_subnet: kubecarp adds no route"),
        (kube_vip(vip_interface=ELSEWHERE), "vip_interface: is left out, because its values are in another object"),
        (kube_vip(svc_enable="", config_file="/etc/a.yaml"), "config_file: is left out"),
        (kube_vip(svc_enable="", more={"envFrom": [{"secretRef": {"name": "a"}}]}), "envFrom: is left out"),
        (provider(KUBEVIP_OF_NEXT_YEAR="1"), "provider: KUBEVIP_OF_NEXT_YEAR: is left out"),
        (provider(KUBEVIP_ENABLE_LOADBALANCERCLASS="true"), "loadBalancer.classless=false"),
        (thing("purelb.io/v1", "ServiceGroup", "lan"), "ServiceGroup lan: is left out, because PureLB"),
        (annotated("metallb.io/loadbalancerIPs"), "does not know the annotation metallb.io/loadbalancerIPs"),
        (annotated("kube-vip.io/serviceVLAN"), "does not know the annotation kube-vip.io/serviceVLAN"),
        (annotated("lbipam.cilium.io/of-next-year"), "does not know the annotation lbipam.cilium.io/of-next-year"),
        (annotated("service.cilium.io/node-selector"), "does not know the annotation service.cilium.io/node-sel"),
    ],
)
def test_a_setting_that_is_not_translated_is_named(run, body, message):
    result = run(l2(), pool(), body)
    assert (result.code, result.report.count(message)) == (1, 1), result.report


def test_the_settings_that_change_nothing_for_clients_are_not_named(run):
    result = run(
        l2(),
        pool(),
        speaker("--log-level", "info", "--ignore-exclude-lb=false", METALLB_NODE_NAME=ELSEWHERE, TZ="UTC"),
        kube_vip(vip_arp="true", vip_subnet="32,128", enable_upnp="false", vip_nodename=ELSEWHERE, TZ="UTC"),
        provider("--leader-elect-resource-name=a", KUBEVIP_NAMESPACE="a"),
        workload("controller", "example.org/ingress:1", "--anything", kind="Deployment"),
        annotated("metallb.io/ip-allocated-from-pool", "service.cilium.io/global", "example.org/owner"),
        thing("monitoring.coreos.com/v1", "PodMonitor", "speaker"),
    )
    assert result.code == 0, result.report
    assert "kind PodMonitor belong to another program" in result.report


def test_no_escape_code_of_the_input_reaches_the_terminal(run):
    odd = "\x1b[31m\u202e"
    annotations = {"metallb.io/address-pool": odd, f"metallb.io/{odd}": odd}
    report = run(l2(), pool(), speaker(f"--{odd}"), service("a/x", annotations=annotations)).report
    assert (report.count("[31m"), report.replace("\n", "").isprintable()) == (3, True), report


def test_kube_vip_may_have_options_instead_of_variables(run):
    pods = workload("kube-vip", "example.org/kube-vip:1", "manager", "--services", "--interface", "eno1", "--arp")
    result = run(pods, kubevip({"cidr-global": "192.0.2.16/28"}))
    assert (result.code, result.pools["global"]["group"]) == (0, {"interface": {"name": "eno1"}})


def test_a_class_that_the_operator_serves_needs_no_attention(run):
    given = l2(), pool(), service("a/x", "192.0.2.18", loadBalancerClass="inner")
    assert "loadBalancerClass inner; add that to the Helm value loadBalancer.extraClasses" in run(*given).report
    operator = workload("operator", "kubecarp:1", "--extra-class=inner", "--extra-class=outer", kind="Deployment")
    assert run(*given, operator).code == 0


def test_a_service_with_a_class_is_checked_like_the_others(run):
    report = run(l2(), pool(), service("a/x", "198.51.100.1", loadBalancerClass="metallb")).report
    assert "loadBalancer.extraClasses" in report
    assert "198.51.100.1 is in no CarpPool" in report
    assert "1 Service needs attention" in report


def test_manifests_of_two_namespaces_may_share_the_only_address(run):
    key = {"metallb.universe.tf/allow-shared-ip": "key"}
    pools = pool(addresses="192.0.2.7/32"), pool("manual", autoAssign=False)
    result = run(l2(), *pools, service("a/web", annotations=key), service("b/db", port=5432, annotations=key))
    assert result.code == 0, result.report
    assert [spec.get("shareAcrossNamespaces") for spec in result.pools.values()] == [True, None]
    result = run(l2(), *pools, service("a/web", annotations=key), service("a/db", port=5432, annotations=key))
    assert (result.code, "shareAcrossNamespaces" in result.pools["lan"]) == (0, False)


def node(name, internal="", gateway="10.0.0.1", **addresses):
    """A Node and its CarpNode."""
    interfaces = [{"name": key, "addresses": [address]} for key, address in addresses.items()]
    report = {"status": {"interfaces": interfaces, "gateways": [gateway] if gateway else []}}
    own = {"status": {"addresses": [{"type": "InternalIP", "address": internal}] if internal else []}}
    body = thing("v1", "Node", name) | own
    body["metadata"]["labels"] = {"name": name}
    return [body, thing("kubecarp.io/v1alpha1", "CarpNode", name) | report]


A = node("a", eth0="10.0.0.11/24", cni0="10.244.0.1/24")
FAR = node("b", gateway="10.1.0.1", eth0="10.1.0.12/24")
ROUTED, INSIDE = ["192.0.2.16/28"], ["10.0.0.16/28"]


@pytest.mark.parametrize(
    "bodies, addresses, interface, code",
    [
        ([l2(), *A], INSIDE, None, 0),
        ([l2(), *A], ROUTED, {"name": "eth0"}, 0),
        ([l2(interfaces=["cni0"]), *A], ROUTED, {"name": "cni0"}, 0),
        ([l2(), *A, *node("b", ens3="10.0.0.12/24")], ROUTED, {"pattern": "^ens3$|^eth0$"}, 0),
        ([l2(), *node("a", "10.0.0.11", "", eth0="10.9.0.1/24", eth1="10.0.0.11/24")], ROUTED, {"name": "eth1"}, 0),
        ([l2(), *node("a", "10.9.0.1", eth0="10.9.0.1/24", eth1="10.0.0.11/24")], ROUTED, {"name": "eth1"}, 1),
        ([l2(), *node("a", eth0="10.0.0.11/24", eth1="10.9.0.1/24")], ["10.9.0.16/28", *ROUTED], {"name": "eth1"}, 0),
        ([l2(), *node("a", eth0="10.0.0.11/24", eth1="10.9.0.1/24")], ["10.9.0.16/28", *INSIDE, *ROUTED], None, 1),
        ([l2(), *A, *node("b", eth0="10.9.0.1/24", eth1="10.0.0.12/24")], ROUTED, None, 1),
        ([l2(), *A, *FAR], ROUTED, None, 1),
        ([l2(nodeSelectors=[labels(name="a")]), *A, *FAR], ROUTED, {"name": "eth0"}, 0),
    ],
)
def test_a_pool_outside_the_subnets_gets_the_interface_of_the_nodes(run, bodies, addresses, interface, code):
    result = run(*bodies, pool() | {"spec": {"addresses": addresses}})
    assert (result.pools["lan"].get("group", {}).get("interface"), result.code) == (interface, code), result.report


def test_without_the_nodes_the_report_says_what_a_pool_outside_their_subnets_needs(run):
    assert "a pool outside of them needs group.interface" in run(l2(), pool()).report


@pytest.mark.parametrize(
    "given, message",
    [
        ("", "found no pool to import"),
        ("a: [", "-: line 1:"),
        ("addresses: {{ .Values.range }}", "if this is a {{ template }}, render it"),
        (Path("/no/such/file"), "/no/such/file cannot be read"),
        (pool(addresses="192.0.2.9-20"), "-: IPAddressPool lan: spec.addresses: '192.0.2.9-20' is not a range; write"),
        (pool(addresses="192.0.2.20-192.0.2.9"), "ends before it begins"),
        (pool(addresses="192.0.2.1-2001:db8::1"), "mixes IPv4 and IPv6"),
        (pool(autoAssign="false"), "spec.autoAssign: is text; give true or false, without quotes"),
        (pool() | {"spec": None}, "IPAddressPool lan: spec: is missing"),
        (pool("My Pool"), "'My Pool' is not a valid name"),
        (pool(""), "metadata.name is missing"),
        (pool(serviceAllocation={"serviceSelectors": [expression("a", "Is")]}), "the operators are In,"),
        (yaml.safe_dump_all([pool(), pool()]), "is in - already"),
        (yaml.safe_dump_all([pool(), service("a/x", "nonsense")]), "-: Service x: "),
        (thing("cilium.io/v2", "CiliumLoadBalancerIPPool", "a", blocks=[{"stop": "::1"}]), "in one entry"),
        (kubevip({}) | {"metadata": {"name": "config"}, "data": {"config": "address-pools: []"}}, "before 0.13"),
    ],
)
def test_bad_input_says_what_is_wrong_and_prints_no_pool(run: Run, given: Any, message: str) -> None:
    result = run(given)
    assert message in result.report
    assert (result.code, result.pools) == (2, {})


@pytest.mark.slow
def test_status_does_not_load_the_import() -> None:
    code = "import sys, carp_operator.cli.main as m; m.main(['status', '-h']); "
    code += "sys.exit('cli.importer' in str(sys.modules))"
    subprocess.run([sys.executable, "-c", code], check=True, capture_output=True)


@pytest.mark.slow
def test_200_pools_with_1000_services_take_under_3_s(run: Run) -> None:
    pools = [pool(f"p{n}", f"10.1.{n}.0/24", serviceAllocation={"namespaces": [f"n{n}"]}) for n in range(200)]
    services = [service(f"n{n}/s{host}", f"10.1.{n}.{host}") for n in range(200) for host in range(1, 6)]
    text = yaml.safe_dump_all([l2(), *pools, *services])
    began = time.process_time()
    result = run(text)
    assert time.process_time() - began < 3
    assert (result.code, len(result.pools)) == (0, 200)
    assert "Checked against 1000 Services" in result.report
