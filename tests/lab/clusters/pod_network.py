"""The network of the pods in a real cluster: a bridge on each node, and routes between the nodes.

``lab.clusters.cni_plugins`` has the networks that can take its place.
"""

import shutil
from pathlib import Path

from lab.hosts.namespace import LabError
from tools.programs import ProgramError, build, find, version

DEBIAN_PLUGINS = Path("/usr/lib/cni")
GATEWAY6 = "fd77::254"
"""For IPv6 what ``lab.clusters.node.GATEWAY`` is for IPv4."""
_ALL_PODS = "10.244.0.0/16", "fd44::/16"


class PodNetwork:
    """What a cluster and its nodes ask of a network, with the answers of the default one."""

    pods_start_s = 150
    with_kube_proxy = True
    passes_ipv6 = True
    dual_stack = False
    """Whether Nodes, pods and Services have IPv6 addresses too."""
    launcher = ()
    """What stands before the command line of containerd, and of other programs that connect to Services."""
    kubelet_flags = ()
    proxy_flags = ()

    def check(self):
        """Raises LabError if something that it needs is missing."""
        _require_bridge_filter()

    def prepare(self, plane, nodes):
        """Called once, before the nodes start."""
        for node in nodes:
            plane.namespace.ip(f"route add {node.pods} via {node.address}")

    def executables(self):
        """The CNI plugins that containerd may call."""
        return list(DEBIAN_PLUGINS.iterdir())

    def configuration(self, plane, node):
        """The entry in the node's CNI file."""
        return bridge(node)

    def routes(self, node):
        """Lines of ip(8) for each boot."""
        return [f"route replace {other.pods} via {other.address}" for other in node.others if other is not node]

    def write_rules(self, node):
        """Write the node's firewall rules, at each boot."""

    def daemons(self, plane, node):
        """The command lines of what runs on the node, by name."""
        return {}

    def host_policies(self, nodes, client, port):
        """By name, each way in which the plugin can close a TCP port of the nodes to a client: the objects to apply."""
        return {}

    def version(self, node):
        return "bridge"


class WithPolicies(PodNetwork):
    """The same network, in which kube-router enforces NetworkPolicies. kube-router is built when it is first needed."""

    def check(self):
        super().check()
        if not (shutil.which("ipset") and shutil.which("iptables")):
            raise LabError("NetworkPolicies need ipset and iptables. Run `make kubernetes`.")
        try:
            build("kube-router")
        except ProgramError as error:
            raise LabError(str(error)) from error

    def daemons(self, plane, node):
        return {"kube-router": kube_router(plane, node)}

    def version(self, node):
        return f"kube-router {version('kube-router')}"


class DualStack(PodNetwork):
    """The same bridges and routes for both IP versions, without NetworkPolicies."""

    dual_stack = True

    def configuration(self, plane, node):
        return bridge(node) | {
            "ipam": {"type": "host-local", "ranges": [[{"subnet": node.pods}], [{"subnet": _pods6(node)}]]}
        }

    def routes(self, node):
        others = [
            f"route replace {_pods6(other)} via {other.host.address(6)}" for other in node.others if other is not node
        ]
        return [*super().routes(node), *others, f"route replace ::/0 via {GATEWAY6}"]


class Masquerading(DualStack):
    """Pods reach the outside from the address of their node, as with Flannel."""

    proxy_flags = (f"--cluster-cidr={','.join(_ALL_PODS)}",)

    def write_rules(self, node):
        for program, pods in zip(("iptables", "ip6tables"), _ALL_PODS, strict=True):
            leaving = f"-s {pods} ! -d {pods} -j MASQUERADE --random-fully"
            node.run(program, "-t", "nat", "-A", "POSTROUTING", *leaving.split())


def _pods6(node):
    return f"fd44:{node.number}::/64"


def _require_bridge_filter():
    """Without it, packets between the pods of one bridge pass neither Services nor NetworkPolicies."""
    if not Path("/proc/sys/net/bridge").exists():
        raise LabError("Pods behind a bridge need a kernel module that is not loaded. Run `modprobe br_netfilter`.")


def bridge(node):
    addresses = {"type": "host-local", "subnet": node.pods}
    return {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}


def kube_router(plane, node):
    """Only for NetworkPolicies. Its defaults would speak BGP, replace kube-proxy and ask for cloud metadata."""
    off = [f"--{part}=false" for part in ("run-router", "run-service-proxy", "enable-cni", "disable-source-dest-check")]
    cluster = [
        f"--kubeconfig={plane.admin}",
        f"--hostname-override={node.name}",
        "--service-cluster-ip-range=10.96.0.0/16",
    ]
    return [str(find("kube-router")), *cluster, *off]


def ingress_policy(app, allowed):
    """A NetworkPolicy that lets only one IPv4 address reach the pods of an app."""
    spec = {
        "podSelector": {"matchLabels": {"app": app}},
        "ingress": [{"from": [{"ipBlock": {"cidr": f"{allowed}/32"}}]}],
    }
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": app, "namespace": "default"},
        "spec": spec,
    }
