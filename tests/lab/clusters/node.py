"""One node of a real cluster: a machine with containerd, kubelet and kube-proxy, whose power can be cut and given back.

Everything that it keeps over a power cut is on its disk. Facts that made this work are beside the settings they
explain.
"""

import json
import signal
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lab.clusters.image import PAUSE
from lab.clusters.pod_network import PodNetwork
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Host, Lab, Segment
from lab.kube.control_plane import SERVER, ControlPlane
from lab.kube.pki import kubeconfig
from lab.machines.machine import Machine
from tools.programs import find

SOCKET = "/run/containerd/containerd.sock"
CTR = ("ctr", "--address", SOCKET, "--namespace", "k8s.io")
GATEWAY = "10.77.0.254"
"""Nobody has it: packets to Services need a route before kube-proxy gives them another destination."""
LISTENS_S = 60.0
KUBELET_HEALTH_PORT = 10248
IMPORT_S = 180.0
"""150 MB are unpacked in some seconds; three nodes do it at once on two cores."""

CONTAINERD = f"""version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
[grpc]
  address = "{SOCKET}"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE}"
  # Root of a sandbox may not lower an OOM score, and there is no cgroup controller in it.
  restrict_oom_score_adj = true
  disable_cgroup = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "/etc/cni/net.d"
"""


IN_A_MACHINE: dict[str, Any] = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "failCgroupV1": False,
    "cgroupDriver": "cgroupfs",
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "failSwapOn": False,
    "localStorageCapacityIsolation": False,
    "makeIPTablesUtilChains": False,
    "resolvConf": "",
    # This turns the collection of images off. It cannot find the disk of some machines, and then writes Warning Events.
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"memory.available": "1Mi", "nodefs.available": "1%", "imagefs.available": "1%"},
}
"""The settings of a kubelet that asks nothing of cgroups."""


def kubelet_config(authority: Path, certificate: Path, key: Path) -> dict[str, Any]:
    """The whole configuration of a kubelet."""
    return IN_A_MACHINE | {
        "containerRuntimeEndpoint": f"unix://{SOCKET}",
        "staticPodPath": "/etc/kubernetes/manifests",
        "authentication": {
            "anonymous": {"enabled": False},
            "webhook": {"enabled": True},
            "x509": {"clientCAFile": str(authority)},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": str(certificate),
        "tlsPrivateKeyFile": str(key),
        "nodeStatusUpdateFrequency": "5s",
        "syncFrequency": "10s",
        "fileCheckFrequency": "2s",
    }


class Node:
    """Made off; ``start`` powers it on. Its pods get addresses out of 10.244.NUMBER.0/24."""

    def __init__(
        self, lab: Lab, segment: Segment, plane: ControlPlane, images: Sequence[Path], network: PodNetwork
    ) -> None:
        self._network = network
        self._lab = lab
        self._plane = plane
        self._images = images
        self.number = len(lab.hosts) + 1
        self.name = f"node-{self.number}"
        self.disk = lab.directory / "disk" / self.name
        self.address = f"10.77.0.{self.number}"
        self.pods = f"10.244.{self.number}.0/24"
        self.host: Host = lab.host(self.name, self._make_machine)
        lab.plug_in(self.host, segment, "eth0", f"{self.address}/24", f"fd77::{self.number}/64")
        self._addresses = [self.address, self.host.address(6)] if network.dual_stack else [self.address]
        self._running: dict[str, subprocess.Popen[str]] = {}
        self._proxy_mode = "nftables"
        self.others: Sequence[Node] = ()
        self._daemons = network.daemons(plane, self)
        self._after_runtime = ["kubelet", *self._daemons]
        if network.with_kube_proxy:
            self._after_runtime.append("kube-proxy")
        self._write_files()

    def _make_machine(self, name: str) -> Machine:
        return Machine(name, self.disk)

    # Files

    @property
    def _etc(self) -> Path:
        """/etc/kubernetes of the machine."""
        return self.disk / "etc" / "kubernetes"

    @property
    def manifests(self) -> Path:
        """Where static pods are put."""
        return self._etc / "manifests"

    def _write_files(self) -> None:
        self.manifests.mkdir(parents=True, exist_ok=True)
        self._cert, self._key = self._plane.authority.issue(
            self.name, f"system:node:{self.name}", "system:nodes", hosts=(self.name, self.address)
        )
        self._write("containerd.toml", CONTAINERD.replace("/usr/lib/cni", "/etc/cni/bin"))
        self._write("kubelet.json", json.dumps(kubelet_config(self._plane.ca, self._cert, self._key)))
        self.use_server()
        network = {
            "cniVersion": "0.4.0",
            "name": "pods",
            "plugins": [self._network.configuration(self._plane, self)],
        }
        networks = self.disk / "etc/cni/net.d"
        networks.mkdir(parents=True, exist_ok=True)
        (networks / "10-pods.conflist").write_text(json.dumps(network))
        plugins = self.disk / "etc/cni/bin"
        plugins.mkdir()
        for executable in self._network.executables():
            (plugins / executable.name).symlink_to(executable)

    def _write(self, name: str, text: str) -> None:
        (self._etc / name).write_text(text)

    def use_server(self, server: str = SERVER) -> None:
        """Whom kubelet and kube-proxy ask, once they are started again."""
        kubeconfig(
            self._etc / "kubelet.conf",
            server,
            self._plane.ca,
            {"client-certificate": str(self._cert), "client-key": str(self._key)},
        )
        proxy_cert, proxy_key = self._plane.authority.issue(f"{self.name}-proxy", "system:kube-proxy")
        user = {"client-certificate": str(proxy_cert), "client-key": str(proxy_key)}
        kubeconfig(self._etc / "kube-proxy.conf", server, self._plane.ca, user)

    # Power and programs

    def start(self) -> None:
        """Power on. Returns when the programs run, not when the Node is Ready."""
        self.start_runtime()
        self.import_images()
        self.start_kubelet()

    def register(self) -> None:
        """Create the Node before the kubelet does, because some CNI daemons exit if they do not find it."""
        status = {"addresses": [{"type": "InternalIP", "address": address} for address in self._addresses]}
        body = {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": self.name},
            "spec": {"podCIDR": self.pods},
            "status": status,
        }
        self._plane.api.create(body)

    def start_runtime(self) -> None:
        """Network and containerd."""
        self.host.namespace.sysctl("net.ipv4.ip_forward", 1)
        if self._network.dual_stack:
            self.host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
        self.host.namespace.ip(f"route replace default via {GATEWAY}", *self._network.routes(self))
        self._network.write_rules(self)
        self.start_program("containerd")

    def start_kubelet(self) -> None:
        """kubelet, kube-proxy and the programs of the pods' network."""
        for program in self._after_runtime:
            self.start_program(program)

    def use_proxy_mode(self, mode: str) -> None:
        """Let kube-proxy write its rules for ``nftables`` or ``iptables``."""
        if mode != self._proxy_mode:
            self._proxy_mode = mode
            self.stop_program("kube-proxy")
            self.start_program("kube-proxy")

    def change_address(self, address: str) -> None:
        """Change the IPv4 address, as DHCP would. The routes follow, and kubelet and kube-proxy restart."""
        self.host.namespace.ip(f"address del {self.address}/24 dev eth0", f"address add {address}/24 dev eth0")
        self.address = self._addresses[0] = address
        for node in self.others:
            node.host.namespace.ip(f"route replace default via {GATEWAY}", *self._network.routes(node))
        self._plane.namespace.ip(f"route replace {self.pods} via {address}")
        for program in ("kubelet", "kube-proxy"):
            self.stop_program(program)
            self.start_program(program)

    def power_off(self) -> None:
        """A power cut: unreachable first, then every process ends without a word."""
        self._lab.kill(self.host)
        self._running.clear()

    def power_on(self) -> None:
        """The machine after ``power_off``: nothing but its disk is as it was."""
        self._lab.replace(self.host, self._make_machine)
        self.start()

    @property
    def is_on(self) -> bool:
        """Whether it has power."""
        return bool(self._running)

    def missing(self) -> list[str]:
        """Its programs that do not run although it has power."""
        programs = ["containerd", *self._after_runtime]
        return [
            program for program in programs if program not in self._running or self._running[program].poll() is not None
        ]

    def start_program(self, program: str) -> None:
        """containerd, kubelet, kube-proxy or a program of the pods' network."""
        self.start_process(program, self._command(program))
        if program == "containerd":
            ready = [*CTR, "version"]
            wait_until(
                lambda: self._alive(program) and self._succeeds(ready),
                LISTENS_S,
                f"containerd of {self.name} answers",
                0.1,
            )
        if program == "kubelet":
            wait_until(self._kubelet_stands, LISTENS_S, f"kubelet of {self.name} stands", 0.1)

    def _kubelet_stands(self) -> bool:
        """containerd answers before its CRI plugin does. A kubelet that starts in between exits, so we restart it."""
        if self._running["kubelet"].poll() is not None:
            self.start_process("kubelet", self._command("kubelet"))
            return False
        try:
            self.host.namespace.call(socket.create_connection, ("127.0.0.1", KUBELET_HEALTH_PORT), 1.0).close()
        except OSError:
            return False
        return True

    def start_process(self, name: str, argv: Sequence[str]) -> None:
        """A program of a test on the node; it ends by ``stop_program``, or with the node's power."""
        self._running[name] = self.host.namespace.start(argv, self.log_path(name))

    def stop_program(self, program: str, signal_number: int = signal.SIGTERM) -> None:
        """End one of them as systemd would, or kill it."""
        process = self._running.pop(program)
        pid = Machine.inner_pid(process)
        subprocess.run(["kill", f"-{int(signal_number)}", str(pid)], check=True, timeout=5)
        process.wait(LISTENS_S)

    def _command(self, program: str) -> list[str]:
        if program in self._daemons:
            return self._daemons[program]
        if program == "containerd":
            return [*self._network.launcher, "containerd", "--config", "/etc/kubernetes/containerd.toml"]
        path = str(find(program))
        if program == "kubelet":
            files = [
                "--config=/etc/kubernetes/kubelet.json",
                "--kubeconfig=/etc/kubernetes/kubelet.conf",
                "--cert-dir=/var/lib/kubelet/pki",
            ]
            identity = [f"--hostname-override={self.name}", f"--node-ip={','.join(self._addresses)}"]
            return [path, *files, *identity, *self._network.kubelet_flags]
        limits = [
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
        ]
        flags = [f"--proxy-mode={self._proxy_mode}", f"--hostname-override={self.name}", *self._network.proxy_flags]
        return [path, "--kubeconfig=/etc/kubernetes/kube-proxy.conf", *flags, *limits]

    def log_path(self, program: str) -> Path:
        """What it says; on the disk, so it holds the time before a power cut as well."""
        path = self.disk / "logs"
        path.mkdir(parents=True, exist_ok=True)
        return path / f"{program}.log"

    def _alive(self, program: str) -> bool:
        code = self._running[program].poll()
        if code is not None:
            log = self.log_path(program).read_text(errors="replace")
            raise LabError(f"{program} of {self.name} ended with {code}:\n{log[-2000:]}")
        return True

    def _succeeds(self, argv: Sequence[str]) -> bool:
        try:
            self.run(*argv)
        except LabError:
            return False
        return True

    def import_images(self) -> None:
        """What pulls from a registry would do; once, as a disk keeps them."""
        for image in self._images:
            mark = self.disk / f".{image.parent.name}-{image.name}"
            if not mark.exists():
                self.run(*CTR, "images", "import", str(image), timeout_s=IMPORT_S)
                mark.touch()

    # Looking inside

    def run(self, *argv: str, check: bool = True, timeout_s: float = 20.0) -> str:
        """Run a program on the node and return what it printed."""
        return self.host.namespace.run(*argv, check=check, timeout_s=timeout_s)

    def process_of(self, container_id: str) -> int | None:
        """The pid on the node of a container with this ``containerd://`` ID, or None if it does not run."""
        wanted = container_id.removeprefix("containerd://")
        for line in self.run(*CTR, "tasks", "list").splitlines()[1:]:
            task, pid, state = line.split()
            if task == wanted and state == "RUNNING":
                return int(pid)
        return None


def files_with_keys(node):
    """Return the files of kubecarp on the node that are a key or contain one."""
    script = """find /var/lib/kubecarp -name '*.key*'; grep -rl '"key"' /var/lib/kubecarp"""
    return node.run("sh", "-c", script, check=False).split()
