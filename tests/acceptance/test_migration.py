"""Services keep their addresses when they move from another load balancer, with the commands of the manual."""

import contextlib
import time
from collections.abc import Callable
from ipaddress import ip_address, ip_network
from itertools import groupby
from pathlib import Path

import pytest

from bench.cluster_contenders import CONTENDERS, MetalLB
from lab.clusters.real_cluster import READY_S, VIP, RealCluster
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP
from lab.kube.kube_client import Json
from lab.kube.plugin import run_guide
from lab.kube.services import SERVICE, addresses_of, assignment
from lab.traffic.prober import Prober
from lab.traffic.web_server import PORT, ask, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
    pytest.mark.timing,
]

PAGE = "docs/how-to/migrate-services.md"
(IMPORT,) = code_blocks(PAGE, "1. Import the pools")
(CHECK,) = code_blocks(PAGE, "3. Check the result")
MOVES = {"MetalLB": code_blocks(PAGE, "Replace MetalLB"), "kube-vip": code_blocks(PAGE, "Replace kube-vip")}
PROBE_EVERY_MS = 10.0
SILENT_MS = 200.0
"""A shorter gap is put down to the machine, as in the measurements beside other load balancers."""
REST_S = 5.0
"""In which a program that was forgotten would speak up."""


@pytest.mark.parametrize("former", MOVES)
def test_services_keep_their_address_and_two_programs_never_answer_for_it(
    former: str, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    contender = CONTENDERS[former]
    (commands,) = MOVES[former]
    with contextlib.closing(RealCluster(images=contender.images())) as cluster:
        contender.prepare(cluster)
        cluster.apply(contender.service())
        cluster.install()
        with Prober(cluster.client, VIP, every_ms=PROBE_EVERY_MS, how=["--question"]) as arp_probes:
            arp_probes.wait_answering()
            assert not cluster.api.list(GROUP), "without a pool it leaves Services alone"
            run_guide(cluster.plane, IMPORT + commands, tmp_path)
            arp_probes.wait_answering()
            time.sleep(REST_S)
            seen = arp_probes.stop()
        body = cluster.api.get(SERVICE, "web", "default")
        assert addresses_of(body) == [VIP]
        assert assignment(body)["status"] == "True"
        assert len(cluster.holders(VIP)) == 1
    answering = [mac for mac, _ in groupby(one["mac"] for one in seen.claims if one["kind"] == "answer")]
    assert len(answering) == 2, "kubecarp answers after the other program, never beside it"
    silences_ms = [one.duration_ms for one in seen.outages if one.duration_ms > SILENT_MS]
    assert len(silences_ms) == 1, "the address is silent once, between the last two commands"
    record_property("silent_ms", silences_ms[0])


# Neither the names nor the numbers, read as kubecarp's priorities, give MetalLB's order.
POOLS: dict[str, Json] = {
    "general": {"addresses": ["10.77.0.96/28"]},
    "any-of-shop": {"addresses": ["10.77.0.112/29"], "serviceAllocation": {"namespaces": ["shop"]}},
    "edge": {
        "addresses": ["10.77.0.120/29"],
        "serviceAllocation": {
            "priority": 50,
            "serviceSelectors": [{"matchLabels": {"tier": "edge"}}, {"matchLabels": {"tier": "dmz"}}],
        },
    },
    "paid": {
        "addresses": ["10.77.0.128/29"],
        "serviceAllocation": {
            "priority": 10,
            "namespaceSelectors": [{"matchLabels": {"plan": "paid"}}],
            "serviceSelectors": [{"matchLabels": {"tier": "edge"}}],
        },
    },
}
NAMESPACES = {"default": {}, "shop": {"plan": "paid"}}
KINDS = [(namespace, tier) for namespace in NAMESPACES for tier in ("inner", "edge", "dmz")]


def web(namespace: str, name: str, tier: str = "inner", port: int = 80, **annotations: str) -> Json:
    body = web_service(name, ports=[{"port": port, "targetPort": PORT}])
    ours = {f"metallb.io/{key.replace('_', '-')}": value for key, value in annotations.items()}
    body["metadata"] |= {"namespace": namespace, "labels": {"tier": tier}, "annotations": ours}
    return body


def create(cluster: RealCluster, services: list[Json]) -> dict[tuple[str, str], str]:
    """The address that each of these new Services gets."""
    cluster.apply(*services)
    names = [(body["metadata"]["namespace"], body["metadata"]["name"]) for body in services]
    return {
        (namespace, name): addresses_of(
            cluster.api.wait(SERVICE, name, addresses_of, "has an address", namespace=namespace, timeout_s=READY_S)
        )[0]
        for namespace, name in names
    }


def pool_of(address: str) -> str:
    return next(name for name, spec in POOLS.items() if ip_address(address) in ip_network(spec["addresses"][0]))


def test_imported_pools_keep_each_address_and_choose_as_metallb_did(tmp_path: Path) -> None:
    metallb = MetalLB()
    with contextlib.closing(RealCluster(images=metallb.images())) as cluster:
        metallb.prepare(cluster)
        shop = {"name": "shop", "labels": NAMESPACES["shop"]}
        servers = web_server()
        servers["metadata"]["namespace"] = "shop"
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": shop}, servers)
        cluster.api.delete("metallb.io/v1beta1/IPAddressPool", "web", metallb.namespace)
        cluster.apply(*(metallb.resource("IPAddressPool", name, **spec) for name, spec in POOLS.items()))
        cluster.install()
        of_each_kind = create(cluster, [web(namespace, tier, tier) for namespace, tier in KINDS])
        special = [
            web("default", "named", "edge", address_pool="general"),
            web("default", "fixed", loadBalancerIPs="10.77.0.107"),
            web("default", "http", allow_shared_ip="a", loadBalancerIPs="10.77.0.108"),
            web("default", "https", port=443, allow_shared_ip="a", loadBalancerIPs="10.77.0.108"),
            web("default", "site", allow_shared_ip="b", loadBalancerIPs="10.77.0.109"),
            web("shop", "mail", port=25, allow_shared_ip="b", loadBalancerIPs="10.77.0.109"),
        ]
        before = of_each_kind | create(cluster, special)
        assert (len(before), len(set(before.values()))) == (12, 10)
        chosen = list(map(pool_of, of_each_kind.values()))
        assert set(chosen) == set(POOLS)

        run_guide(cluster.plane, IMPORT + MOVES["MetalLB"][0], tmp_path)

        for (namespace, name), address in before.items():
            body = cluster.api.wait(
                SERVICE,
                name,
                lambda body: assignment(body).get("status") == "True",
                "is served by kubecarp",
                namespace=namespace,
                timeout_s=READY_S,
            )
            assert addresses_of(body) == [address], name
        wait_until(
            lambda: all(len(cluster.holders(one)) == 1 and ask(cluster, one) for one in set(before.values())),
            READY_S,
            "each address is on one node, and answers",
            0.5,
        )
        shown = run_guide(cluster.plane, CHECK, tmp_path)
        assert all(name in shown for name in POOLS)
        new = create(cluster, [web(namespace, f"new-{tier}", tier) for namespace, tier in KINDS])
        assert list(map(pool_of, new.values())) == chosen


def test_a_pool_outside_the_subnet_of_the_nodes_answers_as_it_did_with_metallb(tmp_path: Path) -> None:
    """The client is the router, which has the pool's network on the link of the nodes."""
    metallb = MetalLB()
    with contextlib.closing(RealCluster(images=metallb.images())) as cluster:
        metallb.prepare(cluster)
        cluster.apply(metallb.resource("IPAddressPool", "routed", addresses=["10.77.3.0/28"], avoidBuggyIPs=True))
        cluster.client.namespace.ip("route add 10.77.3.0/24 dev eth0")
        (old,) = create(cluster, [web("default", "old", address_pool="routed")]).values()
        wait_until(lambda: ask(cluster, old), READY_S, "MetalLB serves the address", 0.5)
        cluster.install()

        run_guide(cluster.plane, IMPORT + MOVES["MetalLB"][0], tmp_path)

        wait_until(lambda: cluster.holders(old) and ask(cluster, old), READY_S, "kubecarp serves the address", 0.5)
        (new,) = create(cluster, [web("default", "new", address_pool="routed")]).values()
        wait_until(lambda: ask(cluster, new), READY_S, "a new Service answers", 0.5)
        (master,) = cluster.holders(old)
        run_guide(cluster.plane, "kubectl carp handover default/old", tmp_path)
        wait_until(
            lambda: master not in cluster.holders(old) and ask(cluster, old), READY_S, "a successor answers", 0.5
        )
