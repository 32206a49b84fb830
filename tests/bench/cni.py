"""Measures kubecarp beside a CNI plugin: failed connections during a handover, and packets that bypass a policy.

Three nodes serve two Services, with the traffic policies Cluster and Local, and two CarpGroups, with IPv4 and IPv6. At
the CarpGroups the kubelet answers, as a program of the node. A handover moves all addresses. The result goes to
build/bench/cni-NAME-MAC.json.
"""

import argparse
import contextlib
import json
import os
import sys
import tempfile
import time
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

from bench import results
from lab.clusters.cni_plugins import choose_network
from lab.clusters.pod_network import WithPolicies, ingress_policy
from lab.clusters.real_cluster import READY_S, VIP, RealCluster
from lab.clusters.survival import kubectl_carp
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import LabError, Namespace, wait_until
from lab.kube.groups import GROUP
from lab.kube.services import SERVICE, assigned, carp_pool
from lab.traffic.web_server import PORT, connect, wait_served, wait_web_servers, web_server, web_service

CALLER = Path(__file__).with_name("cni_caller.py")
VIP6 = "fd77::100"
KUBELET_PORT = 10250
POLICY_S = 10.0
SLOW_S = 1.0
"""TCP repeats a lost SYN after this time, so a connection that takes longer may hide a loss."""


@dataclass
class Caller:
    """``targets`` has the row of the result for each ADDRESS:PORT.

    ``launcher`` leads from the namespace to where it runs.
    """

    namespace: Namespace
    targets: dict[str, str]
    launcher: tuple[str, ...] = ()


def say(text):
    print(f"{time.strftime('%T')}  {text}", flush=True)


def groups_of(cluster):
    if cluster.network.passes_ipv6:
        return {"ipv4": VIP, "ipv6": VIP6}
    return {"ipv4": VIP}


def set_up(cluster, **spec):
    """Returns the addresses of the two Services."""
    cluster.install()
    cluster.apply(*(carp_group(name, address, **spec) for name, address in groups_of(cluster).items()))
    cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.199", group=spec), web_server())
    wait_web_servers(cluster)
    cluster.apply(web_service("cluster"), web_service("local", externalTrafficPolicy="Local"))
    addresses = [assigned(cluster.api, name)[0] for name in ("cluster", "local")]
    for address in addresses:
        wait_served(cluster, address)
    for name, address in groups_of(cluster).items():
        cluster.wait_ready(name, address=address)
    return addresses


def masters(cluster):
    return {
        group["spec"]["addresses"][0]: cluster.holders(group["spec"]["addresses"][0])
        for group in cluster.api.list(GROUP)
    }


def around_a_handover(cluster, callers, seconds):
    """By row and phase, how many connections were tried, failed and were slow."""
    with tempfile.TemporaryDirectory() as folder:
        stop = Path(folder, "stop")
        logs = [Path(folder, str(number)) for number in range(len(callers))]
        processes = [
            caller.namespace.start(
                [*caller.launcher, sys.executable, "-IS", str(CALLER), str(stop), *caller.targets], log
            )
            for caller, log in zip(callers, logs, strict=True)
        ]
        time.sleep(seconds)
        before, began = masters(cluster), time.monotonic()
        for group in cluster.api.list(GROUP):
            kubectl_carp(cluster, "handover", group["metadata"]["name"], "--timeout=60s")
        ended = time.monotonic()
        time.sleep(seconds)
        after = masters(cluster)
        stop.touch()
        for process in processes:
            process.wait(READY_S)
        calls = [
            (caller, *json.loads(line))
            for caller, log in zip(callers, logs, strict=True)
            for line in log.read_text().splitlines()
        ]

    rows = defaultdict(lambda: defaultdict(Counter))
    for caller, target, started, took_s, answered in calls:
        phase, holders = "handover", [before, after]
        if started < began:
            phase, holders = "before", [before]
        elif started > ended:
            phase, holders = "after", [after]
        row = caller.targets[target]
        if row == "node" and any(caller.namespace.name in nodes[target.rpartition(":")[0]] for nodes in holders):
            row = "master"
        rows[row][phase].update(tried=1, failed=int(not answered), slow=int(answered and took_s > SLOW_S))
    say(f"{sum(before[address] != after[address] for address in before)} of {len(before)} addresses moved")
    for row, phases in rows.items():
        counts = (
            f"{phase}: {count['failed']}/{count['tried']} failed, {count['slow']} slow"
            for phase, count in phases.items()
        )
        say(f"{row:22}{'   '.join(counts)}")
    doctor = kubectl_carp(cluster, "doctor", VIP, check=False)
    say(f"kubectl carp doctor {VIP}\n{doctor}")
    return {"rows": rows, "masters": [before, after], "doctor": doctor, "load": os.getloadavg()[1]}


def all_callers(cluster, addresses):
    """The client, every node and every pod call the Services. Each pod also calls the other pods."""
    services = [f"{address}:80" for address in addresses]
    groups = {f"{address}:{KUBELET_PORT}": f"client, group {name}" for name, address in groups_of(cluster).items()}
    callers = [Caller(cluster.client.namespace, dict.fromkeys(services, "client") | groups)]
    pods = cluster.api.list("v1/Pod", "default")
    for pod in pods:
        node = cluster[pod["spec"]["nodeName"]]
        process = node.process_of(pod["status"]["containerStatuses"][0]["containerID"])
        in_pod = (*cluster.network.launcher, "nsenter", f"--target={process}", "--net")
        others = {f"{other['status']['podIP']}:{PORT}": "between pods" for other in pods if other is not pod}
        callers.append(Caller(node.host.namespace, dict.fromkeys(services, "node"), cluster.network.launcher))
        callers.append(Caller(node.host.namespace, dict.fromkeys(services, "pod") | others, in_pod))
    return callers


def under_policy(cluster, objects, target, node_port):
    """The policy forbids the client ``node_port`` at the nodes' own addresses.

    Every connection to ``target`` should fail as well.
    """

    def is_open(node):
        with contextlib.suppress(OSError):
            connect(cluster, node.address, node_port).close()
            return True
        return False

    nodes = cluster.nodes.values()
    wait_until(lambda: all(map(is_open, nodes)), READY_S, "the port is open without the policy", 0.2)
    cluster.apply(*objects)
    wait_until(lambda: not any(map(is_open, nodes)), READY_S, "the policy closes the port", 0.2)
    targets = {target: "virtual address"} | {f"{node.address}:{node_port}": "node addresses" for node in nodes}
    found = around_a_handover(cluster, [Caller(cluster.client.namespace, targets)], POLICY_S)
    for body in reversed(objects):
        cluster.plane.kubectl("delete", "--filename=-", stdin=json.dumps(body))
    return found


def measure(cluster, addresses, seconds):
    """Yields the parts of the result by name, as they are measured."""
    nodes = list(cluster.nodes.values())
    yield "version", cluster.network.version(nodes[0])
    say(f"no policy: {seconds:g} s before and after a handover")
    yield "no policy", around_a_handover(cluster, all_callers(cluster, addresses), seconds)
    yield "annotations of the Nodes", [node["metadata"]["annotations"] for node in cluster.api.list("v1/Node")]
    yield "groups", [group["status"] for group in cluster.api.list(GROUP)]
    say("NetworkPolicy: every connection should fail")
    node_port = cluster.api.get(SERVICE, "local", "default")["spec"]["ports"][0]["nodePort"]
    yield (
        "NetworkPolicy",
        under_policy(cluster, [ingress_policy("web", allowed="10.77.0.222")], f"{addresses[1]}:80", node_port),
    )
    for name, objects in cluster.network.host_policies(nodes, cluster.client.address(), KUBELET_PORT).items():
        say(f"{name}: every connection should fail")
        yield name, under_policy(cluster, objects, f"{VIP}:{KUBELET_PORT}", KUBELET_PORT)


def main():
    parser = argparse.ArgumentParser(prog="make bench-cni", description=__doc__)
    parser.add_argument("--cni", default="")
    parser.add_argument("--cni-folder", default="")
    parser.add_argument("--seconds", type=float, default=180, help="before and after the handover (default: 180)")
    parser.add_argument(
        "--mac", choices=["Virtual", "Interface"], help="macAddress of groups and pool (default: not set)"
    )
    arguments = parser.parse_args()
    spec = {"macAddress": arguments.mac} if arguments.mac else {}
    found = {}
    try:
        network = choose_network(arguments.cni, arguments.cni_folder, WithPolicies)
        with contextlib.closing(RealCluster(packages=False, say=say, network=network)) as cluster:
            for name, part in measure(cluster, set_up(cluster, **spec), arguments.seconds):
                found[name] = part
                results.save(f"cni-{arguments.cni or 'bridge'}-{arguments.mac or 'default'}", found)
    except LabError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
