"""Services of type LoadBalancer as an outside client sees them, whichever node dies and wherever the pods are."""

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.real_cluster import RealCluster
from lab.hosts.namespace import wait_until
from lab.kube.services import POOL, SERVICE, assigned, assignment, carp_pool
from lab.traffic.prober import Prober
from lab.traffic.web_server import ask, connect, wait_served, wait_web_servers, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(420),
]

KUBELET_PORT = 10250
ANSWERS_S = 60.0
KNOCK_MS = 10
JITTER_MS = 25
"""The longest silence that is put down to the machine, not to kubecarp, where nothing should be lost."""


def client_seen_on(cluster: RealCluster, address: str, node: str) -> str:
    """Wait until the node has the address and its pod answers. One answer names both, as the pod may be replaced."""

    def seen() -> str:
        if cluster.holders(address) != [node]:
            return ""
        answerer, _, client = ask(cluster, address, "/both").partition(" ")
        return client if answerer == node else ""

    return wait_until(seen, ANSWERS_S, f"{node} serves", 0.1)


@pytest.mark.parametrize("mode", [pytest.param("iptables", marks=pytest.mark.acceptance), "nftables"])
def test_a_client_reaches_all_pods_and_no_program_of_the_node(web: RealCluster, mode: str) -> None:
    for node in web.nodes.values():
        node.use_proxy_mode(mode)
    web.apply(web_service("cluster"))
    (address,) = assigned(web.api, "cluster")
    wait_until(
        lambda: {ask(web, address) for _ in range(60)} == set(web.nodes), ANSWERS_S, "pods on all nodes answer", 0.5
    )
    web.client.namespace.run("ping", "-c1", "-W2", address)
    wait_until(lambda: len(web.holders(address)) == 1, ANSWERS_S, "no other node takes over", 0.1)
    (master,) = web.holders(address)
    connect(web, web[master].address, KUBELET_PORT).close()
    with pytest.raises(ConnectionRefusedError):
        connect(web, address, KUBELET_PORT)


@pytest.mark.parametrize("policy", ["Cluster", pytest.param("Local", marks=pytest.mark.acceptance)])
def test_a_service_survives_its_node_while_the_api_server_is_down(web: RealCluster, policy: str, goal) -> None:
    web.apply(web_service("web", externalTrafficPolicy=policy))
    (address,) = assigned(web.api)
    master = wait_served(web, address)
    living = set(web.nodes) - {master}
    web.plane.stop_api()
    try:
        with Prober(web.client, address, every_ms=KNOCK_MS, how=["--knock", "80"]) as knocks:
            knocks.wait_answering()
            web[master].power_off()
            wait_until(lambda: len(web.holders(address)) == 1, ANSWERS_S, "one other node has the address", 0.1)
            wait_until(
                lambda: {ask(web, address) for _ in range(10)} <= living, ANSWERS_S, "every connection is answered", 0.1
            )
            goal("outage", knocks.stop().longest_ms, limit_ms=1000)
    finally:
        web.plane.start_api()


@pytest.mark.acceptance
def test_with_policy_local_the_address_follows_the_pod_which_sees_the_client(web: RealCluster) -> None:
    web.apply(web_service("web", externalTrafficPolicy="Local"))
    (address,) = assigned(web.api)
    for node in (*web.nodes, next(iter(web.nodes))):
        only_here = {"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": node}}}}}
        web.api.patch("apps/v1/DaemonSet", "web", only_here, "default")
        assert client_seen_on(web, address, node) == web.client.address()


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_a_rolling_update_loses_no_connection(web: RealCluster, policy: str, goal) -> None:
    """The pods serve for five more seconds after Kubernetes has asked them to stop."""
    serves_on = {"name": "web", "lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}
    template = {"spec": {"terminationGracePeriodSeconds": 10, "containers": [serves_on]}}
    web.api.patch("apps/v1/DaemonSet", "web", {"spec": {"template": template}}, "default", how="strategic")
    wait_web_servers(web)
    web.apply(web_service("web", externalTrafficPolicy=policy))
    (address,) = assigned(web.api)
    wait_served(web, address)
    with no_alarms(web), Prober(web.client, address, every_ms=KNOCK_MS, how=["--knock", "80"]) as knocks:
        knocks.wait_answering()
        another = {"metadata": {"annotations": {"release": "2"}}}
        web.api.patch("apps/v1/DaemonSet", "web", {"spec": {"template": another}}, "default", how="strategic")
        wait_web_servers(web)
        result = knocks.stop()
    assert all(outage.ended for outage in result.outages)
    goal("outage", result.longest_ms, limit_ms=JITTER_MS)


@pytest.mark.acceptance
def test_a_service_keeps_its_address_when_its_policy_changes(web: RealCluster) -> None:
    web.apply(web_service("web"))
    (address,) = assigned(web.api)
    client = web.client.address()
    for policy, shows_client in (("Local", True), ("Cluster", False)):
        web.api.patch(SERVICE, "web", {"spec": {"externalTrafficPolicy": policy}}, "default")

        def serves(shown: bool = shows_client) -> bool:
            seen = ask(web, address, "/client")
            return bool(seen) and (seen == client) == shown

        wait_until(serves, ANSWERS_S, f"it serves with {policy}", 0.1)
        assert assigned(web.api) == [address]


@pytest.mark.acceptance
def test_a_hundred_services_come_and_go_beside_one_that_loses_nothing(web: RealCluster, goal) -> None:
    web.apply(web_service("web"))
    (address,) = assigned(web.api)
    wait_served(web, address)
    names = [f"other-{number}" for number in range(100)]
    with Prober(web.client, address) as pings:
        pings.wait_answering()
        web.apply(*(web_service(name) for name in names))
        taken = {assigned(web.api, name)[0] for name in names}
        wait_until(lambda: all(map(web.holders, taken)), ANSWERS_S, "every address is served", 0.5)
        for name in names:
            web.api.delete(SERVICE, name, "default")
        wait_until(lambda: not any(map(web.holders, taken)), ANSWERS_S, "no address is left", 0.5)
        result = pings.stop()
    assert len(taken | {address}) == 101
    assert all(outage.ended for outage in result.outages)
    goal("outage", result.longest_ms, limit_ms=JITTER_MS)


@pytest.mark.acceptance
def test_a_pool_leaves_an_address_to_the_machine_that_has_it(web: RealCluster) -> None:
    used, free = "10.77.0.230", "10.77.0.231"
    own_pool = {"kubecarp.io/pool": "small"}
    nas = web.lab.host("nas")
    web.lab.plug_in(nas, web.client.port().segment, "eth0", f"{used}/24")
    try:
        web.apply(carp_pool("small", used, autoAssign=False), web_service("any", annotations=own_pool))
        pool = web.api.wait(POOL, "small", lambda body: body.get("status", {}).get("usedAddresses"), "skips one")
        assert pool["status"]["usedAddresses"] == [{"address": used, "mac": nas.port().mac}]
        web.apply(carp_pool("small", used, free, autoAssign=False))
        assert assigned(web.api, "any") == [free]
        wait_served(web, free)

        web.apply(web_service("asks", annotations={"kubecarp.io/addresses": used}))
        waiting = web.api.wait(SERVICE, "asks", assignment, "is told", namespace="default")
        assert assignment(waiting)["reason"] == "AddressInUse"
        assert web.holders(used) == []
        nas.namespace.ip(f"address del {used}/24 dev eth0")
        assert assigned(web.api, "asks") == [used]
        wait_served(web, used)
    finally:
        nas.namespace.ip("address flush dev eth0")
        web.api.delete(POOL, "small")
