"""Machines on which `kubeadm` runs, and the ssh and scp of an administrator.

They have no systemd. A loop does what its unit for the kubelet does: it starts the kubelet once kubeadm has configured it.
"""

__all__ = ["PROGRAMS", "KubeadmNode", "write_ssh"]

import json
import shlex
from collections.abc import Iterable
from pathlib import Path

from lab.image import PAUSE, pause_image, program_image
from lab.machine import Machine
from lab.namespace import wait_until
from lab.network import Lab, Segment
from lab.node import CONTAINERD, CTR, IMPORT_S, IN_A_MACHINE, LISTENS_S
from tools.programs import version

PROGRAMS = ("kubeadm", "kubectl", "kubelet")
IMAGES = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
"""kubeadm asks for others too, but nothing here starts them. They are the pause image under another name."""
KUBELET = """
while sleep 0.5; do
    [ -e /var/lib/kubelet/config.yaml ] && [ -e /var/lib/kubelet/kubeadm-flags.env ] || continue
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \\
        --config=/var/lib/kubelet/config.yaml --config-dir=/etc/kubelet.conf.d $KUBELET_KUBEADM_ARGS
done
"""
SCP = """#!/bin/sh
case $1 in root@*) exec ssh "${1%%:*}" "cat ${1#*:}" >"$2/${1##*/}" ;; esac
target=${2#*:}
case $target in */) target=$target${1##*/} ;; esac
exec ssh "${2%%:*}" "cat >$target" <"$1"
"""


class KubeadmNode:
    """Power is on, containerd runs, and the kubelet waits for its configuration. ``tools`` holds PROGRAMS."""

    def __init__(self, lab: Lab, segment: Segment, name: str, address: str, tools: Path) -> None:
        self._disk = lab.directory / "disk" / name
        self.host = lab.host(name, lambda name: Machine(name, self._disk))
        lab.plug_in(self.host, segment, "eth0", address)
        self.host.namespace.ip("route add default dev eth0")
        self.host.namespace.sysctl("net.ipv4.ip_forward", 1)
        self._shell = ["env", "-i", f"PATH={tools}:/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-c"]
        self._write("etc/hosts", f"127.0.0.1 localhost\n{address.partition('/')[0]} {name}\n")
        self._write(
            "etc/resolv.conf", ""
        )  # a kubelet asks for each of its pods who it is, and would wait for a name server
        self._write("etc/containerd/config.toml", CONTAINERD)
        self._write("etc/kubelet.conf.d/machine.conf", json.dumps(IN_A_MACHINE))
        self._start("containerd", "containerd")
        wait_until(
            lambda: "Server" in self.run(shlex.join([*CTR, "version"]), check=False),
            LISTENS_S,
            f"containerd of {name} answers",
            0.1,
        )
        self._start("kubelet", KUBELET)

    def _write(self, path: str, text: str) -> None:
        target = self._disk / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def _start(self, name: str, script: str) -> None:
        self.host.namespace.start([*self._shell, script], self._disk / f"{name}.log")

    def run(self, script: str, *, check: bool = True, timeout_s: float = 20.0) -> str:
        """Run a shell script on the node and return what it printed."""
        return self.host.namespace.run(*self._shell, script, check=check, timeout_s=timeout_s)

    def import_images(self) -> None:
        """Let containerd have every image that kubeadm would pull."""
        names = {program: program_image(program)[0] for program in IMAGES}
        for archive in [pause_image(), *(program_image(program)[1] for program in IMAGES)]:
            self.run(shlex.join([*CTR, "images", "import", str(archive)]), timeout_s=IMPORT_S)
        for wanted in self.run(f"kubeadm config images list --kubernetes-version={version('kubeadm')}").split():
            program = wanted.rpartition("/")[2].partition(":")[0]
            self.run(shlex.join([*CTR, "images", "tag", names.get(program, PAUSE), wanted]))

    @property
    def remote_shell(self) -> list[str]:
        """The command line that runs a shell script on the node when the script is added."""
        return self.host.namespace.command(self._shell)


def write_ssh(folder: Path, nodes: Iterable[KubeadmNode]) -> None:
    """Write programs ``ssh`` and ``scp`` that reach root on these nodes."""
    cases = "\n".join(f'root@{node.host.name}) shift; exec {shlex.join(node.remote_shell)} "$*" ;;' for node in nodes)
    for name, text in {"ssh": f"#!/bin/sh\ncase $1 in\n{cases}\nesac\n", "scp": SCP}.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
