"""`make cluster` starts a cluster that stays up, can be inspected, survives a dead node, and leaves nothing."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.clusters.image import kubecarp_image, pause_image
from lab.hosts.namespace import wait_until
from tools.programs import cache_folder

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(600),
]

TESTS = Path(__file__).resolve().parents[1]
LIMIT_S = 300


class Developer:
    """Somebody at a terminal, with a cache of his own that holds what has been built already."""

    def __init__(self, cache: Path) -> None:
        self.place = cache / "kubecarp" / "cluster"
        self.place.parent.mkdir()
        for built in cache_folder("").iterdir():
            if built.is_dir() and built.name not in (self.place.name, "buildah"):
                (self.place.parent / built.name).symlink_to(built)
        paths = os.pathsep.join(str(path) for path in (TESTS.parent / "operator", TESTS.parent / "sidecar", TESTS))
        self._environment = os.environ | {"XDG_CACHE_HOME": str(cache), "PYTHONPATH": paths}

    def command(self, *words: str) -> "subprocess.CompletedProcess[str]":
        argv = [sys.executable, "-m", "lab.clusters.cluster_command", *words]
        return subprocess.run(argv, env=self._environment, capture_output=True, text=True, timeout=LIMIT_S, check=False)

    def kubectl(self, *words: str) -> str:
        """kubectl with the KUBECONFIG and the PATH that were printed, on this machine."""
        environment = self._environment | {"KUBECONFIG": str(self.place / "kubeconfig")}
        argv = [str(self.place / "bin" / "kubectl"), *words]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=30, check=True).stdout


@pytest.fixture
def developer(tmp_path: Path) -> Iterator[Developer]:
    kubecarp_image()
    pause_image()
    somebody = Developer(tmp_path)
    yield somebody
    somebody.command("down")


@pytest.mark.acceptance
def test_the_cluster_command_starts_a_cluster_and_causes_faults(developer: Developer) -> None:
    up = developer.command("up")
    assert up.returncode == 0, up.stderr
    assert "kubecarp runs on 3 nodes" in up.stdout
    assert developer.command("up").stderr == "a cluster is up already; `make cluster-down` ends it\n"
    master = developer.kubectl("get", "carp", "intranet", "-o", "jsonpath={.status.master.node}")
    assert developer.command("kill", "node-9").stderr == "there is no node 'node-9'; there are node-1, node-2, node-3\n"

    hang_up(developer, "ping")
    assert developer.command("kill", master).stdout == f"{master} has no power any more\n"
    wait_until(
        lambda: developer.kubectl("get", "carp", "intranet", "-o", "jsonpath={.status.master.node}") != master,
        40,
        "it moves",
        0.2,
    )
    assert developer.command("boot", master).returncode == 0

    state = json.loads((developer.place / "state.json").read_text())
    assert developer.command("down").stdout == "the cluster has ended\n"
    assert not Path(f"/proc/{state['client']}").exists(), "nothing runs any more"
    assert developer.command("kill", "node-1").stderr == "no cluster is up; `make cluster` starts one\n"


def test_the_cluster_command_says_what_a_cni_plugin_lacks(developer, tmp_path):
    (tmp_path / "calico-node").touch()
    for options, message in (
        (["--cni=calcio"], "CNI is 'calcio'. Set it to one of flannel, calico, cilium"),
        (["--cni=flannel"], "CNI=flannel needs the plugin's programs. Set CNI_FOLDER to a folder with flanneld."),
        (["--cni=calico", f"--cni-folder={tmp_path}"], f"{tmp_path} lacks calico, calico-ipam, crds."),
    ):
        done = developer.command("up", *options)
        assert done.returncode == 1
        assert done.stderr.startswith(message)


def hang_up(developer: Developer, *words: str) -> None:
    """Ask, and go before the answer, as Ctrl-C does; and say what nobody understands."""
    for said in (json.dumps(words).encode(), b"not JSON"):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(developer.place / "socket"))
            connection.sendall(said)
