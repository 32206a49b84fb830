"""docs/tutorials/control-plane.md, followed with kubeadm: the address is there before the cluster, and moves when an API server or a node dies."""

import re
import shlex
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import yaml

from lab.documentation import code_blocks
from lab.image import ROOT, kubecarp_image
from lab.kubeadm import PROGRAMS, KubeadmNode, write_ssh
from lab.namespace import wait_until
from lab.network import Lab
from lab.prober import Prober
from tools.programs import find
from tools.release import Release

pytestmark = [
    pytest.mark.needs(
        "machines", "kubernetes", "kube-scheduler", "kubelet", "kubeadm", "containerd", "buildah", "curl"
    ),
    pytest.mark.timeout(1200),
]

EXAMPLE = "examples/kubeadm"
PAGE = "docs/tutorials/control-plane.md"
(COPY,) = code_blocks(PAGE, "1. Copy the image and a key to the nodes")
STATIC_POD, INIT = code_blocks(PAGE, "2. Start the cluster")
(STATUS,) = code_blocks(PAGE, "3. Add the other nodes")
ADDRESS = "10.0.0.10"
STEP_S = 600.0
REGISTERED_S = 180.0
"""An API server that has just started may refuse static pods, and the kubelet tries again after a minute or more."""
MOVED_S = 60.0
"""The address moves in seconds. The etcd members may have to elect a leader before the API server answers."""


class Office:
    """The nodes of the example, and a computer beside them with a checkout of kubecarp."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        tools, checkout = lab.directory / "tools", lab.directory / "kubecarp"
        tools.mkdir()
        for program in PROGRAMS:
            (tools / program).symlink_to(str(find(program)))
        (checkout / "dist").mkdir(parents=True)
        Release(checkout / "dist").image.symlink_to(kubecarp_image())
        lan = lab.segment("lan")
        nodes = yaml.safe_load_all((ROOT / EXAMPLE / "nodes.yaml").read_text())
        self.nodes = {
            node["name"]: KubeadmNode(lab, lan, node["name"], node["addresses"][0].partition("@")[0], tools)
            for node in nodes
        }
        with ThreadPoolExecutor() as pool:
            list(pool.map(KubeadmNode.import_images, self.nodes.values()))
        write_ssh(tools, self.nodes.values())
        self.computer = lab.host("computer")
        lab.plug_in(self.computer, lan, "eth0", "10.0.0.200/24")
        variables = {
            "PATH": f"{tools}:{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin",
            "PYTHONPATH": f"{ROOT}/operator:{ROOT}/sidecar",
            "HOME": str(lab.directory),
            "KUBECONFIG": f"{checkout}/admin.conf",
        }
        self._shell = [
            "env",
            "-i",
            "-C",
            str(checkout),
            *(f"{name}={value}" for name, value in variables.items()),
            "sh",
            "-ec",
        ]

    def type(self, *commands: str, check: bool = True) -> str:
        """Run commands on the computer, in the checkout, and return what they printed."""
        return self.computer.namespace.run(*self._shell, "\n".join(commands), check=check, timeout_s=STEP_S)

    def type_on(self, name: str, command: str) -> str:
        """Run a command on a node, and return what it printed."""
        return self.type(f"ssh root@{name} {shlex.quote(for_machines(command))}")

    def shows(self, expected: str, command: str) -> bool:
        """Whether a command prints this. It may fail."""
        return re.search(expected, self.type(command, check=False)) is not None

    def wait_moved(self, *names: str) -> str:
        """Until one of these nodes alone has the address, and the API answers kubectl there. Returns that node."""
        wait_until(
            lambda: self.holders() in ([name] for name in names), MOVED_S, f"one of {names} has the address", 0.1
        )
        wait_until(
            lambda: self.shows("node/cp-3", "kubectl --request-timeout=2s get nodes -o name"),
            MOVED_S,
            "the API answers",
            0.1,
        )
        (holder,) = self.holders()
        return holder

    def holders(self) -> list[str]:
        """The nodes that have the address, by their kernels."""
        return [name for name, node in self.nodes.items() if node.host.held_addresses(ADDRESS)]

    def power_off(self, name: str) -> None:
        """A power cut."""
        self.lab.kill(self.nodes.pop(name).host)


@pytest.fixture
def office() -> Iterator[Office]:
    """Nodes with containerd and a kubelet that waits for kubeadm."""
    with Lab() as lab:
        yield Office(lab)


def for_machines(command: str) -> str:
    """A command that accepts the machines of a lab, which have no cgroup controllers. kube-proxy and CoreDNS are left out."""
    command = re.sub("kubeadm (init|join)", r"\g<0> --ignore-preflight-errors=SystemVerification", command)
    command = command.replace("run --rm", "run --rm --cpu-shares=0")
    return command.replace("kubeadm init", "kubeadm init --skip-phases=addon")


def test_kubeadm_finds_its_address_which_leaves_a_stopped_api_server_and_a_dead_node(
    office: Office, record_property: Callable[[str, object], None]
) -> None:
    office.type(COPY)
    office.type_on("cp-1", STATIC_POD)
    printed = office.type_on("cp-1", INIT)
    join = re.search(r"kubeadm join [^&]*?--certificate-key \w+", printed)
    assert join, printed
    for name in ("cp-2", "cp-3"):
        office.type_on(name, join[0])
        office.type_on(name, STATIC_POD)
    for name, state in {"cp-1": "MASTER", "cp-2": "BACKUP", "cp-3": "BACKUP"}.items():
        healthy = partial(office.shows, f"{state} .* 2/2", STATUS.replace("kubecarp-cp-1", f"kubecarp-{name}"))
        wait_until(healthy, REGISTERED_S, f"{name} is {state} and its API server healthy", 1)
    assert re.search(
        r'ok.*"health":"true"', office.type_on("cp-1", code_blocks(PAGE, "The health checks")[0]), re.DOTALL
    )

    with Prober(office.computer, ADDRESS) as prober:
        prober.wait_answering()
        office.type("ssh root@cp-1 mv /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/")
        second = office.wait_moved("cp-2", "cp-3")
        office.power_off(second)
        office.wait_moved(*({"cp-2", "cp-3"} - {second}))
        prober.wait_answering()
        record_property("longest_ms", prober.stop().longest_ms)
