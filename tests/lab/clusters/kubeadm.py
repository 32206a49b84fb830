"""Three machines on which `kubeadm` runs, and the computer of an administrator who follows the tutorial.

The machines have no systemd. Shell loops do what its units would do: they start the kubelet once kubeadm has
configured it, and they restart it when it ends. kube-proxy is a program of the node instead of a pod, and the
cluster has no DNS.
"""

import contextlib
import http.client
import json
import re
import shlex
import socket
import ssl
import subprocess
import sys
from pathlib import Path

from lab.clusters.image import PAUSE, ROOT, pause_image, program_image
from lab.clusters.node import CONTAINERD, CTR, GATEWAY, IMPORT_S, IN_A_MACHINE, LISTENS_S
from lab.clusters.pod_network import bridge
from lab.hosts.namespace import COMMAND_TIMEOUT_S, wait_until
from lab.machines.machine import Machine
from tools.programs import build_from_source, find, version

API_ADDRESS = "10.77.0.10"
"""The address of the control plane. It replaces that of the tutorial, which is not in the subnet of the lab."""
STEP_S = 900.0
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_TOOLS = {
    "kubeadm": "kubeadm",
    "kubectl": "kubectl",
    "kubelet": "kubelet",
    "kube-proxy": "kube-proxy",
    "helm": "helm4",
}
_OLDEST_ETCD = (3, 6)
"""kubeadm passes flags that older versions do not know. conda-forge has only such versions."""
_QUICK_RESTARTS = {
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "2s"},
}
"""Tests kill controllers to move their Leases, and the kubelet would wait ever longer before it restarts them."""

_KUBELET = """
while sleep 0.5; do
    [ ! -e /run/kubelet.stopped ] || continue
    [ -e /var/lib/kubelet/config.yaml ] && [ -e /var/lib/kubelet/kubeadm-flags.env ] || continue
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \\
        --config=/var/lib/kubelet/config.yaml --config-dir=/etc/kubelet.conf.d $KUBELET_KUBEADM_ARGS
done
"""
_KUBE_PROXY = """
while sleep 1; do
    curl -skfm 2 -o /dev/null https://127.0.0.1:6443/readyz || continue
    kube-proxy --kubeconfig=/etc/kubernetes/admin.conf \\
        --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
done
"""
"""Like kubeadm's pod, it runs in the mode iptables, and connects to the address of the control plane."""
_SYSTEMCTL = """#!/bin/sh
case $* in
"stop kubelet") touch /run/kubelet.stopped ;;
"start kubelet" | "restart kubelet") rm -f /run/kubelet.stopped ;;
"is-active kubelet") pidof -q kubelet && echo active; exit ;;
*) exit 0 ;;
esac
[ "$1" = start ] && exit
for process in $(pidof kubelet); do
    kill $process
    while kill -0 $process 2>/dev/null; do sleep 0.1; done
done
"""
"""kubeadm stops and starts the kubelet with this command."""
_SCP = """#!/bin/sh
exec ssh "${1%%:*}" "cat ${1#*:}" >"$2/${1##*/}"
"""


def adapt_to_lab(blocks):
    """Join code blocks of the tutorial to one script for machines that have no cgroup controllers and no registry."""
    script = "".join(blocks)
    unchecked = "--ignore-preflight-errors=SystemVerification"
    replacements = {
        "10.0.0.10": API_ADDRESS,
        "run --rm": "run --rm --cpu-shares=0",
        "10.0.0.11": "10.77.0.1",
        "kubeadm init --": f"kubeadm init {unchecked} --skip-phases=addon --kubernetes-version={version('kubeadm')} --",
        "$join": f"$join {unchecked}",
    }
    for original, replacement in replacements.items():
        script = script.replace(original, replacement)
    return script


def control_plane_images():
    """The name and archive of the image of each program that kubeadm starts."""
    programs = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
    return {program: program_image(program) for program in programs} | {"etcd": program_image("etcd", _recent_etcd())}


def _recent_etcd():
    printed = subprocess.run([find("etcd"), "--version"], capture_output=True, text=True, check=True).stdout
    major, minor = re.search(r"(\d+)\.(\d+)", printed).groups()
    return find("etcd") if (int(major), int(minor)) >= _OLDEST_ETCD else build_from_source("etcd")


class KubeadmNode:
    """A machine with containerd, kubelet and kubeadm. It is off until ``start``, and its pods are behind a bridge."""

    def __init__(self, lab, segment, number):
        self._lab = lab
        self.name = f"cp-{number}"
        self.address = f"10.77.0.{number}"
        self.pods = f"10.244.{number}.0/24"
        self.disk = lab.directory / "disk" / self.name
        self.others = ()
        self.is_on = False
        self.host = lab.host(self.name, self._make_machine)
        lab.plug_in(self.host, segment, "eth0", f"{self.address}/24")
        self._shell = ["env", "-i", f"PATH={lab.directory}/tools:{_SYSTEM_PATH}", "sh", "-c"]
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge(self)]}
        self._write("etc/hosts", f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        self._write("etc/resolv.conf", "")  # The kubelet would wait for a name server before it starts each pod.
        self._write("etc/containerd/config.toml", CONTAINERD)
        self._write("etc/kubelet.conf.d/machine.conf", json.dumps(IN_A_MACHINE | _QUICK_RESTARTS))
        self._write("etc/cni/net.d/10-pods.conflist", json.dumps(network))

    def _make_machine(self, name):
        return Machine(name, self.disk)

    def _write(self, path, text):
        target = self.disk / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def start(self):
        """Set up the network, and start containerd and the loops for the kubelet and kube-proxy."""
        routes = [f"route add {other.pods} via {other.address}" for other in self.others]
        self.host.namespace.ip(f"route add default via {GATEWAY}", *routes)
        self.host.namespace.sysctl("net.ipv4.ip_forward", 1)
        self._start_script("containerd", "containerd")
        wait_until(
            lambda: "Server" in self.run(*CTR, "version", check=False), LISTENS_S, f"containerd of {self.name}", 0.2
        )
        self._start_script("kubelet", _KUBELET)
        self._start_script("kube-proxy", _KUBE_PROXY)
        self.is_on = True

    def _start_script(self, name, script):
        self.host.namespace.start([*self._shell, script], self.disk / f"{name}.log")

    def power_off(self):
        """Cut the power. Only the disk remains."""
        self._lab.kill(self.host)
        self.is_on = False

    def power_on(self):
        """Boot after ``power_off``."""
        self._lab.replace(self.host, self._make_machine)
        self.start()

    def run(self, *argv, check=True, timeout_s=COMMAND_TIMEOUT_S):
        """Run a program on the node, and return what it printed."""
        return self.host.namespace.run(*self._shell, shlex.join(argv), check=check, timeout_s=timeout_s)

    def signal(self, program, name):
        """Send a signal to a program. A machine has its own process table, so no other node is affected."""
        self.run("sh", "-c", f"kill -{name} $(pidof {program})", check=False)

    def import_images(self, control_plane, others):
        """Import archives, and give containerd every image that kubeadm would pull.

        ``control_plane`` is the result of ``control_plane_images``. Nothing starts the remaining images of kubeadm's
        list, so they are the pause image under another name.
        """
        for archive in [pause_image(), *(archive for _, archive in control_plane.values()), *others]:
            self.run(*CTR, "images", "import", str(archive), timeout_s=IMPORT_S)
        names = {program: name for program, (name, _) in control_plane.items()}
        listed = self.run("kubeadm", "config", "images", "list", f"--kubernetes-version={version('kubeadm')}")
        for image in listed.split():
            program = image.rpartition("/")[2].partition(":")[0]
            self.run(*CTR, "images", "tag", names.get(program, PAUSE), image)

    def connect_tls(self, port, context, timeout_s):
        """An HTTPS connection to a server of this node. It starts on the node, so no virtual address is involved."""
        connection = http.client.HTTPConnection(self.address, port)
        with self.host.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as plain:
            plain.settimeout(timeout_s)
            plain.connect((self.address, port))
            connection.sock = context.wrap_socket(plain, server_hostname=self.address)
        connection.auto_open = False
        return connection

    def etcd(self, method, **request):
        """Call a method of the maintenance API of the node's etcd, and return the response."""
        pki = self.disk / "etc/kubernetes/pki/etcd"
        context = ssl.create_default_context(cafile=pki / "ca.crt")
        context.load_cert_chain(pki / "healthcheck-client.crt", pki / "healthcheck-client.key")
        with contextlib.closing(self.connect_tls(2379, context, COMMAND_TIMEOUT_S)) as connection:
            connection.request("POST", f"/v3/maintenance/{method}", json.dumps(request))
            return json.load(connection.getresponse())

    @property
    def remote_shell(self):
        """The command line that runs a shell script on the node when the script is appended."""
        return self.host.namespace.command(self._shell)


class Computer:
    """A host with kubectl, Helm and SSH access to the nodes. Commands run in ``folder``, which has dist/."""

    def __init__(self, lab, host, nodes, folder):
        self._host = host
        self._nodes = nodes
        self._tools = lab.directory / "tools"
        self._tools.mkdir()
        for name, program in _TOOLS.items():
            (self._tools / name).symlink_to(find(program))
        self._write_tool("systemctl", _SYSTEMCTL)
        self.admin = folder / "admin.conf"
        variables = {
            "PATH": f"{self._tools}:{Path(sys.executable).parent}:{_SYSTEM_PATH}",
            "PYTHONPATH": f"{ROOT}/operator:{ROOT}/sidecar",
            "HOME": folder,
            "KUBECONFIG": self.admin,
        }
        self._environment = ["env", "-i", "-C", str(folder), *(f"{name}={value}" for name, value in variables.items())]

    def paste(self, script, *, check=True):
        """Run a shell script up to its first error, and return what it printed."""
        self._write_ssh()
        return self.run("sh", "-ec", script, check=check, timeout_s=STEP_S)

    def run(self, program, *argv, stdin="", check=True, timeout_s=COMMAND_TIMEOUT_S):
        """Run a program, and return what it printed. ``lab.kube.control_plane.ControlPlane`` has the same method."""
        program = "helm" if program == "helm4" else program
        return self._host.namespace.run(
            *self._environment, program, *argv, stdin=stdin, check=check, timeout_s=timeout_s
        )

    def _write_ssh(self):
        """Write stand-ins for ssh and scp. They name the processes of the machines, which change with each boot."""
        cases = "".join(
            f'root@{node.name}) shift; exec {shlex.join(node.remote_shell)} "$*" ;;\n' for node in self._nodes
        )
        self._write_tool("ssh", f"#!/bin/sh\ncase $1 in\n{cases}esac\n")
        self._write_tool("scp", _SCP)

    def _write_tool(self, name, text):
        (self._tools / name).write_text(text)
        (self._tools / name).chmod(0o755)
