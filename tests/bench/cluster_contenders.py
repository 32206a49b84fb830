"""Who keeps an address alive in a cluster: kubecarp, and what a user would install instead.

Every contender gets a cluster of its own, and the same web server on every node behind the Service of its address. The
others are installed from their own manifests as these are: MetalLB's is a file of its module, kube-vip prints its own.
Only the names of images are ours.
"""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from lab.clusters.image import program_image
from lab.clusters.real_cluster import NAMESPACE, READY_S, VIP, RealCluster
from lab.hosts.namespace import LabError, wait_until
from lab.kube.kube_client import Json
from lab.kube.services import carp_pool
from lab.traffic.prober import Prober
from lab.traffic.web_server import group_of, wait_served, wait_web_servers, web_server, web_service
from tools.programs import find, source, version

APPLY_S = 60.0
POOL = f"{VIP}-10.77.0.130"
WITHOUT_DETOUR = "kubecarp-without-detour"


class Contender:
    """What a run needs to know of one of them. ``container`` is the process that answers for the address."""

    name: str
    namespace: str
    selector: str
    container: str
    programs: Sequence[str] = ()
    pool = POOL

    @property
    def title(self) -> str:
        """Name and version, as a table has it."""
        return f"{self.name} {version(self.programs[0])}" if self.programs else self.name

    def images(self) -> list[Path]:
        """Archives that the nodes need."""
        return [program_image(program)[1] for program in self.programs]

    def install(self, cluster: RealCluster) -> None:
        """Everything but the Services."""
        raise NotImplementedError

    def service(self, name: str = "web", address: str = VIP, **spec: Any) -> Json:
        """What a user applies to have an address of the pool."""
        return web_service(name, loadBalancerIP=address, **spec)

    def prepare(self, cluster: RealCluster, servers: Json | None = None) -> None:
        """Install it and the web servers; returns when both run."""
        self.install(cluster)
        cluster.apply(servers or web_server())
        self.wait_pods(cluster)

    def settle(self, cluster: RealCluster) -> None:
        """Until it is as it was before a fault."""
        self.wait_pods(cluster)

    def wait_pods(self, cluster: RealCluster) -> None:
        """Until it and the web server run on every node."""
        wait_until(
            lambda: all(self.pod(cluster, node) for node in cluster.nodes),
            READY_S,
            f"{self.name} is ready on every node",
            0.2,
        )
        wait_web_servers(cluster)

    def holder(self, cluster: RealCluster, questions: Prober, address: str = VIP) -> str:
        """The node that answers for the address."""
        questions.wait_answering()
        mac = questions.live["mac"]
        return next(node.name for node in cluster.nodes.values() if node.host.port().mac == mac)

    def pod(self, cluster: RealCluster, node: str) -> Json | None:
        """Its pod on a node, if that is ready and not about to go."""
        found = cluster.api.list(
            "v1/Pod", self.namespace, labelSelector=self.selector, fieldSelector=f"spec.nodeName={node}"
        )
        return next((pod for pod in found if "deletionTimestamp" not in pod["metadata"] and _is_ready(pod)), None)

    def delete_pod(self, cluster: RealCluster, node: str) -> None:
        """As kubectl does it; returns when another one is ready."""
        pod = self.pod(cluster, node)
        assert pod is not None
        cluster.plane.kubectl("delete", "pod", "--wait=false", "--namespace", self.namespace, pod["metadata"]["name"])

        def replaced() -> bool:
            now = self.pod(cluster, node)
            return now is not None and now["metadata"]["uid"] != pod["metadata"]["uid"]

        wait_until(replaced, READY_S, f"another pod of {self.name} is ready on {node}", 0.1)

    def kill(self, cluster: RealCluster, node: str) -> None:
        """SIGKILL to the process that answers. It is the only one of its container, or the child of the first."""
        pod = self.pod(cluster, node)
        assert pod is not None
        status = next(one for one in pod["status"]["containerStatuses"] if one["name"] == self.container)
        first = cluster[node].process_of(status["containerID"])
        children = cluster[node].run("cat", f"/proc/{first}/task/{first}/children").split()
        cluster[node].run("kill", "-KILL", *(children or [str(first)]))


def _only_holder(cluster: RealCluster, address: str) -> str:
    if len(holders := cluster.holders(address)) != 1:
        raise LabError(f"nodes that have {address}: {', '.join(holders) or 'none'}")
    return holders[0]


def _is_ready(pod: Json) -> bool:
    return any(one["type"] == "Ready" and one["status"] == "True" for one in pod["status"].get("conditions", ()))


def _apply(cluster: RealCluster, bodies: Sequence[Json]) -> None:
    text = yaml.safe_dump_all(bodies)
    cluster.plane.run("kubectl", "apply", "--server-side", "-f", "-", stdin=text, timeout_s=APPLY_S)


def _with_image(body: Json, program: str, name: str, *arguments: str) -> Json:
    """A workload with our image of a program in container ``name``."""
    container = next(one for one in body["spec"]["template"]["spec"]["containers"] if one["name"] == name)
    container["image"] = program_image(program)[0]
    container["args"] = [*container["args"], *arguments]
    return body


class Kubecarp(Contender):
    """The chart at its defaults, and a pool."""

    name = "kubecarp"
    namespace = NAMESPACE
    selector = "app.kubernetes.io/component=agent"
    container = "sidecar"
    values: Json | None = None

    def install(self, cluster: RealCluster) -> None:
        cluster.install(self.values)
        self.add_pool(cluster)

    def add_pool(self, cluster: RealCluster) -> None:
        cluster.apply(carp_pool("web", self.pool))

    def settle(self, cluster: RealCluster) -> None:
        """The status may be one from before the fault, while its writer was away itself."""
        super().settle(cluster)
        cluster.wait_ready(group_of(cluster, VIP)["metadata"]["name"], address=VIP)
        wait_served(cluster, VIP)

    def holder(self, cluster: RealCluster, questions: Prober, address: str = VIP) -> str:
        """The MAC address in the answers is the same on every node, so the nodes are looked at."""
        questions.wait_answering()
        return _only_holder(cluster, address)


class KubecarpWithoutDetour(Kubecarp):
    """The detour must never be worse than this."""

    name = WITHOUT_DETOUR
    title = "kubecarp without the detour"

    def __init__(self) -> None:
        self.values = {"detour": {"enabled": False}}


class MetalLB(Contender):
    """Layer 2 mode. Without the webhook: the API server of this cluster reaches no Service."""

    name = "MetalLB"
    namespace = "metallb-system"
    selector = "app=metallb,component=speaker"
    container = "speaker"
    programs = ("metallb-speaker", "metallb-controller")

    def install(self, cluster: RealCluster) -> None:
        text = (source("metallb-speaker") / "config/manifests/metallb-native.yaml").read_text()
        bodies = [body for body in yaml.safe_load_all(text) if body["kind"] != "ValidatingWebhookConfiguration"]
        for body in bodies:
            match body["kind"], body["metadata"]["name"]:
                case "Deployment", "controller":
                    _with_image(body, "metallb-controller", "controller", "--webhook-mode=disabled")
                case "DaemonSet", "speaker":
                    _with_image(body, "metallb-speaker", "speaker")
        _apply(cluster, self._tuned(bodies))
        ready = lambda one: one["status"]["readyReplicas"] == 1  # noqa: E731
        cluster.api.wait(
            "apps/v1/Deployment", "controller", ready, "is ready", namespace=self.namespace, timeout_s=READY_S
        )
        _apply(cluster, [self.resource("IPAddressPool", addresses=[self.pool]), self.resource("L2Advertisement")])

    def _tuned(self, bodies: list[Json]) -> list[Json]:
        return bodies

    def resource(self, kind: str, name: str = "web", **spec: Any) -> Json:
        """One of MetalLB's own objects."""
        return {
            "apiVersion": "metallb.io/v1beta1",
            "kind": kind,
            "metadata": {"name": name, "namespace": self.namespace},
            "spec": spec,
        }


_FAST_MEMBERLIST = {
    "ProbeInterval": "50ms",
    "ProbeTimeout": "20ms",
    "GossipInterval": "20ms",
    "SuspicionMult": 1,
    "SuspicionMaxTimeoutMult": 1,
    "AwarenessMaxMultiplier": 1,
    # The file has to set the other fields too. These are the defaults.
    "TCPTimeout": "10s",
    "IndirectChecks": 3,
    "RetransmitMult": 4,
    "PushPullInterval": "30s",
    "DisableTcpPings": False,
    "GossipNodes": 3,
    "GossipToTheDeadTime": "30s",
    "GossipVerifyIncoming": True,
    "GossipVerifyOutgoing": True,
    "EnableCompression": True,
    "HandoffQueueDepth": 1024,
    "UDPBufferSize": 1400,
    "QueueCheckInterval": "30s",
}


class FastMetalLB(MetalLB):
    """MetalLB sets no lower limit for its timers. With these, it gives a node up after 0.1 to 0.2 s."""

    name = "MetalLB-fast"

    def _tuned(self, bodies: list[Json]) -> list[Json]:
        (pod,) = (body["spec"]["template"]["spec"] for body in bodies if body["kind"] == "DaemonSet")
        (volume,) = (volume for volume in pod["volumes"] if volume["name"] == "memberlist-config")
        metadata = {"name": volume["configMap"]["name"], "namespace": self.namespace}
        data = {"config.json": json.dumps(_FAST_MEMBERLIST)}
        return [*bodies, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}]


class KubeVip(Contender):
    """kube-vip in ARP mode, with the given lease duration, renew deadline and retry period in seconds.

    The shortest that it accepts are 3, 2 and 1.
    """

    namespace = "kube-system"
    selector = "app.kubernetes.io/name=kube-vip-ds"
    container = "kube-vip"
    programs = ("kube-vip",)

    def __init__(self, name: str, duration_s: int, renew_s: int, retry_s: int, *, keeps_address: bool = False) -> None:
        self.name = name
        self._keeps_address = keeps_address
        times = [f"--leaseDuration={duration_s}", f"--leaseRenewDuration={renew_s}", f"--leaseRetry={retry_s}"]
        self._flags = ["--interface=eth0", "--services", "--inCluster", "--arp", "--leaderElection", *times]
        self.lease = f"{duration_s}/{renew_s}/{retry_s}"

    @property
    def title(self) -> str:
        return f"kube-vip {version('kube-vip')}, lease {self.lease} s" + ", keeps the address" * self._keeps_address

    def service(self, name: str = "web", address: str = VIP, **spec: Any) -> Json:
        return web_service(name, annotations={"kube-vip.io/loadbalancerIPs": address}, **spec)

    def holder(self, cluster: RealCluster, questions: Prober, address: str = VIP) -> str:
        """A former leader can keep the address, and would then hide the outage of the next fault."""
        questions.wait_answering()
        return _only_holder(cluster, address)

    def install(self, cluster: RealCluster, *flags: str) -> None:
        bodies = [*self._print("rbac"), *self._print("daemonset", *self._flags, *flags)]
        for body in bodies:
            if body["kind"] == "DaemonSet":
                _with_image(body, "kube-vip", "kube-vip")
                if self._keeps_address:
                    (container,) = body["spec"]["template"]["spec"]["containers"]
                    container["env"].append({"name": "vip_preserve_on_leadership_loss", "value": "true"})
        _apply(cluster, bodies)

    @staticmethod
    def _print(*words: str) -> list[Json]:
        """The manifests that it prints for an installation."""
        argv = [str(find("kube-vip")), "manifest", *words]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=APPLY_S, check=False)
        if done.returncode:
            raise LabError(f"{' '.join(argv)}: {done.stderr.strip()}")
        return [body for body in yaml.safe_load_all(done.stdout) if body]


CONTENDERS: dict[str, Contender] = {
    one.name: one
    for one in (
        Kubecarp(),
        KubecarpWithoutDetour(),
        MetalLB(),
        FastMetalLB(),
        KubeVip("kube-vip", 15, 10, 2),
        KubeVip("kube-vip-fast", 3, 2, 1),
        KubeVip("kube-vip-keep", 3, 2, 1, keeps_address=True),
    )
}
