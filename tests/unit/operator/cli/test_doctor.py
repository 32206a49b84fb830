"""What ``kubectl carp doctor`` finds in the settings of kube-proxy and of CNI plugins."""

import pytest

from carp_operator.kube import paths
from unit.operator.cli.samples import cilium, config_map, doctor
from unit.operator.fake_cluster import group, members, node

ON_NIC = {"macAddress": "Interface", "hostPorts": "Closed"}


def proxy(text):
    return config_map("kube-proxy", {"config.conf": text})


def calico(method, family="IP"):
    env = [
        {"name": family, "value": "autodetect"},
        {"name": f"{family}_AUTODETECTION_METHOD", "value": method},
        {"name": "NODENAME"},
    ]
    return {
        "kind": "DaemonSet",
        "metadata": {"name": "calico-node"},
        "spec": {"template": {"spec": {"containers": [{"env": env}]}}},
    }


def host_endpoint(interface, node_name="node-a"):
    return {
        "kind": "HostEndpoint",
        "metadata": {"name": "host"},
        "spec": {"node": node_name, "interfaceName": interface},
    }


def annotated(key, text):
    return node("node-a") | {"metadata": {"name": "node-a", "annotations": {key: text}}}


@pytest.mark.parametrize(
    "spec, harmful, remedy, repaired",
    [
        (
            {},
            proxy("ipvs:\n  strictARP: false\nmode: ipvs"),
            "strictARP: true",
            proxy("ipvs:\n  strictARP: true\nmode: ipvs"),
        ),
        ({}, proxy('{"mode":"ipvs"}'), "strictARP: true", proxy('# mode: ipvs\nmode: ""')),
        (
            {},
            annotated("projectcalico.org/IPv4Address", "10.0.0.5/32"),
            "internal-ip",
            annotated("projectcalico.org/IPv4Address", "?"),
        ),
        ({}, annotated("projectcalico.org/IPv6Address", "FD00::5/128"), "internal-ip", node("node-a")),
        ({}, node("node-a", address="fd00::5"), "--node-ip", node("node-a", address="fd00::11")),
        ({}, calico("cidr=10.0.0.0/24"), "internal-ip", calico("cidr=10.0.0.8/29")),
        ({}, calico("skip-interface=eth1"), "internal-ip", calico("skip-interface=eth1,carp.*")),
        ({}, calico("can-reach=10.0.0.5"), "internal-ip", calico("can-reach=router.example")),
        (ON_NIC, calico("interface=eth0", "IP6"), "internal-ip", calico("first-found", "IP6")),
        ({}, host_endpoint("eth0"), 'interfaceName: "*"', host_endpoint("*")),
        ({}, host_endpoint(""), "HostEndpoint of node-a", host_endpoint("eth0", "no-member")),
        ({}, cilium(devices="eth0"), "add carp+", cilium(devices="eth0 carp+")),
        ({}, cilium(devices="!carp+,+"), "add carp+", cilium()),
        (
            ON_NIC,
            cilium(routing_mode="native"),
            "10.0.0.5 of web as the source",
            cilium(devices="eth0", enable_bpf_masquerade="true"),
        ),
        ({}, cilium(enable_host_firewall="true", enable_ipv6="false"), "set enable-ipv6", cilium(enable_ipv6="false")),
        ({"peers": {"mode": "Unicast"}}, cilium(enable_host_firewall="true"), "allow VRRP", cilium()),
        (
            {"healthChecks": [{"name": "proxy", "httpGet": {"port": 10256}}]},
            cilium(),
            "9879",
            cilium(kube_proxy_replacement="false"),
        ),
    ],
)
def test_a_harmful_setting_is_named_until_it_is_repaired(spec, harmful, remedy, repaired):
    web = group("web", *members(), addresses=("10.0.0.5", "fd00::5"), spec=spec)
    code, out = doctor(web, harmful)
    assert (code, remedy in out) == (1, True), out
    code, out = doctor(web, repaired)
    assert (code, out.startswith("no harmful setting")) == (0, True), out


def test_the_mac_that_a_member_chose_counts():
    chosen = {"interfaceMac": True}
    code, out = doctor(
        group("web", *members(node_a=chosen), addresses=("11.0.0.5",)), cilium(enable_bpf_masquerade="true")
    )
    assert code == 1
    assert "11.0.0.5 of web as the source" in out
    assert "Cilium (note): hostPorts and NodePorts do not answer" in out


def test_what_the_user_may_not_read_is_named_and_the_rest_is_checked():
    code, out = doctor(forbidden=[paths.nodes(), paths.config_maps(), paths.daemon_sets(), paths.host_endpoints()])
    assert (code, out.count("not checked, because you may not list")) == (0, 5)
    assert doctor(proxy("mode: ipvs"), forbidden=[paths.nodes(), paths.daemon_sets()])[0] == 1
