"""Silent clients of a Service and of the control plane learn of a failover, at the default settings."""

import inspect
import socket
import time

import pytest

from cluster.control_plane_address import API_ADDRESS, CHECKED_S, holders
from lab.clusters.real_cluster import READY_S
from lab.clusters.survival import hand_over, power_off, wait_detours, wait_node_ports
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import PORT
from lab.kube.services import assigned
from lab.traffic.silent_clients import KINDS, Clients, Server, ask, wait_outcome
from lab.traffic.web_server import PORT as POD_PORT
from lab.traffic.web_server import wait_web_servers, web_server, web_service
from tools.programs import find

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
]

BEFORE_PING_S = 20
"""Without help, kubectl notices a lost connection when it sends a ping, after 30 s of silence."""
_PROGRAM = f"""import contextlib, os, socket, struct, threading, time
{inspect.getsource(Server)}
Server(socket.create_server(("", {POD_PORT})), os.environ["NODE"])
time.sleep(9999)
"""


def silent_server():
    daemon_set = web_server()
    (container,) = daemon_set["spec"]["template"]["spec"]["containers"]
    container["command"] = ["python", "-c", _PROGRAM]
    container["readinessProbe"] = {"tcpSocket": {"port": POD_PORT}, "periodSeconds": 2}
    return daemon_set


def wait_every_pod_reached(cluster, address):
    """kube-proxy writes its rules at most once a second, so it can lack a pod that is already ready."""

    def pod_of_a_connection():
        with cluster.client.namespace.call(socket.create_connection, (address, 80), READY_S) as connection:
            return ask(connection)

    def are_all_reached():
        return {pod_of_a_connection() for _ in range(30)} == set(cluster.nodes)

    wait_until(are_all_reached, READY_S, f"{address} leads to every pod", 0.3)


@pytest.mark.parametrize("dying", ["master", "another node"])
def test_listening_waiting_and_downloading_clients_are_reset_whichever_node_dies(web, dying, goal):
    web.api.delete("apps/v1/DaemonSet", "web", "default")
    wait_until(lambda: not web.api.list("v1/Pod", "default"), READY_S, "the usual web servers are gone", 0.5)
    web.apply(silent_server(), web_service("web"))
    wait_web_servers(web)
    (address,) = assigned(web.api)
    wait_node_ports(web, "web")  # It only connects. This server would answer a GET with an endless download.
    wait_detours(web, address)
    wait_every_pod_reached(web, address)
    with Clients(web.client.namespace) as clients:
        idle = {clients.connect(address, node): node for node in web.nodes}
        hand_over(web, address)
        time.sleep(4)
        assert {one: ask(one) for one in idle} == idle

        wait_detours(web, address)
        (master,) = web.holders(address)
        victim = master if dying == "master" else next(node for node in web.nodes if node != master)
        silent = clients.open(address, KINDS, victim)
        died = power_off(web, victim)
        wait_outcome(silent, "reset")
    goal("until the last reset", 1000 * (max(client.ended_at for client in silent) - died), limit_ms=4000)


def test_a_watch_ends_when_the_master_of_the_control_plane_address_dies(control_planes, goal):
    cluster = control_planes
    client = cluster.client.namespace
    time.sleep(CHECKED_S)
    config = cluster.plane.admin_kubeconfig(cluster.lab.directory / "watch.conf", f"https://{API_ADDRESS}:{PORT}")
    log = cluster.lab.directory / "watch.log"

    def connections():
        return set(client.run("ss", "-Htn", "state", "established", "dst", API_ADDRESS).split()[2::4])

    kubectl = [str(find("kubectl")), f"--kubeconfig={config}", "get", "namespaces", "--watch"]
    watch = client.start(["env", "-i", f"HOME={cluster.lab.directory}", *kubectl], log)
    try:
        wait_until(lambda: "kube-system" in log.read_text(), READY_S, "kubectl has its list", 0.1)
        time.sleep(1)
        watching = connections()
        assert watching
        (master,) = holders(cluster)
        died = power_off(cluster, master)
        wait_until(lambda: not watching & connections(), BEFORE_PING_S, "the connection of the watch ends", 0.05)
        goal("until the watch ends", 1000 * (time.monotonic() - died), limit_ms=4000)
    finally:
        watch.kill()
