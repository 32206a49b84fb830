"""Services with and without spread in front of the same pods, and clients that count what each one loses."""

import contextlib
import socket
import time
from collections import Counter

from lab.clusters.real_cluster import READY_S
from lab.clusters.survival import detour, kubectl_carp
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.connections import NewConnections, OpenConnections, Repeating, new_socket, open_connection
from lab.traffic.web_server import PORT, SERVES_ON_S, ask, group_of, web_server, web_service

POLICIES = ("Cluster", "Local")
OFF, ON = "None", "TCP"
_PORTS = [{"name": one.lower(), "protocol": one, "port": 80, "targetPort": PORT} for one in ("TCP", "UDP")]


def deployment(replicas=3, avoided=""):
    """Its pods answer with their names, and exit at SIGTERM without finishing anything."""
    body = web_server() | {"kind": "Deployment"}
    body["spec"]["replicas"] = replicas
    pod = body["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    container["command"][2] = container["command"][2].replace(f"time.sleep({SERVES_ON_S})", "os._exit(0)")
    container["env"][0]["valueFrom"]["fieldRef"]["fieldPath"] = "metadata.name"
    container["readinessProbe"] = {"tcpSocket": {"port": PORT}, "periodSeconds": 1, "failureThreshold": 2}
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": [avoided or "none"]}]}
    pod["affinity"] = {
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    }
    evenly = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}
    evenly |= {"nodeTaintsPolicy": "Honor", "matchLabelKeys": ["pod-template-hash"]}
    pod["topologySpreadConstraints"] = [evenly | {"labelSelector": body["spec"]["selector"]}]
    return body


def pods(cluster):
    return cluster.api.list("v1/Pod", "default", labelSelector="app=web")


def wait_pods(cluster, count=3):
    def are_ready():
        states = [state for pod in pods(cluster) for state in pod["status"].get("containerStatuses", [{}])]
        return [state.get("ready") for state in states] == [True] * count

    cluster.plane.run("kubectl", "rollout", "status", "deployment/web", timeout_s=READY_S)
    wait_until(are_ready, READY_S, f"{count} pods are ready", 0.5)


def create_services(cluster, family):
    """Returns the address for each traffic policy and value of spread."""
    targets = {}
    for policy in POLICIES:
        for value in (OFF, ON):
            name = f"{policy}-{value}-{family}".lower()
            spec = {"ports": _PORTS, "externalTrafficPolicy": policy, "ipFamilies": [family]}
            cluster.apply(web_service(name, annotations={"kubecarp.io/spread": value}, **spec))
            (targets[policy, value],) = assigned(cluster.api, name)
    return targets


def settle(cluster, targets, master="node-1", serving=3):
    """Until one node is the master of all addresses, so that each event hits them alike."""

    def is_settled():
        for address in targets.values():
            if cluster.holders(address) != [master]:
                name = group_of(cluster, address)["metadata"]["name"]
                kubectl_carp(cluster, "handover", name, "--to", master, "--timeout=10s", check=False)
                return False
        reports = detour(cluster, master).get("spread", ())
        shares = {
            one: sum(node["slots"] > 0 for node in entry["nodes"]) for entry in reports for one in entry["addresses"]
        }
        is_calm = not any(detour(cluster, node).get("avoidedHosts") for node in cluster.nodes)
        are_spread = all(shares.get(targets[policy, ON]) == serving for policy in POLICIES)
        return is_calm and are_spread and all(ask(cluster, address) for address in targets.values())

    wait_until(is_settled, 2 * READY_S, f"{master} has all addresses, and they are spread", 1)


class _Requests(NewConnections):
    _every_s = 0.125


class _Connections(OpenConnections):
    _every_s = 0.3

    def __init__(self, namespace, address):
        super().__init__(namespace)
        self._pods = dict(open_connection(namespace, address) for _ in range(12))
        for connection in self._pods:
            self.add(connection)

    def lost_pods(self):
        self.lost()
        return [pod for connection, pod in self._pods.items() if connection not in self._open]


class _Flows(Repeating):
    """UDP flows that keep their ports, each with the pods that have answered it."""

    _every_s = 0.3

    def __init__(self, namespace, address):
        self.pods = {new_socket(namespace, address, 0, socket.SOCK_DGRAM): [] for _ in range(12)}
        for flow in self.pods:
            flow.connect((address, 80))

    def _step(self):
        for flow, answers in self.pods.items():
            with contextlib.suppress(OSError):
                flow.send(b"?")
                while pod := flow.recv(4096).decode():
                    answers.extend([pod] * (answers[-1:] != [pod]))

    def _close(self):
        for flow in self.pods:
            flow.close()


def _living(cluster):
    """The pods, each with the number of its restarts."""
    states = ((pod["metadata"], pod["status"].get("containerStatuses", [{}])[0]) for pod in pods(cluster))
    return {(meta["name"], state.get("restartCount")) for meta, state in states if "deletionTimestamp" not in meta}


@contextlib.contextmanager
def losses(cluster, targets, namespace=None):
    """Yields the losses by target, which are complete after the block.

    A connection or flow counts only if its pod has lived on. Which ones end with a pod is chance.
    """
    namespace = namespace or cluster.client.namespace
    counts = {}
    before = _living(cluster)
    with contextlib.ExitStack() as stack:
        clients = {
            target: [stack.enter_context(kind(namespace, address)) for kind in (_Requests, _Connections, _Flows)]
            for target, address in targets.items()
        }
        time.sleep(1)
        yield counts
        time.sleep(3)
        living = {name for name, _ in before & _living(cluster)}
        for target, (_, connections, flows) in clients.items():
            moved = [answers[0] for answers in flows.pods.values() if len(answers) > 1]
            counts[target] = Counter(
                connections=sum(pod in living for pod in connections.lost_pods()),
                flows=sum(pod in living for pod in moved) + sum(not answers for answers in flows.pods.values()),
            )
    for target, (requests, _, _) in clients.items():
        counts[target]["requests"] = sum(not call.answered for call in requests.calls)
        print(f"\n  {target[0]:7} {target[1]:4} of {len(requests.calls)}: {dict(counts[target])}", end="")
