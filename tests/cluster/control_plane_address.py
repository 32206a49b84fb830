"""Two API servers behind one virtual IP, set up with the static pods of the example."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lab.clusters.image import KUBECARP
from lab.clusters.real_cluster import RealCluster
from lab.hosts.namespace import LabError, wait_until
from lab.kube.control_plane import PORT, REMOTE_ETCD
from tools.programs import find

API_ADDRESS = "10.77.0.50"
"""The address of the control plane in some tests. The certificate of the API servers names it."""
EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "kubeadm"
CONTROL_PLANES = ("node-1", "node-2")
SERVER = f"https://{API_ADDRESS}:{PORT}"
UP_S = 120.0
CHECKED_S = 5.0
"""The health check runs every second. Until it passes, its node stays demoted and takes over late."""


@pytest.fixture
def control_planes(kubecarp: RealCluster, tmp_path: Path) -> Iterator[RealCluster]:
    """API servers on two nodes, the address on one of them, and every kubelet asking the address."""
    files = render(kubecarp, tmp_path)
    try:
        for name in CONTROL_PLANES:
            start_api_server(kubecarp, name)
            install(kubecarp, name, files / name, files / "key")
        wait_first_answer(kubecarp)
        for node in kubecarp.nodes.values():
            node.use_server(SERVER)
            node.stop_program("kubelet")
            node.start_program("kubelet")
        before = {name: lease_of(kubecarp, name) for name in kubecarp.nodes}
        wait_until(
            lambda: all(lease_of(kubecarp, name) > before[name] for name in before),
            UP_S,
            "kubelets go through the address",
            1,
        )
        yield kubecarp
    finally:
        tidy(kubecarp)


def render(cluster: RealCluster, folder: Path) -> Path:
    """The commands of the example, for these nodes and this address."""
    group = yaml.safe_load((EXAMPLE / "carpgroup.yaml").read_text())
    group["spec"]["addresses"] = [API_ADDRESS]
    del group["spec"]["healthChecks"][1:]  # These nodes have no etcd of their own.
    (folder / "carpgroup.yaml").write_text(yaml.safe_dump(group))
    nodes = [{"name": name, "addresses": [f"{cluster[name].address}/24@eth0"]} for name in CONTROL_PLANES]
    (folder / "nodes.yaml").write_text(yaml.safe_dump_all(nodes))
    bin_folder = Path(sys.executable).parent
    static = folder / "static"
    files = ["-f", str(folder / "carpgroup.yaml"), "--node-file", str(folder / "nodes.yaml"), "-o", str(static)]
    render_static = [str(bin_folder / "kubectl-carp"), "render", *files, "--static-pod", "--image", KUBECARP]
    subprocess.run(render_static, check=True, timeout=30, stdout=subprocess.DEVNULL)
    key = subprocess.run(
        [bin_folder / "carp-sidecar", "key"], check=True, timeout=30, capture_output=True, text=True
    ).stdout
    (static / "key").write_text(key)
    return static


def start_api_server(cluster: RealCluster, name: str) -> None:
    settings = cluster.plane.api_server_settings(cluster[name].address, REMOTE_ETCD)
    cluster[name].start_process(
        "kube-apiserver", [str(find("kube-apiserver")), *(f"--{key}={value}" for key, value in settings.items())]
    )


def install(cluster: RealCluster, name: str, files: Path, key: Path) -> None:
    """Copy the files of the example to a node.

    The node writes /etc/kubecarp itself. If the host has that folder too, the node's overlay may have cached it, and
    would not show files that are written straight to the node's disk.
    """
    cluster[name].run("install", "-D", "--mode=644", str(files / "sidecar.toml"), "/etc/kubecarp/sidecar.toml")
    cluster[name].run("install", "--mode=600", str(key), "/etc/kubecarp/key")
    shutil.copy(files / "kubecarp.yaml", cluster[name].manifests)


def kubectl(cluster: RealCluster, *words: str, server: str = API_ADDRESS) -> str:
    """kubectl of a client outside, which knows the address alone; nothing, if it fails."""
    config = cluster.plane.admin_kubeconfig(cluster.lab.directory / f"{server}.conf", f"https://{server}:{PORT}")
    return cluster.client.namespace.run(
        str(find("kubectl")), "--kubeconfig", str(config), "--request-timeout=2s", *words, check=False
    )


def answers(cluster: RealCluster) -> bool:
    return "node-1" in kubectl(cluster, "get", "nodes", "-o", "name")


def wait_first_answer(cluster: RealCluster) -> None:
    """Wait until the API answers at the address. A failure shows the logs, which are deleted with the cluster."""
    try:
        wait_until(lambda: answers(cluster), UP_S, "the API answers at the address", 0.2)
    except LabError as error:
        error.add_note(f"The address is on {holders(cluster)}.")
        for name in CONTROL_PLANES:
            for log in cluster[name].disk.glob("var/log/pods/kube-system_kubecarp-*/sidecar/*.log"):
                error.add_note(f"The sidecar on {name}:\n{log.read_text()[-3000:]}")
            for program in ("kube-apiserver", "kubelet"):
                error.add_note(f"{program} on {name}:\n{cluster[name].log_path(program).read_text()[-3000:]}")
        raise


def lease_of(cluster: RealCluster, name: str) -> str:
    renewed: str = cluster.api.get("coordination.k8s.io/v1/Lease", name, "kube-node-lease")["spec"]["renewTime"]
    return renewed


def tidy(cluster: RealCluster) -> None:
    """Back to nodes of the kind that other tests expect."""
    for node in cluster.nodes.values():
        node.use_server()
        (node.manifests / "kubecarp.yaml").unlink(missing_ok=True)
        if node.is_on:
            node.power_off()
    cluster.repair()


def holders(cluster: RealCluster) -> list[str]:
    """Control planes that have the address, by their kernels."""
    return [
        name
        for name in CONTROL_PLANES
        if cluster[name].is_on and API_ADDRESS in cluster[name].host.held_addresses(API_ADDRESS)
    ]
