"""``kubectl carp doctor`` recognizes platforms, and the manual has each setting that it names."""

from pathlib import Path

import pytest

from unit.operator.cli.samples import INGRESS, cilium, detour, doctor
from unit.operator.fake_cluster import lease, node

GUIDES = Path(__file__).resolve().parents[4] / "docs/how-to"
POOL = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["10.0.0.200-10.0.0.210"]}}
POOL["status"] = {"conditions": [{"type": "Ready", "status": "True", "reason": "Serving", "message": ""}]}


def node_with(part, **fields):
    body = node("node-a")
    body[part] |= fields
    return body


def rke2(arguments):
    return node_with("metadata", annotations={"rke2.io/node-args": arguments})


def k3s(arguments):
    return node_with("metadata", annotations={"k3s.io/node-args": arguments})


TALOS = node_with("status", nodeInfo={"osImage": "Talos (v1.11.2)"})


@pytest.mark.parametrize(
    "body, setting, guide",
    [
        (TALOS, "validSubnets", "distributions.md"),
        (TALOS, "advertisedSubnets", "distributions.md"),
        (TALOS, "NetworkRuleConfig", "distributions.md"),
        (k3s('["server","--disable","traefik"]'), "--disable=servicelb", "distributions.md"),
        (rke2('["server","--enable-servicelb","true"]'), "enable-servicelb", "distributions.md"),
        (node_with("metadata", labels={"microk8s.io/cluster": "true"}), "no-cert-reissue", "distributions.md"),
        (node_with("spec", providerID="proxmox://home/101"), "nf_conntrack_allow_invalid: 1", "networks.md"),
    ],
)
def test_doctor_and_the_guide_name_the_same_setting(body, setting, guide):
    code, out = doctor(body, POOL)
    assert (code, setting in out, guide in out) == (0, True, True), out
    assert setting in (GUIDES / guide).read_text()


@pytest.mark.parametrize(
    "bodies",
    [
        [k3s('["server","--disable","servicelb"]'), POOL],
        [k3s('["server","--disable=traefik,servicelb"]'), POOL],
        [k3s('["agent"]'), POOL],
        [k3s('["server"]')],
        [rke2('["server","--enable-servicelb","false"]'), POOL],
        [node_with("metadata", labels={"microk8s.io/cluster": "true"}), node("node-b")],
    ],
)
def test_there_is_no_advice_where_it_does_not_apply(bodies):
    assert doctor(*bodies)[1].startswith("no harmful setting")


@pytest.mark.parametrize(
    "sign", [cilium(kube_proxy_replacement="false"), detour("node-a", cilium=True, clusterIPs=True)]
)
def test_cilium_beside_kube_proxy_needs_marks(sign):
    code, out = doctor(lease(), INGRESS, detour("node-a"), detour("node-b"), sign)
    assert (code, "Cilium (note)" in out, "detour.markPods=true" in out) == (0, True, True)
    assert "clusterIPs" not in out
