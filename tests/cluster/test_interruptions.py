"""A node that stands still costs no connection, and the clients of a dead one are reset in time."""

import contextlib
import shlex
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from lab.clusters import spread as spreading
from lab.clusters.interruptions import Clients, make_master, pause, placed_service
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.survival import power_off, wait_detours
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.kube.services import POOL
from lab.traffic import silent_clients

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
]


def set_reset_after(cluster, value):
    if value:
        cluster.api.patch(POOL, "lan", {"spec": {"group": {"resetAfter": value}}})


@pytest.mark.parametrize(
    "policy, spread, reset_after", [("Cluster", "None", ""), ("Local", "None", "Never"), ("Cluster", "Nodes", "")]
)
def test_a_short_pause_of_the_master_costs_no_connection(web, policy, spread, reset_after):
    set_reset_after(web, reset_after)
    with placed_service(web, (1, 1, 1), policy, spread) as address:
        for node in ("node-2", "node-1"):
            make_master(web, address, node)
        with Clients(web.client.namespace, address, 24) as clients:
            for seconds in (0.4, 1, 2):
                pause(web, web.holders(address)[0], seconds)
                assert clients.lost() == [], f"after {seconds} s"
                wait_detours(web, address)


def test_a_program_of_a_node_keeps_the_connections_that_it_has_accepted_in_a_pause(kubecarp):
    (master,) = kubecarp.holders(VIP)
    with contextlib.ExitStack() as stack:
        for node in kubecarp.nodes:
            stack.enter_context(silent_clients.serve(kubecarp[node].host.namespace, node))
        clients = stack.enter_context(silent_clients.Clients(kubecarp.client.namespace))
        with ThreadPoolExecutor() as thread:
            pausing = thread.submit(pause, kubecarp, master, 2)
            time.sleep(1)
            connection = clients.connect(VIP)
            interim = silent_clients.ask(connection)
            pausing.result()
        wait_until(lambda: kubecarp.holders(VIP) == [master], READY_S, "the master has returned", 0.2)
        time.sleep(5)
        assert silent_clients.ask(connection) == interim != master


@pytest.mark.parametrize("policy, master", [("Cluster", "node-1"), ("Cluster", "node-3"), ("Local", "node-3")])
def test_the_clients_of_the_only_pod_outlast_a_long_pause_of_its_node(web, policy, master):
    with placed_service(web, (0, 0, 1), policy, "None") as address:
        make_master(web, address, master)
        with Clients(web.client.namespace, address, 12) as clients:
            pause(web, "node-3", 20)
            assert clients.lost() == []


def test_the_commands_of_the_guide_keep_connections_through_a_pause_of_15_s(web):
    with placed_service(web, (1, 1, 1), "Cluster", "None") as address:
        for command in code_blocks("docs/explanation/connections.md", "In Kubernetes"):
            web.plane.run(*shlex.split(command))
        spreading.wait_serving(web, address, 3)
        wait_detours(web, address)
        with Clients(web.client.namespace, address, 24) as clients:
            pause(web, web.holders(address)[0], 15)
            assert clients.lost() == []


@pytest.mark.parametrize("dead, reset_after", [("node-1", ""), ("node-2", ""), ("node-1", "0s")])
def test_every_client_of_a_dead_node_is_reset(web, goal, dead, reset_after):
    set_reset_after(web, reset_after)
    with placed_service(web, (1, 1, 1), "Cluster", "None") as address:
        make_master(web, address, "node-1")
        with Clients(web.client.namespace, address, 30) as clients:
            doomed = [client for client in clients.all if dead in ("node-1", client.node)]
            time.sleep(1)
            died = power_off(web, dead)
            wait_until(lambda: all(client.reset_at for client in doomed), READY_S, "all clients are reset", 0.1)
            assert clients.lost() == doomed
        timed = clients.all[::2] if reset_after else doomed
        slowest_ms = 1000 * (max(client.reset_at for client in timed) - died)
        goal("the slowest client", slowest_ms, limit_ms=500 if reset_after else 3600)
