"""One of three API servers behind the ClusterIP dies with the leader of the operator."""

import contextlib
import time

import pytest

from carp_operator.api.crds import CRDS
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import PORT, ControlPlane
from lab.kube.marks import add_nodes, add_ready_pod, add_service, marked_pods, report, wait_marking
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.pki import kubeconfig

pytestmark = [pytest.mark.acceptance, pytest.mark.needs("netns", "kubernetes", "nft"), pytest.mark.timeout(600)]

NODES = ["node-0", "node-1", "node-2"]
CLUSTER_IP = "10.96.0.1"
DEAD = "10.99.0.1"
BEFORE = f"""
table ip proxy {{
    chain services {{ type nat hook output priority -100; ip daddr {CLUSTER_IP} dnat to {DEAD}; }}
    chain dead {{ type filter hook input priority 0; }}
}}
"""
"""The worst case: all connections have drawn the server that is going to die."""
AFTER = f"""
flush chain ip proxy services
add rule ip proxy services ip daddr {CLUSTER_IP} dnat to numgen inc mod 3 \
    map {{ 0 : {DEAD}, 1 : 10.99.0.2, 2 : 10.99.0.3 }}
add rule ip proxy dead ct direction original ct reply ip saddr {DEAD} drop
add rule ip proxy dead ct direction reply ct reply ip saddr {DEAD} drop
"""


def test_marks_and_a_new_leader_get_past_a_dead_api_server(goal):
    with contextlib.closing(ControlPlane(list(CRDS))) as plane, contextlib.ExitStack() as stack:
        for address in (CLUSTER_IP, DEAD, "10.99.0.2", "10.99.0.3"):
            plane.namespace.ip(f"address add {address}/32 dev lo")
        plane.namespace.run("nft", "-f-", stdin=BEFORE)
        plane.add_namespace(NAMESPACE)
        add_nodes(plane, NODES)
        add_service(
            plane.api, "web", [add_ready_pod(plane.api, f"web-{number}", node) for number, node in enumerate(NODES)]
        )
        config = kubeconfig(plane.directory / "operator", f"https://{CLUSTER_IP}:{PORT}", plane.ca, plane.admin_user)
        leader = Operator(plane, config, plane.directory).start()
        stack.callback(leader.kill)
        standby = Operator(plane, config, plane.directory, port=9200).start("--mark-pods", wait=False)
        stack.callback(standby.kill)
        wait_marking(standby)

        plane.namespace.run("nft", "-f-", stdin=AFTER)
        leader.kill()
        died_s = time.monotonic()
        report(plane.api, NODES[1:], NODES[0])
        wait_until(lambda: marked_pods(plane.api) == {"web-0"}, 50, "the pod of the dead node is marked", 0.2)
        marked_s = time.monotonic() - died_s
        wait_until(lambda: " knows " in standby.log(), 90, "the standby acts", 0.2)
        acts_s = time.monotonic() - died_s
        print(f"marked after {marked_s:.1f} s, acting after {acts_s:.1f} s\n{standby.log()}")
        goal("from the death to the mark", marked_s * 1000, limit_ms=7000)
        goal("from the death to the first plan of the new leader", acts_s * 1000, limit_ms=25_000)
