"""The manual's ingress controller with hostNetwork, behind a CarpGroup: its rollouts lose no new connection."""

import contextlib

import pytest
import yaml

from lab.clusters import ingress
from lab.clusters.image import ROOT, program_image
from lab.clusters.node import CTR
from lab.clusters.real_cluster import READY_S, VIP, RealCluster
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.traffic.web_server import wait_web_servers, web_server, web_service
from tools.programs import provide_traefik

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "traefik"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

EXAMPLE = "examples/ingress/host-network.yaml"
ROLLOUTS = 5
WAY = ingress.Way(VIP)


@pytest.fixture
def cluster(tmp_path):
    image, archive = program_image("traefik", provide_traefik())
    example = tmp_path / "host-network.yaml"
    example.write_text((ROOT / EXAMPLE).read_text().replace("192.0.2.80", VIP))
    (daemon_set,) = (body for body in yaml.safe_load_all(example.read_text()) if body["kind"] == "DaemonSet")
    (commands,) = code_blocks("docs/how-to/groups.md", "Serve an ingress controller with hostNetwork")
    with contextlib.closing(RealCluster(packages=False, images=[archive])) as made:
        for node in made.nodes.values():
            node.run(*CTR, "images", "tag", image, daemon_set["spec"]["template"]["spec"]["containers"][0]["image"])
        made.install()
        made.apply(web_server(), web_service("web", type="ClusterIP"))
        for line in commands.replace(EXAMPLE, str(example)).splitlines():
            made.plane.run(*line.split(), timeout_s=2 * READY_S)
        made.plane.run("kubectl", "create", "ingress", "web", "--class=edge", "--rule=web/*=web:80")
        wait_web_servers(made)
        made.wait_ready("ingress", address=VIP)
        yield made


def test_no_new_connection_fails_in_five_rollouts(cluster):
    client = cluster.client.namespace
    wait_until(lambda: all(ingress.request(client, WAY).node for _ in range(25)), READY_S, "Traefik serves", 0.5)
    before = cluster.status("ingress")["transitions"]
    with ingress.Requests(client, WAY, ROLLOUTS * 2 * READY_S) as requests:
        for _ in range(ROLLOUTS):
            for step in "restart", "status":
                cluster.plane.run("kubectl", "-n", "edge", "rollout", step, "daemonset/traefik", timeout_s=2 * READY_S)
    moves = cluster.status("ingress")["transitions"] - before
    failures = [request.failure for request in requests.made if request.failure]
    print(f"\n{len(failures)} of {len(requests.made)} requests failed in {moves} moves")
    assert moves >= ROLLOUTS
    assert failures == []
