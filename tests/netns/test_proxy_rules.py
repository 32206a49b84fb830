"""The detour notices that kube-proxy's rules are gone, however they were removed."""

import contextlib

import pytest

from carp_common.family import Family
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.avoid.proxy_pods import search_rules
from carp_detour.kernel.proxy import check_proxy
from carp_sidecar.virtual_mac import rule_sets

pytestmark = pytest.mark.needs("netns", "nft", "iptables")

IPV4 = [Family.IPV4]
IPTABLES = """*nat
:KUBE-SERVICES -
-A PREROUTING -m comment --comment "kubernetes service portals" -j KUBE-SERVICES
-A KUBE-SERVICES -p tcp -j RETURN
COMMIT
"""
NFTABLES = "kube-proxy { chain services { counter; }; chain nat-prerouting { jump services; }; }"


def check(node, families, own=()):
    with contextlib.closing(Netfilter()) as netfilter:
        return node.call(check_proxy, netfilter, families, own)


def lacks_rules(node, families, own=()):
    return bool(check(node, families, own).without_rules)


@pytest.mark.parametrize(
    "kind, flush",
    [
        ("nft", "-F"),
        ("nft", "-F PREROUTING"),
        pytest.param("legacy", "-F", marks=pytest.mark.acceptance),
        pytest.param("legacy", "-F PREROUTING", marks=pytest.mark.acceptance),
        pytest.param("legacy", "-F KUBE-SERVICES", marks=pytest.mark.acceptance),
    ],
)
def test_flushed_iptables_count_in_the_families_of_the_services(lab, kind, flush):
    node = lab["a"].namespace
    if kind == "legacy" and not node.run("iptables-legacy", "-t", "nat", "-S", check=False):
        pytest.skip("this kernel has no tables for iptables-legacy")
    for program in ("iptables", "ip6tables"):
        node.run(f"{program}-{kind}-restore", stdin=IPTABLES)
    assert not lacks_rules(node, IPV4)
    node.run(f"iptables-{kind}", "-t", "nat", *flush.split())
    assert [lacks_rules(node, families) for families in (IPV4, list(Family), [Family.IPV6], [])] == [
        True,
        True,
        False,
        False,
    ]
    assert "no rules of kube-proxy" in check(node, IPV4).unsupported_reason
    assert check(node, list(Family)) == ("", (Family.IPV4,)), "the detour goes on for IPv6"


def test_a_flushed_or_deleted_nftables_table_counts(lab):
    node = lab["a"].namespace
    node.run("nft", f"table ip {NFTABLES}; table ip6 {NFTABLES}")
    assert not lacks_rules(node, IPV4)
    for verb in ("flush", "delete"):
        node.run("nft", f"{verb} table ip kube-proxy")
        assert lacks_rules(node, IPV4)
    assert lacks_rules(node, list(Family), own=list(Family))
    assert not lacks_rules(node, list(Family), own=[Family.IPV6]), "a node without IPv4 needs no such rules"


def test_the_empty_chain_of_an_endpoint_counts_unless_that_endpoint_has_gone(lab):
    node = lab["a"].namespace
    chains = "chain endpoint-gone { }; chain endpoint-a { counter; }; chain service-web { goto endpoint-a; }"
    node.run("nft", f"table ip {NFTABLES}; table ip kube-proxy {{ {chains}; }}")
    assert not lacks_rules(node, IPV4)
    node.run("nft", "flush chain ip kube-proxy endpoint-a")
    assert lacks_rules(node, IPV4)


class SyncsDuringDump(Netfilter):
    """Empties the chain ``first`` after the first rule of a dump, so that the kernel skips later ones."""

    def dump(self, request, *, skip=4):
        for number, reply in enumerate(super().dump(request, skip=skip)):
            if number == 0 and b"first\0" in reply:
                with contextlib.closing(Netfilter()) as other:
                    other.commit([nft.Table(nft.IPV4, "kube-proxy").flush_chain("first")])
            yield reply


def load_long_table(node, last_rule):
    first = "counter\n" * 2000
    node.run(
        "nft", "-f", "-", stdin=f"table ip kube-proxy {{ chain first {{\n{first}}}; chain last {{ {last_rule}; }}; }}"
    )


def test_a_pod_that_a_dump_skips_does_not_count_as_missing(lab):
    node = lab["a"].namespace
    load_long_table(node, "meta l4proto tcp dnat to 10.244.0.2:80")
    present, absent = bytes([10, 244, 0, 2]), bytes([10, 244, 0, 3])
    with contextlib.closing(SyncsDuringDump()) as netfilter:
        interrupted, complete = (node.call(search_rules, netfilter, frozenset([present, absent])) for _ in range(2))
    assert (interrupted.found, interrupted.missing) == (set(), set())
    assert (complete.found, complete.missing) == ({present}, {absent})


def test_the_sidecar_forgets_no_rule_that_a_dump_skips(lab, monkeypatch):
    node = lab["a"].namespace
    load_long_table(node, "iifname eth0 accept")
    reader = rule_sets.Nftables()

    def interfaces_after(change):
        node.run("nft", change)
        return [rules.incoming for rules in node.call(reader.read)]

    assert interfaces_after("add table ip one") == [{b"eth0\0"}]
    monkeypatch.setattr(rule_sets, "Netfilter", SyncsDuringDump)
    assert interfaces_after("add table ip two") == [{b"eth0\0"}]
    assert interfaces_after("flush chain ip kube-proxy last") == []
