"""The address of a Service outlasts a restart of kube-proxy, and leaves a node where it stays down."""

import time

import pytest

from lab.clusters.real_cluster import READY_S
from lab.clusters.survival import hand_over, wait_detours
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.web_server import group_of, wait_served, web_service

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
]


@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_the_address_leaves_a_node_whose_kube_proxy_stays_down(web, policy):
    web.apply(web_service("web", externalTrafficPolicy=policy))
    (address,) = assigned(web.api)
    wait_served(web, address)
    wait_detours(web, address)

    def group():
        return group_of(web, address)

    def has_check():
        checks = group()["spec"].get("healthChecks", ())
        return any(check["name"] == "kube-proxy" or "restartGrace" in check for check in checks)

    wait_until(has_check, READY_S, "the agents have found kube-proxy", 0.5)
    wait_served(web, address)
    hand_over(web, address)  # The first master may be provisional.
    master = wait_served(web, address)
    node = web[master]

    node.stop_program("kube-proxy")
    try:
        time.sleep(10)
        assert web.holders(address) == [master]
        wait_until(lambda: master not in web.holders(address), 60, "the address moves", 0.5)
        others = set(web.nodes) - {master}

        def roles():
            status = group()["status"]
            return {status.get("master", {}).get("node"), status.get("successor")}

        wait_until(lambda: roles() == others, READY_S, "the other nodes are master and successor", 0.5)
    finally:
        node.start_program("kube-proxy")
