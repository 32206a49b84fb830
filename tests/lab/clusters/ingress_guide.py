"""The commands of the guide to ingress controllers, for a lab that reaches neither a registry nor GitHub."""

import yaml

from lab.clusters.image import KUBECARP, ROOT
from lab.clusters.real_cluster import VIP
from lab.documentation import code_blocks
from tools.programs import MODULES, source

_PAGE = "docs/how-to/ingress.md"
_EXAMPLE = "examples/ingress/traefik.yaml"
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
