"""The parts of a run, and the cluster that each of them gets."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass

from bench.cluster_contenders import POOL, MetalLB
from lab.clusters.image import program_image
from lab.clusters.node import CTR
from lab.clusters.pod_network import PodNetwork
from lab.clusters.real_cluster import RealCluster
from lab.kube.control_plane import ADDRESS
from lab.kube.services import carp_pool
from upstream import images
from upstream.name_server import DOMAIN, name_server

LOAD_BALANCER = r"\[Feature:LoadBalancer\]"
SERVICES = r"\[sig-network\] (Services|Conntrack) "
ROUTE_TO_TESTER = "route replace 10.78.0.0/24 via 10.77.0.200"


@dataclass(frozen=True)
class Part:
    """The tests whose names match ``focus``, in a cluster that ``install`` has prepared from ``programs``."""

    focus: str
    install: Callable[[RealCluster], None]
    programs: tuple[str, ...] = ()


def _kubecarp(values=None, **pool):
    def install(cluster):
        cluster.install(values)
        cluster.apply(carp_pool("lan", POOL, **pool))

    return install


PARTS = {
    "defaults": Part(LOAD_BALANCER, _kubecarp()),
    "spread": Part(LOAD_BALANCER, _kubecarp(spread="Nodes")),
    "metallb": Part(LOAD_BALANCER, MetalLB().install, MetalLB.programs),
    "services": Part(SERVICES, _kubecarp({"detour": {"clusterIPs": True, "markPods": True}}, spread="Nodes")),
    "services-alone": Part(SERVICES, lambda _cluster: None),
}


class _Network(PodNetwork):
    """The usual network with DNS, and with a kube-proxy that can tell pods from other clients."""

    kubelet_flags = (f"--cluster-dns={ADDRESS}", f"--cluster-domain={DOMAIN}")
    proxy_flags = ("--cluster-cidr=10.244.0.0/16",)

    def routes(self, node):
        return [*super().routes(node), ROUTE_TO_TESTER]


@contextlib.contextmanager
def cluster_for(part):
    """Start a cluster, and yield it with the host that runs the tests."""
    archives = [*images.archives(), *(program_image(program)[1] for program in part.programs)]
    with contextlib.closing(RealCluster(images=archives, packages=False, network=_Network())) as cluster:
        for node in cluster.nodes.values():
            for alias, image in images.ALIASES.items():
                node.run(*CTR, "images", "tag", image, alias)
        tester = _add_tester(cluster)
        part.install(cluster)
        with contextlib.closing(cluster.api.copy()) as api, name_server(cluster.plane.host, api):
            yield cluster, tester


def _add_tester(cluster):
    """Add a host behind a router, because the tests take any source in the /16 of the nodes for a node."""
    lab = cluster.lab
    router = cluster.client
    tester = lab.host("tester")
    office = lab.segment("office")
    lab.plug_in(router, office, "eth1", "10.78.0.1/24")
    lab.plug_in(tester, office, "eth0", "10.78.0.2/24")
    router.namespace.sysctl("net.ipv4.ip_forward", 1)
    tester.namespace.ip("route add 10.77.0.0/24 via 10.78.0.1")
    cluster.plane.namespace.ip(ROUTE_TO_TESTER)
    return tester
