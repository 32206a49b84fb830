"""Measures how long clients wait when a node dies, and how many connections a planned move loses.

Each row starts from a healthy cluster with a web server on each node, behind one Service.
"""

import contextlib
import time
from functools import partial

from bench.cluster_contenders import CONTENDERS, WITHOUT_DETOUR, KubeVip
from bench.cluster_deaths import CALM_S, death
from bench.cluster_table import Row, Shape, Table, another, failures, find_master
from lab.clusters import spread, survival
from lab.clusters.image import PAUSE
from lab.clusters.pod_network import ingress_policy
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP
from lab.hosts.namespace import wait_until
from lab.kube.services import POOL, SERVICE, assigned, carp_pool
from lab.traffic.connections import NewConnections, NewFlows, OpenConnections, OpenFlows
from lab.traffic.keep_alive import CLIENTS, PAUSE_S, TIMEOUT_S, keep_alive_server
from lab.traffic.web_server import PORT, group_of, wait_served, web_service

DEATH_S = 70.0
"""Kubernetes drops dead pods after about a minute. The long rows include that moment."""
SHORT_S = 15.0
"""Long enough for a failover, and for the resets that kubecarp sends after 3 s."""
REST_S = 3.0
OPEN = 60
SECOND_VIP, VIP6 = "10.77.0.101", "fd77::100"
STRANGER, OUTSIDER = "10.77.0.222", "10.77.0.223"
"""A NetworkPolicy forbids the first, and only the source ranges forbid the second."""
POLICY = "networking.k8s.io/v1/NetworkPolicy"
_SPREAD_KEY = "kubecarp.io/spread"


def _planned(move, cluster, contender, master, address=VIP):
    with OpenConnections(cluster.client.namespace) as connections:
        connections.open(address, OPEN)
        move(cluster, contender, master)
        time.sleep(REST_S)
        return {
            "lost": len(connections.lost()),
            "of": OPEN,
            "ends on another node": find_master(cluster, contender, address) != master,
        }


def _two_handovers(cluster, _contender, _master, address=VIP):
    survival.hand_over(cluster, address)
    survival.hand_over(cluster, address)


@contextlib.contextmanager
def _further_service(cluster, address, **spec):
    """Yields its master."""
    cluster.apply(web_service("further", loadBalancerIP=address, **spec))
    try:
        wait_served(cluster, *assigned(cluster.api, "further"))
        survival.wait_detours(cluster, address)
        yield wait_served(cluster, address)
    finally:
        cluster.api.delete(SERVICE, "further", "default")
        wait_until(lambda: not cluster.holders(address), READY_S, f"no node has {address}", 0.2)


def _balance(cluster, _contender, master):
    """One node is master of two groups, and the others of none."""
    addresses = (VIP, SECOND_VIP)
    with _further_service(cluster, SECOND_VIP), OpenConnections(cluster.client.namespace) as connections:
        while cluster.holders(SECOND_VIP) != [master]:
            survival.hand_over(cluster, SECOND_VIP)
        for address in addresses:
            connections.open(address, OPEN)
        survival.kubectl_carp(cluster, "balance", "--timeout=60s")
        time.sleep(REST_S)
        moved = sum(cluster.holders(address) != [master] for address in addresses)
        return {"lost": len(connections.lost()), "of": connections.count, "addresses moved": moved}


def _preemption(cluster, contender, _master):
    """The best node loses the address by a cordon, because it would not preempt after a handover."""
    best = max(group_of(cluster, VIP)["status"]["members"], key=lambda member: member["priority"])["node"]

    def preempt(*_):
        cluster.api.patch(POOL, "web", {"spec": {"group": {"preemption": {"enabled": True}}}})
        wait_until(lambda: cluster.holders(VIP) == [best], READY_S, f"{best} takes the address", 0.2)

    while cluster.holders(VIP) != [best]:
        survival.hand_over(cluster, VIP)
    cluster.plane.kubectl("cordon", best)
    wait_until(lambda: best not in cluster.holders(VIP), READY_S, f"the address leaves {best}", 0.2)
    cluster.plane.kubectl("uncordon", best)
    try:
        return _planned(preempt, cluster, contender, find_master(cluster, contender))
    finally:
        cluster.api.patch(POOL, "web", {"spec": {"group": None}})


def _death_with_udp(cluster, _contender, _master, *, of_master):
    ports = [{"name": name, "protocol": name.upper(), "port": 80, "targetPort": PORT} for name in ("tcp", "udp")]
    client = cluster.client.namespace
    with _further_service(cluster, SECOND_VIP, ports=ports) as master:
        with OpenFlows(client, SECOND_VIP, OPEN) as flows, NewFlows(client, SECOND_VIP) as new:
            time.sleep(0.5)
            died = survival.power_off(cluster, master if of_master else another(cluster, master))
            time.sleep(SHORT_S)
            silent = flows.silent()
        pauses_s = flows.pauses_s.values()
        paused = {
            f"of {OPEN} open flows paused over 1 s": sum(pause_s > 1 for pause_s in pauses_s),
            "still silent": silent,
        }
        return failures(new.calls, died) | paused | {"longest pause s": round(max(pauses_s), 1)}


def _over_ipv6(row, cluster, contender, _master, **spec):
    cluster.apply(carp_pool("ipv6", f"{VIP6}-fd77::130"))
    with _further_service(cluster, VIP6, ipFamilies=["IPv6"], **spec) as master:
        return row(cluster, contender, master, address=VIP6)


def _spread_and_handovers(cluster, contender, master, address):
    spread.switch(cluster, "further", "Nodes")
    spread.wait_spread(cluster, "further")
    counts = _planned(partial(_two_handovers, address=address), cluster, contender, master, address)
    return (
        counts | {"nodes that serve": len(spread.serving(cluster, address))} | spread.narrow_downloads(cluster, address)
    )


def drain(cluster, _contender, master):
    """The web servers belong to a DaemonSet, so they stay."""
    cluster.plane.run("kubectl", "drain", master, "--ignore-daemonsets", "--delete-emptydir-data", timeout_s=READY_S)


def upgrade(cluster, contender, _master):
    """Replaces the pod of each node, as a new image does."""
    (daemon_set,) = cluster.api.list("apps/v1/DaemonSet", contender.namespace)
    where = ["--namespace", contender.namespace, f"daemonset/{daemon_set['metadata']['name']}"]
    cluster.plane.kubectl("rollout", "restart", *where)
    cluster.plane.run("kubectl", "rollout", "status", *where, "--timeout=240s", timeout_s=250)


def _false_alarm(cluster, _contender, master):
    """Half of the open connections begin during the alarm, so they also have to survive the removal of the rules."""
    began = time.monotonic()
    with OpenConnections(cluster.client.namespace) as connections, NewConnections(cluster.client.namespace, VIP) as new:
        connections.open(VIP, OPEN // 2)
        with survival.seeming_dead(cluster, another(cluster, master), master):
            connections.open(VIP, OPEN // 2)
            time.sleep(SHORT_S)
        survival.wait_detours(cluster, VIP)
        lost = len(connections.lost())
    return failures(new.calls, began) | {f"lost of {OPEN} open": lost}


def _start_pod(cluster, name, node):
    """Returns the pod's network namespace. It is no web server, because no policy keeps a pod from itself."""
    spec = {"nodeName": node.name, "containers": [{"name": name, "image": PAUSE}]}
    cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "default", "labels": {"app": name}},
            "spec": spec,
        }
    )
    pod = cluster.api.wait(
        "v1/Pod", name, lambda pod: pod["status"]["phase"] == "Running", "runs", namespace="default", timeout_s=READY_S
    )
    return cluster.network_of(pod)


@contextlib.contextmanager
def under_policies(cluster, node):
    """Yield allowed and forbidden callers, under an egress policy, an ingress policy or source ranges."""
    free_pod, locked_pod = (_start_pod(cluster, name, cluster[node]) for name in ("free", "locked"))
    ingress, egress = ingress_policy("web", STRANGER), ingress_policy("locked", STRANGER)
    ingress["spec"]["ingress"] = [{"from": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": [f"{STRANGER}/32"]}}]}]
    egress["spec"] = {"podSelector": {"matchLabels": {"app": "locked"}}, "policyTypes": ["Egress"]}
    client = cluster.client.namespace

    def restrict(ranges):
        cluster.api.patch(SERVICE, "web", {"spec": {"loadBalancerSourceRanges": ranges}}, "default")

    allowed = [(client, VIP), (client, SECOND_VIP), (free_pod, VIP)]
    forbidden = [(client, VIP, OUTSIDER), (client, SECOND_VIP, STRANGER), (locked_pod, VIP)]
    client.ip(*(f"addr replace {address}/24 dev eth0" for address in (STRANGER, OUTSIDER)))
    cluster.apply(web_service("local", loadBalancerIP=SECOND_VIP, externalTrafficPolicy="Local"))
    wait_served(cluster, *assigned(cluster.api, "local"))
    wait_until(lambda: _outcomes(allowed + forbidden) == {True}, READY_S, "all callers are served without policies")
    cluster.apply(ingress, egress)
    try:
        restrict([f"{cluster.client.address()}/32", "10.244.0.0/16"])
        wait_until(
            lambda: (_outcomes(allowed), _outcomes(forbidden)) == ({True}, {False}),
            READY_S,
            "the policies are in force",
        )
        yield allowed, forbidden
    finally:
        restrict(None)
        for kind, name in (
            (POLICY, "web"),
            (POLICY, "locked"),
            (SERVICE, "local"),
            ("v1/Pod", "free"),
            ("v1/Pod", "locked"),
        ):
            cluster.api.delete(kind, name, "default")


@contextlib.contextmanager
def calling(callers):
    """The list has the calls of all callers after the block."""
    calls = []
    with contextlib.ExitStack() as stack:
        running = [stack.enter_context(NewConnections(*caller)) for caller in callers]
        yield calls
    calls += [call for caller in running for call in caller.calls]


def _outcomes(callers):
    with calling(callers) as calls:
        time.sleep(0.5)
    return {call.answered for call in calls}


def _policies(cluster, _contender, master, *, dies):
    with (
        under_policies(cluster, another(cluster, master)) as (allowed, forbidden),
        OpenConnections(cluster.client.namespace) as connections,
    ):
        with calling(allowed) as good, calling(forbidden) as bad:
            began = time.monotonic()
            if dies:
                began = survival.power_off(cluster, master)
            else:
                for address in (VIP, SECOND_VIP):
                    connections.open(address, OPEN // 2)
                    survival.hand_over(cluster, address)
            time.sleep(SHORT_S if dies else REST_S)
        found = failures(good, began) | {"forbidden": len(bad), "of them passed": sum(call.answered for call in bad)}
        return found if dies else found | {f"lost of {OPEN} open": len(connections.lost())}


def _uninstall(cluster, _contender, master):
    """While a node is avoided, so that there are rules of every kind."""

    def tables():
        return sum(node.run("nft", "list", "tables").count("kubecarp") for node in cluster.nodes.values())

    with survival.seeming_dead(cluster, another(cluster, master), master):
        before = tables()
        cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--wait")
        wait_until(lambda: not cluster.api.list("v1/Pod", NAMESPACE), READY_S, "the pods of kubecarp are gone", 0.5)
    return {"tables left": tables(), "of": before}


_SERVICES = {
    "": {},
    ", Local": {"policy": "Local"},
    ", spread": {"spread": True},
    ", spread, Local": {"spread": True, "policy": "Local"},
}
"""The endings of the names of rows, and their Services."""
_master_dies, _another_dies = partial(death, of_master=True), partial(death, of_master=False)


def _deaths(ending, service):
    return {
        f"master dies{ending}": Row(_master_dies, **service),
        f"another node dies{ending}": Row(_another_dies, **service),
        f"master dies, API down{ending}": Row(partial(_master_dies, with_api=False), **service),
        f"master dies, two nodes{ending}": Row(_master_dies, shape=Shape(nodes=2), **service),
    }


def _ipv6_row(count, **spec):
    return Row(partial(_over_ipv6, count, **spec), shape=Shape(dual_stack=True))


DEATHS = {name: row for ending, service in _SERVICES.items() for name, row in _deaths(ending, service).items()}
ROWS = DEATHS | {
    "handover": Row(partial(_planned, _two_handovers)),
    "drain": Row(partial(_planned, drain)),
    "upgrade": Row(partial(_planned, upgrade)),
    "balance": Row(_balance),
    "preemption": Row(_preemption),
    "false alarm": Row(_false_alarm),
    "policies, handover": Row(partial(_policies, dies=False)),
    "master dies, long": Row(partial(_master_dies, least_s=DEATH_S)),
    "another node dies, API down": Row(partial(_another_dies, with_api=False)),
    "policies, master dies": Row(partial(_policies, dies=True)),
    "UDP, master dies": Row(partial(_death_with_udp, of_master=True)),
    "UDP, another node dies": Row(partial(_death_with_udp, of_master=False)),
    "uninstall": Row(_uninstall, can_repeat=False),
    "IPv6, handover": _ipv6_row(partial(_planned, partial(_two_handovers, address=VIP6))),
    "IPv6, spread": _ipv6_row(_spread_and_handovers, externalTrafficPolicy="Local"),
    "IPv6, master dies": _ipv6_row(partial(_master_dies, least_s=DEATH_S)),
}
_OF_ALL = (*(name for name, row in DEATHS.items() if not row.spread), "drain", "upgrade", "another node dies, API down")
_OF_KUBE_VIP = tuple(name for name in _OF_ALL if ROWS[name].policy != "Local")
"""The policy Local would need its option --servicesElection."""
_OF_OTHERS = {name: _OF_KUBE_VIP if isinstance(one, KubeVip) else _OF_ALL for name, one in CONTENDERS.items()}
_OF_OTHERS[WITHOUT_DETOUR] = (*_OF_ALL, "handover")
_LEGEND = f"""\
The Service has the traffic policy Cluster, unless a row says Local. When a node dies, {CLIENTS} clients of urllib3 ask
it with keep-alive, the library's retries, a timeout of {TIMEOUT_S} s and a pause of {PAUSE_S} s. *Slowest client* is
the longest time between two answers of one of them, and only a lower bound if some are *still waiting*. *Failed* counts
new connections without retries. A run ends {CALM_S:.0f} s after the last wait or failure. *Lost* counts open
connections.
"""


def _prepare(cluster, contender):
    contender.prepare(cluster, keep_alive_server())


def _kind_of(service):
    return service["spec"]["externalTrafficPolicy"], service["metadata"].get("annotations", {}).get(_SPREAD_KEY)


def _provide_service(cluster, contender, row):
    """A Service of another kind is deleted first, so that no row measures the end of a change."""
    wanted = contender.service(externalTrafficPolicy=row.policy)
    if row.spread:
        wanted["metadata"]["annotations"][_SPREAD_KEY] = "Nodes"
    present = cluster.api.find(SERVICE, "web", "default")
    if present and _kind_of(present) != _kind_of(wanted):
        cluster.api.delete(SERVICE, "web", "default")
        cluster.api.wait_gone(SERVICE, "web", "default")
        wait_until(lambda: not cluster.holders(VIP), READY_S, f"no node has {VIP}", 0.2)
    cluster.apply(wanted)
    assigned(cluster.api)


def _settle(cluster, contender, row):
    contender.wait_pods(cluster)
    _provide_service(cluster, contender, row)
    survival.wait_node_ports(cluster, "web")
    contender.settle(cluster)
    if contender.name == "kubecarp":
        survival.wait_detours(cluster, VIP)
    if row.spread:
        spread.wait_spread(cluster, "web")
        survival.wait_shares(cluster, "web")
    if row.policy == "Cluster" or row.spread:
        survival.wait_all_pods(cluster, VIP)
    else:
        spread.wait_serving(cluster, VIP, 1)


SURVIVAL = Table("survival", "Connections of a Service", _LEGEND, ROWS, _OF_OTHERS, _prepare, _settle)
