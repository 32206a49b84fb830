"""Flannel, Calico and Cilium as the network of a real cluster, each from a folder of its programs.

They run as programs of the nodes, at their defaults. Each exception has its reason beside it.
"""

import json
import os
import shutil
from pathlib import Path

import yaml

from lab.clusters.pod_network import PodNetwork, WithPolicies, bridge, kube_router
from lab.hosts.namespace import LabError

PODS = "10.244.0.0/16"
APPLY_S = 300.0

CONFINED = """set -e
mount -t sysfs -o ro none /sys
mount -t cgroup2 none /sys/fs/cgroup
mount -t bpf none /sys/fs/bpf
mount --bind /proc/sys /proc/sys
for own in /proc/sys/net/ipv4 /proc/sys/net/ipv6; do mount --bind $own $own; done
mount -o remount,bind,ro /proc/sys
exec setpriv --bounding-set=-sys_module "$@"
"""
"""The plugins assume that they own the kernel. This gives them the node's sysctls, cgroup and BPF file system."""


class Plugin(PodNetwork):
    """What the three have in common."""

    files = ()
    """What the folder has to hold."""
    tools = ("iptables", "ipset")
    """What has to be installed, or be in the folder."""
    version_command = ()

    def __init__(self, folder):
        self.folder = folder
        self._path = f"{folder}:{os.environ['PATH']}"

    def check(self):
        if missing := [name for name in self.files if not (self.folder / name).exists()]:
            raise LabError(f"{self.folder} lacks {', '.join(missing)}. tests/README.md says what belongs there.")
        if missing := [name for name in self.tools if not shutil.which(name, path=self._path)]:
            raise LabError(f"The plugin needs {', '.join(missing)}. Install that, or put it into {self.folder}.")

    def prepare(self, plane, nodes):
        if "crds" in self.files:
            plane.run(
                "kubectl",
                "create",
                "--validate=false",
                "--recursive",
                f"--filename={self.folder}/crds/",
                timeout_s=APPLY_S,
            )
            plane.run(
                "kubectl",
                "wait",
                "--for=condition=Established",
                "crd",
                "--all",
                f"--timeout={APPLY_S}s",
                timeout_s=APPLY_S,
            )

    def routes(self, node):
        return []

    def version(self, node):
        return node.run(*self._confined({}, "sh", "-c", '"$@" 2>&1', "sh", *self.version_command)).splitlines()[0]

    def _confined(self, environment, *argv):
        variables = [f"{name}={value}" for name, value in (environment | {"PATH": self._path}).items()]
        return ["env", "-i", *variables, "unshare", "--mount", "--propagation=slave", "sh", "-c", CONFINED, "sh", *argv]


class Flannel(Plugin):
    """VXLAN. Flannel knows no NetworkPolicies, so kube-router stays, as in k3s."""

    files = ("flanneld",)
    version_command = ("flanneld", "--version")

    def check(self):
        super().check()
        WithPolicies().check()

    def prepare(self, plane, nodes):
        (plane.directory / "flannel.json").write_text(json.dumps({"Network": PODS, "Backend": {"Type": "vxlan"}}))

    def configuration(self, plane, node):
        return bridge(node) | {"mtu": 1450}

    def daemons(self, plane, node):
        files = [f"--kubeconfig-file={plane.admin}", f"--net-config-path={plane.directory}/flannel.json"]
        flanneld = self._confined({"NODE_NAME": node.name}, "flanneld", "--ip-masq", "--kube-subnet-mgr", *files)
        return {"flanneld": flanneld, "kube-router": kube_router(plane, node)}


class Calico(Plugin):
    """Set up as by its VXLAN manifest. It also detects an IPv6 node address, which could be a virtual one."""

    files = ("calico-node", "calico", "calico-ipam", "crds")
    version_command = ("calico-node", "-v")
    SCRIPT = """set -e
    mkdir -p /var/lib/calico /run/calico
    calico-node -startup -complete-startup
    calico-node -allocate-tunnel-addrs -allocate-tunnel-addrs-run-once
    calico-node -monitor-addresses &
    until calico-node -felix; do sleep 1; done  # It ends when its configuration changes.
    """

    def executables(self):
        return [*super().executables(), self.folder / "calico", self.folder / "calico-ipam"]

    def configuration(self, plane, node):
        cluster = {
            "datastore_type": "kubernetes",
            "nodename": node.name,
            "kubernetes": {"kubeconfig": str(plane.admin)},
        }
        return {"type": "calico", "ipam": {"type": "calico-ipam"}, "policy": {"type": "k8s"}} | cluster

    def daemons(self, plane, node):
        environment = {
            "KUBECONFIG": plane.admin,
            "NODENAME": node.name,
            "DATASTORE_TYPE": "kubernetes",
            "WAIT_FOR_DATASTORE": "true",
            "IP": "autodetect",
            "IP6": "autodetect",
            "CALICO_NETWORKING_BACKEND": "vxlan",
            "CALICO_IPV4POOL_CIDR": PODS,
            "CALICO_IPV4POOL_IPIP": "Never",
            "CALICO_IPV4POOL_VXLAN": "CrossSubnet",
            "CALICO_IPV6POOL_VXLAN": "CrossSubnet",
            "FELIX_DEFAULTENDPOINTTOHOSTACTION": "ACCEPT",
            "FELIX_NFTABLESMODE": "Disabled",  # what it chooses beside kube-proxy's default mode, iptables
            "FELIX_USAGEREPORTINGENABLED": "false",  # would contact its makers
            "FELIX_XDPENABLED": "false",  # needs compiled BPF objects, and only speeds up untracked policies
            "FELIX_DebugSkipCTLBCleanup": "true",  # needs BPF objects too, and a new node has nothing to clean up
        }
        return {"calico-node": self._confined(environment, "sh", "-c", self.SCRIPT)}

    def host_policies(self, nodes, client, port):
        def body(kind, name, **spec):
            metadata = {"name": name, "labels": {"host": "true"}}
            return {"apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": metadata, "spec": spec}

        def endpoints(name):
            return [
                body("HostEndpoint", node.name, node=node.name, interfaceName=name, expectedIPs=[node.address])
                for node in nodes
            ]

        deny = {
            "action": "Deny",
            "protocol": "TCP",
            "source": {"nets": [f"{client}/32"]},
            "destination": {"ports": [port]},
        }
        rules = {
            "types": ["Ingress", "Egress"],
            "ingress": [deny, {"action": "Allow"}],
            "egress": [{"action": "Allow"}],
        }
        policy = body("GlobalNetworkPolicy", "hosts", selector="has(host)", tier="default", **rules)
        return {f"host policy on {interface}": [policy, *endpoints(interface)] for interface in ("*", "eth0")}


class Cilium(Plugin):
    """With the configuration that its Helm chart writes, and with the host firewall."""

    files = ("cilium-agent", "cilium-cni", "bpf", "chart", "crds")
    tools = (*Plugin.tools, "clang")
    version_command = ("cilium-agent", "--version")
    pods_start_s = 450
    """Each node first compiles Cilium's programs."""
    passes_ipv6 = False
    """IPv6 is off by default, and the host firewall then drops all of it."""
    launcher = ("sh", "-c", 'echo 0 >/sys/fs/cgroup/cgroup.procs && exec "$@"', "sh")
    """Cilium translates Services in the sockets of the node's cgroup."""
    WITHOUT = (
        "hubble",
        "l7-proxy",
        "gops",
        "health-checking",
        "endpoint-health-checking",
        "dynamic-config",
        "drift-checker",
    )
    """These need further programs, certificates or objects."""

    def prepare(self, plane, nodes):
        super().prepare(plane, nodes)
        values = f"hostFirewall.enabled=true,kubeProxyReplacement={json.dumps(not self.with_kube_proxy)}"
        template = [
            "template",
            f"{self.folder}/chart/",
            "--show-only=templates/cilium-configmap.yaml",
            "--namespace=kube-system",
        ]
        config_map = yaml.safe_load(plane.run("helm4", *template, f"--set={values}", timeout_s=APPLY_S))
        config_map["data"] |= {f"enable-{part}": "false" for part in self.WITHOUT} | {
            "ipam": "kubernetes",  # the default needs Cilium's operator
            "k8s-kubeconfig-path": str(plane.admin),
            "procfs": "/proc",
            "cgroup-root": "/sys/fs/cgroup",
            "write-cni-conf-when-ready": "",
            "cni-exclusive": "false",
        }
        plane.api.apply(config_map)
        (plane.directory / "cilium").mkdir()
        for name, value in config_map["data"].items():
            (plane.directory / "cilium" / name).write_text(value)

    def executables(self):
        return [*super().executables(), self.folder / "cilium-cni"]

    def configuration(self, plane, node):
        return {"type": "cilium-cni"}

    def daemons(self, plane, node):
        script = (
            'mkdir -p /var/lib/cilium && cp -rL "$1/bpf" /var/lib/cilium && exec cilium-agent --config-dir="$2/cilium"'
        )
        environment = {"K8S_NODE_NAME": node.name, "CILIUM_K8S_NAMESPACE": "kube-system"}
        return {
            "cilium-agent": self._confined(
                environment, "sh", "-c", script, "sh", str(self.folder), str(plane.directory)
            )
        }

    def host_policies(self, nodes, client, port):
        deny = {"fromCIDR": [f"{client}/32"], "toPorts": [{"ports": [{"port": str(port), "protocol": "TCP"}]}]}
        spec = {"nodeSelector": {}, "ingress": [{"fromEntities": ["all"]}], "ingressDeny": [deny]}
        policy = {
            "apiVersion": "cilium.io/v2",
            "kind": "CiliumClusterwideNetworkPolicy",
            "metadata": {"name": "hosts"},
            "spec": spec,
        }
        return {"host policy": [policy]}


class CiliumAlone(Cilium):
    """In the place of kube-proxy."""

    with_kube_proxy = False


PLUGINS = {"flannel": Flannel, "calico": Calico, "cilium": Cilium, "cilium-alone": CiliumAlone}


def choose_network(name, folder, default=PodNetwork):
    """The network for the variables CNI and CNI_FOLDER of make. Raises LabError, which says what is missing."""
    if not name and not folder:
        return default()
    if name not in PLUGINS:
        raise LabError(f"CNI is {name!r}. Set it to one of {', '.join(PLUGINS)}.")
    if not folder:
        raise LabError(
            f"CNI={name} needs the plugin's programs. Set CNI_FOLDER to a folder with {', '.join(PLUGINS[name].files)}."
        )
    network = PLUGINS[name](Path(folder).expanduser().resolve())
    network.check()
    return network
