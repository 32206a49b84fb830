"""The commands of the guide to ingress controllers, for a lab that reaches neither a registry nor GitHub."""

import contextlib

import yaml

from lab.clusters.image import KUBECARP, ROOT, program_image
from lab.clusters.node import CTR
from lab.clusters.real_cluster import READY_S, VIP, RealCluster
from lab.documentation import code_blocks
from lab.traffic.web_server import wait_web_servers, web_server, web_service
from tools.programs import MODULES, provide_traefik, source

_PAGE = "docs/how-to/ingress.md"
_EXAMPLE = "examples/ingress/traefik.yaml"
_HOST_NETWORK = "examples/ingress/host-network.yaml"
_RELEASES = "https://github.com/kubernetes-sigs/gateway-api/releases/download"
HOSTS = {"Ingress": "web.example.com", "HTTPRoute": "web.example.org"}
STEPS = {
    1: code_blocks(_PAGE, "1. Reserve the address"),
    2: code_blocks(_PAGE, "2. Protect the ClusterIPs"),
    3: code_blocks(_PAGE, "3. Start Traefik"),
    4: code_blocks(_PAGE, "4. Send the first request"),
}


def script(*steps):
    """The commands of the steps with these numbers, for a shell in any folder."""
    crds = f"{_RELEASES}/{MODULES['gateway-api'].version}/standard-install.yaml"
    replacements = {
        "192.0.2.80": VIP,
        "charts/kubecarp": ROOT / "charts/kubecarp",
        _EXAMPLE: ROOT / _EXAMPLE,
        crds: source("gateway-api") / "config/crd/standard",
        "--image=nginx --replicas=3": f"--image={KUBECARP} --replicas=3 -- python3 -m http.server 80",
    }
    text = "".join(block for step in steps for block in STEPS[step])
    for original, replacement in replacements.items():
        text = text.replace(original, str(replacement))
    assert "https://" not in text, f"{_PAGE} downloads something else than {crds}"
    return text


def traefik_container():
    """The container of the example's DaemonSet."""
    (daemon_set,) = (body for body in yaml.safe_load_all((ROOT / _EXAMPLE).read_text()) if body["kind"] == "DaemonSet")
    (container,) = daemon_set["spec"]["template"]["spec"]["containers"]
    return container


@contextlib.contextmanager
def host_network_cluster(folder):
    """Yield a cluster with the manual's Traefik with hostNetwork, behind the CarpGroup ``ingress``."""
    image, archive = program_image("traefik", provide_traefik())
    example = folder / "host-network.yaml"
    example.write_text((ROOT / _HOST_NETWORK).read_text().replace("192.0.2.80", VIP))
    (daemon_set,) = (body for body in yaml.safe_load_all(example.read_text()) if body["kind"] == "DaemonSet")
    (commands,) = code_blocks("docs/how-to/groups.md", "Serve an ingress controller with hostNetwork")
    with contextlib.closing(RealCluster(packages=False, images=[archive])) as made:
        for node in made.nodes.values():
            node.run(*CTR, "images", "tag", image, daemon_set["spec"]["template"]["spec"]["containers"][0]["image"])
        made.install()
        made.apply(web_server(), web_service("web", type="ClusterIP"))
        for line in commands.replace(_HOST_NETWORK, str(example)).splitlines():
            made.plane.run(*line.split(), timeout_s=2 * READY_S)
        made.plane.run("kubectl", "create", "ingress", "web", "--class=edge", "--rule=web/*=web:80")
        wait_web_servers(made)
        made.wait_ready("ingress", address=VIP)
        yield made
