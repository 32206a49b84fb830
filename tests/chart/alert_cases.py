"""The series of a healthy cluster, and those that make each alert of the chart fire."""

import subprocess
from dataclasses import dataclass, field

from chart.helm import NAMESPACE

NODES = ("a", "b", "c")
PROMTOOL_S = 60


@dataclass
class Case:
    """Series that differ from those of a healthy cluster, and what fires after some minutes."""

    name: str
    alert: str
    series: dict[str, str]
    labels: dict[str, str] = field(default_factory=dict)
    minutes: int = 12


def matchers(labels: dict[str, str]) -> str:
    """Labels as PromQL writes them."""
    return ", ".join(f'{name}="{text}"' for name, text in labels.items())


def sidecar(metric: str, node: str, **labels: str) -> str:
    """The name of a series as a scrape of a sidecar stores it."""
    target = {
        "namespace": NAMESPACE,
        "pod": f"node-{node}",
        "container": "sidecar",
        "node": node,
        "instance": f"{node}:10112",
    } | labels
    return f"{metric}{{{matchers(target)}}}"


def agent(metric, **labels):
    """The same for the agent of node b."""
    return sidecar(metric, "b", container="agent", instance="b:10113", **labels)


def requests(verb, code):
    return agent("carp_agent_api_requests_total", verb=verb, code=str(code))


PROBES = {requests("get", 200): "0+12x60"}
AGENT_FAILURES = {
    "the API server does not answer": {requests("get", 200): "12x60", requests("get", 0): "0+12x60"},
    "reports fail while probes pass": PROBES | {requests("patch", 500): "0+2x60"},
    "a list is refused while probes pass": PROBES | {requests("get", 403): "0 1x4 2x4 3x4 4x4 5x4"},
    "an agent is silent": {agent("up"): "0x60"},
    "an agent does not reach its sidecar": {agent("carp_agent_sidecar_up"): "0x60"},
    "a kube-proxy is old": {agent("carp_agent_proxy_outdated"): "1x60"},
    "a view is old": {agent("carp_agent_view_outdated"): "1x60"},
    "reports are refused": {agent("carp_agent_api_requests_total", verb="patch", code="403"): "0+2x60"},
    "a configuration is refused": {agent("carp_agent_configurations_total", result="refused"): "0 1x4 2x4 3x4 4x4 5x4"},
}
OPERATOR = f'carp_operator_leader{{namespace="{NAMESPACE}", pod="operator-1", container="operator"}}'
EGRESS_PORTS = agent("carp_agent_egress_port_usage_ratio", address="192.0.2.10")
EGRESS = {
    reason: f'carp_operator_egress{{namespace="{NAMESPACE}", pod="operator-1", name="default/web", reason="{reason}"}}'
    for reason in ("Translated", "NoPods", "NoReplies")
}
GROUP = {"group": "intranet"}
POOL = {
    state: f'carp_operator_pool_addresses{{namespace="{NAMESPACE}", pod="operator-1", pool="office", state="{state}"}}'
    for state in ("assigned", "total")
}
MEMBERS = (
    f'carp_operator_group_members{{namespace="{NAMESPACE}", pod="operator-1", container="operator", group="intranet"}}'
)
UNSERVED = (
    f'carp_operator_unserved{{namespace="{NAMESPACE}", pod="operator-1", '
    f'group="lan-1", name="default/web", reason="NoLocalPod"}}'
)
REFUSED = f'carp_operator_refused_writes{{namespace="{NAMESPACE}", pod="operator-1", kind="CarpGroup"}}'
WAITING = f'carp_operator_services_waiting{{namespace="{NAMESPACE}", pod="operator-1", reason="PoolExhausted"}}'


def check(node, name="web"):
    return sidecar("carp_health_check_passing", node, **GROUP, check=name)


def standby(node):
    """The series of a check of a role on a server in another role."""
    return {check(node, "role"): "0x60", sidecar("carp_health_check_standby", node, **GROUP, check="role"): "1x60"}


def lacks_list(*nodes):
    return {sidecar("carp_client_list_failing", node, **GROUP): "1x60" for node in nodes}


DEAD_PROXY = {check("c", "kube-proxy").replace("intranet", f"lan-{number}"): "0x60" for number in range(20)}
UNSHARED = {
    sidecar("carp_client_list_state", "a", **GROUP, state="Shared"): "_x60",
    sidecar("carp_client_list_state", "a", **GROUP, state="Unshared"): "1x60",
}


def healthy() -> dict[str, str]:
    """Node a is master of one group."""
    found = {OPERATOR: "1x60", MEMBERS: "3x60", POOL["total"]: "20x60", POOL["assigned"]: "10x60"}
    found |= {series.replace("office", "of one address"): "1x60" for series in POOL.values()}
    for node in NODES:
        master = node == "a"
        found |= {
            sidecar("up", node): "1x60",
            sidecar("carp_masters_seen", node, **GROUP): "1x60",
            sidecar("carp_interface_up", node, **GROUP, interface="eth0"): "1x60",
            sidecar("carp_address_held", node, **GROUP, address="192.0.2.10"): f"{int(master)}x60",
            sidecar("carp_transitions_total", node, **GROUP, reason="started"): "1x60",
            sidecar("carp_transitions_total", node, **GROUP, reason="stalled"): "0x60",
            sidecar("carp_packets_rejected_total", node, **GROUP, reason="bad-digest"): "0x60",
            sidecar("carp_address_conflicts_total", node, **GROUP): "0x60",
            sidecar("carp_client_list_state", node, **GROUP, state="Shared" if master else "Copied"): "1x60",
            sidecar("carp_client_list_failing", node, **GROUP): "0x60",
            check(node): "1x60",
        }
        for state in ("INIT", "BACKUP", "MASTER", "HANDOVER"):
            is_in = state == ("MASTER" if master else "BACKUP")
            found[sidecar("carp_state", node, **GROUP, state=state)] = f"{int(is_in)}x60"
        for bound, step in (("0.05", 10), ("0.25", 10), ("0.5", 10), ("+Inf", 10)):
            found[sidecar("carp_loop_lateness_seconds_bucket", node, le=bound)] = f"0+{step}x60"
    return found


def gone(node: str) -> dict[str, str]:
    """The sidecar of a node was there for a minute. After that Prometheus has no series of it."""
    return {name: "1 1 stale" for name in healthy() if f'pod="node-{node}"' in name}


CASES = [
    *(Case(name, "AgentFailing", series, {"node": "b"}, minutes=20) for name, series in AGENT_FAILURES.items()),
    Case("a node is dead", "MemberDown", {sidecar("up", "b"): "0x60", agent("up"): "0x60"}, {"node": "b"}, minutes=20),
    Case("a Service has no pod on a member", "Unserved", {UNSERVED: "1x60"}, {"group": "lan-1", "name": "default/web"}),
    Case("a check fails on a backup", "HealthCheckFailing", {check("b"): "1 0x60"}, {"node": "b", "check": "web"}),
    Case("kube-proxy is down", "HealthCheckFailing", DEAD_PROXY, {"node": "c", "check": "kube-proxy"}),
    Case(
        "the server does not listen at the address",
        "NoAnswerAtVirtualIp",
        {sidecar("carp_virtual_ip_check_passing", "b", group="web", check="dns", address="192.0.2.10"): "1 0x60"},
        {"group": "web", "address": "192.0.2.10"},
    ),
    Case("no backup has the list", "ClientListMissing", UNSHARED | lacks_list("b", "c"), GROUP),
    Case("a Service is pending", "ServiceWaiting", {WAITING: "_ 1x60"}, {"reason": "PoolExhausted"}),
    Case("a policy refuses a group", "WriteRefused", {REFUSED: "_ 1x60"}, {"kind": "CarpGroup"}),
    Case("every sidecar is gone", "NoMaster", gone("a") | gone("b") | gone("c"), GROUP),
    Case("the pod of a sidecar is gone", "MemberDown", gone("c"), GROUP),
    Case(
        "nobody is master",
        "NoMaster",
        {sidecar("carp_masters_seen", node, **GROUP): "1 1 0x60" for node in NODES},
        GROUP,
    ),
    Case(
        "two masters that do not hear each other",
        "MultipleMasters",
        {
            sidecar("carp_state", "b", **GROUP, state="MASTER"): "0 0 1x60",
            sidecar("carp_address_held", "b", **GROUP, address="192.0.2.10"): "0 0 1x60",
        },
        GROUP,
    ),
    Case(
        "two masters on the wire, one of them a foreign router",
        "MultipleMasters",
        {sidecar("carp_masters_seen", "c", **GROUP): "2x60"},
        GROUP,
    ),
    Case(
        "the master's address is gone",
        "AddressConflict",
        {sidecar("carp_address_held", "a", **GROUP, address="192.0.2.10"): "1 0x60"},
        {"node": "a", **GROUP, "address": "192.0.2.10"},
    ),
    Case(
        "a host without adverts has the address",
        "AddressConflict",
        {sidecar("carp_address_conflicts_total", "b", **GROUP): "0x9 1x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "the address was taken before the first scrape",
        "AddressConflict",
        {sidecar("carp_address_conflicts_total", "b", **GROUP): "_x9 1x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "to and fro", "Flapping", {sidecar("carp_transitions_total", "b", **GROUP, reason="requested"): "0+2x60"}, GROUP
    ),
    Case("a sidecar is silent", "MemberDown", {sidecar("up", "c"): "1 0x60"}, {"node": "c"}),
    Case(
        "an interface is gone",
        "MemberDown",
        {sidecar("carp_interface_up", "c", **GROUP, interface="eth0"): "1 0x60"},
        {"node": "c", **GROUP},
    ),
    Case(
        "a wrong key",
        "AuthenticationFailed",
        {sidecar("carp_packets_rejected_total", "b", **GROUP, reason="bad-digest"): "0+60x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "a master stalled",
        "LoopLag",
        {sidecar("carp_transitions_total", "a", **GROUP, reason="stalled"): "0x8 1x60"},
        {"node": "a"},
    ),
    Case(
        "a slow node",
        "LoopLag",
        {sidecar("carp_loop_lateness_seconds_bucket", "b", le=bound): "0x60" for bound in ("0.05", "0.25")},
        {"node": "b"},
    ),
    Case("a pool is nearly full", "PoolNearlyFull", {POOL["assigned"]: "19x60"}, {"pool": "office"}, minutes=20),
    Case("connections are refused", "EgressFailing", {EGRESS["NoReplies"]: "1x60"}, {"name": "default/web"}),
    Case(
        "few egress ports are free",
        "EgressPortsNearlyFull",
        {EGRESS_PORTS: "0.7x60"},
        {"node": "b", "address": "192.0.2.10"},
    ),
    Case("the operator waits for a lease that nobody holds", "OperatorDown", {OPERATOR: "1 0x60"}),
    Case("the operator is not there", "OperatorDown", {OPERATOR: "_x60"}),
]


def promtool(*words: str) -> str:
    done = subprocess.run(["promtool", *words], capture_output=True, text=True, timeout=PROMTOOL_S, check=False)
    return "" if done.returncode == 0 else done.stdout + done.stderr
