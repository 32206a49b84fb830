"""``kubectl carp doctor``: looks for anything in the cluster that would break virtual IPs.

It begins with the findings of ``kubectl carp status``, and checks that the settings of kube-proxy
and the CNI plugin are compatible with virtual IPs (see ``cni_checks.py``). It names what the
platform needs (``platform_checks.py``), and connects to each Service (``client_checks.py``). With
an address, it also runs ``carp-sidecar doctor`` on all nodes at the same time, which tests the
network between them.
"""

import contextlib
import functools
import json
import math
import subprocess
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import AddressValueError, IPv4Address
from typing import Any

import click

from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_common.status.severity import Severity
from carp_operator.api.errors import BadObject, OperatorError
from carp_operator.api.group import CarpGroup, read_group
from carp_operator.api.reasons import Note
from carp_operator.cli.access.cluster import Cluster, NotInstalled
from carp_operator.cli.access.pod_exec import error_output, run_sidecar
from carp_operator.cli.access.session import DONE, FAILED, Session, cluster_options
from carp_operator.cli.access.static_pods import StaticPods
from carp_operator.cli.checks import client_checks, cni_checks
from carp_operator.cli.checks.platform_checks import check_platform
from carp_operator.cli.checks.proxy_checks import check_service_proxy
from carp_operator.cli.checks.results import CheckResult
from carp_operator.cli.health.evaluation import evaluate, evaluate_pods
from carp_operator.cli.health.service_findings import egress_findings
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.show.protections import ingress_remedy
from carp_operator.cli.terminal import Screen, message_table
from carp_operator.cli.text import count, listed
from carp_operator.groups.plan.spec_warnings import spec_warnings
from carp_operator.kube import paths

_HELP = """Begins with all that `kubectl carp status` finds, and then checks whether settings of
kube-proxy, Calico, Flannel or Cilium do harm together with your groups. It names the settings that
Talos, k3s, MicroK8s and Proxmox need.

It also connects from this computer to one TCP port of each Service, and notes those that do not
answer. That does not change the exit code, because this computer may not be meant to reach them.

With an ADDRESS, it also tests the network between your nodes, before you create a group with it:
multicast, IP protocol 112, the virtual MAC, ARP and the MTU. Choose a free address in the network
of your nodes, or that of a group, which is not disturbed. Each problem comes with what to change.

The test runs in the kubecarp pods, so you need the right to run commands there.

\b
examples:
  kubectl carp doctor
  kubectl carp doctor 192.0.2.10
  kubectl carp doctor 192.0.2.10 node-a node-b
"""
_START_TIMEOUT_S = 20
"""How long each node waits for the others to start the test."""
_TEST_TIMEOUT_S = 60
_INGRESS_GUIDE = "docs/how-to/ingress.md"


def _parse_ipv4(
    _context: click.Context, _parameter: click.Parameter, value: str | None
) -> str | None:
    if value is None:
        return None
    try:
        return str(IPv4Address(value))
    except AddressValueError:
        raise click.BadParameter(f"{value!r} is not an IPv4 address") from None


@click.command("doctor", help=_HELP, short_help="check Services, platform, CNI plugin and network")
@click.argument("address", metavar="[ADDRESS]", required=False, callback=_parse_ipv4)
@click.argument("nodes", nargs=-1, metavar="[NODE...]")
@click.option("--no-connect", is_flag=True, help="do not connect to the Services")
@cluster_options()
@click.pass_obj
def command(
    session: Session, address: str | None, nodes: tuple[str, ...], no_connect: bool = False
) -> int:
    """Run ``kubectl carp doctor``, and return the exit code."""
    cluster = session.cluster
    try:
        groups = cluster.groups()
    except NotInstalled:
        if address:
            raise
        return _check_static_pods(session)
    # The checks of settings get a partial snapshot, so that they also run for a user who lacks a
    # right that the status needs.
    snapshot = Snapshot(
        groups=tuple(groups.values()),
        nodes=cluster.nodes(),
        carp_nodes=cluster.visible_carp_nodes(),
        services=tuple(cluster.services()),
    )
    of_status = _findings_of_status(session)
    # These are the groups whose outage is printed.
    explained = {finding.subject for finding in of_status if finding.severity is Severity.ERROR}
    answered, unanswered = (0, []) if no_connect else _check_services(cluster, snapshot, explained)
    # The status and the checks can find the same fault, such as that of a Service's egress.
    findings = dict.fromkeys(
        [
            *of_status,
            *_check_settings(cluster, snapshot, address),
            *unanswered,
        ]
    )
    if findings:
        _show(findings)
    elif address is None:
        Screen().say(
            "no harmful setting of kube-proxy or a CNI plugin was found; "
            "name an address to test the network too"
        )
    if answered:
        addresses = count(answered, "address of a Service answers", "addresses of Services answer")
        Screen().say(f"{addresses} from this computer{_skipped(snapshot)}")
    result = _test_network(session, address, nodes) if address else DONE
    return FAILED if _needs_attention(findings) else result


def _check_static_pods(session: Session) -> int:
    """Check a cluster without the chart. Raises OperatorError if it has no static pods either."""
    findings = _evaluate(session, session.cluster.snapshot())
    note = CheckResult(
        Severity.INFO, "chart", "it is not installed, so only the static pods were checked"
    )
    _show([*findings, note])
    return FAILED if _needs_attention(findings) else DONE


def _needs_attention(results: Iterable[CheckResult]) -> bool:
    return any(result.severity > Severity.INFO for result in results)


def _show(findings: Iterable[CheckResult]) -> None:
    Screen().show(message_table((_label(finding), finding.message, "") for finding in findings))


def _skipped(snapshot: Snapshot) -> str:
    """Return a message suffix that lists the Services to which no connection was tried."""
    untested = client_checks.untested_services(snapshot)
    return f"; not tried, for lack of a TCP port: {listed(untested)}" if untested else ""


def _label(finding: CheckResult) -> str:
    return (
        f"{finding.subject} (note):" if finding.severity is Severity.INFO else f"{finding.subject}:"
    )


def _findings_of_status(session: Session) -> list[CheckResult]:
    """Return what ``kubectl carp status`` finds, with the warnings of any age."""
    cluster = session.cluster
    try:
        snapshot = session.snapshot()
    except OperatorError as error:  # The other checks need fewer rights.
        by_workload = evaluate_pods(cluster.pod_problems())
        of_pods = [
            CheckResult.from_finding(name, one)
            for name, found in by_workload.items()
            for one in found
        ]
        return [*of_pods, CheckResult(Severity.INFO, "status", f"not checked, because {error}")]
    return _evaluate(session, snapshot)


def _evaluate(session: Session, snapshot: Snapshot) -> list[CheckResult]:
    now = session.cluster_time()
    snapshot = StaticPods(session).add_answers(snapshot)
    status = evaluate(snapshot, now, recent_s=math.inf).without_repeats()
    return [
        CheckResult.from_finding(subject, finding)
        for subject, finding in status.by_urgency()
        if finding.code not in (Note.MAINTENANCE, Note.CORDONED, Note.DRAINING)
    ]


def _check_services(
    cluster: Cluster, snapshot: Snapshot, explained: set[str]
) -> tuple[int, list[CheckResult]]:
    @functools.cache
    def policies_of(namespace: str) -> list[dict[str, Any]]:
        with contextlib.suppress(OperatorError):  # A note must not change the exit code.
            return cluster.foreign_objects(paths.network_policies(namespace)) or []
        return []

    return client_checks.check_services(snapshot, policies_of, explained)


def _check_settings(
    cluster: Cluster, snapshot: Snapshot, address: str | None
) -> Iterator[CheckResult]:
    """Check the settings of other programs against the groups.

    If no group has ``address``, it is checked as if it were a group with the default settings.
    """
    groups = list(snapshot.groups)
    nodes = snapshot.nodes
    if address and not any(address in group.addresses for group in groups):
        groups.append(GroupSnapshot(name=address, addresses=(address,)))
    if nodes is None:
        yield CheckResult(
            Severity.INFO,
            "nodes",
            "their addresses were not checked, because you may not list nodes",
        )
    node_list = list((nodes or {}).values())
    yield from cni_checks.check_nodes(node_list, groups, snapshot.carp_nodes)
    yield from check_platform(
        k8s.read_all(k8s.Node, cluster.foreign_objects(paths.nodes()) or ()),
        has_pools=bool(cluster.pools(optional=True)),
    )
    yield from _check_node_ports(cluster, groups)
    yield from _check_specs(cluster, snapshot)
    yield from _check_dead_pods(cluster)
    for service in cluster.services(any_type=True):
        yield from (
            CheckResult.from_finding(service.key, finding) for finding in egress_findings(service)
        )
    checks: list[tuple[str, str, str, Callable[[dict[str, Any]], Iterable[CheckResult]]]] = [
        (
            "kube-proxy",
            paths.config_maps(),
            "kube-proxy",
            lambda body: cni_checks.check_kube_proxy(salvage(k8s.DataObject, body).data),
        ),
        (
            "Calico",
            paths.daemon_sets(),
            "calico-node",
            lambda body: cni_checks.check_calico(body, groups),
        ),
        (
            "Cilium",
            paths.config_maps(),
            "cilium-config",
            lambda body: cni_checks.check_cilium(
                salvage(k8s.DataObject, body).data, node_list, groups
            ),
        ),
    ]
    for program, path, name, check in checks:
        bodies = cluster.foreign_objects(path, name)
        if bodies is None:
            # Without a note, the user would take a forbidden check for one that has passed.
            yield CheckResult(
                Severity.INFO,
                program,
                f"not checked, because you may not list {path.rpartition('/')[2]} in all "
                "namespaces",
            )
        for body in bodies or ():
            yield from check(body)
    endpoints = cluster.foreign_objects(paths.host_endpoints())
    if endpoints is None:
        yield CheckResult(
            Severity.INFO,
            "Calico",
            "its host policies were not checked, because you may not list hostendpoints",
        )
    yield from cni_checks.check_host_endpoints(endpoints or (), groups)


def _check_specs(cluster: Cluster, snapshot: Snapshot) -> Iterator[CheckResult]:
    """Note probable mistakes in the groups, and settings that do not suit the Service proxy."""
    groups: list[CarpGroup] = []
    for body in cluster.foreign_objects(paths.carp_groups()) or ():
        with contextlib.suppress(BadObject):  # The group may be of a newer release.
            groups.append(read_group(body))
    for group in groups:
        for warning in spec_warnings(group, snapshot.nodes):
            yield CheckResult(Severity.INFO, group.name, warning)
    config_maps = cluster.foreign_objects(paths.config_maps(), "cilium-config") or [{}]
    yield from check_service_proxy(snapshot, groups, salvage(k8s.DataObject, config_maps[0]).data)


def _check_node_ports(cluster: Cluster, groups: Iterable[GroupSnapshot]) -> Iterator[CheckResult]:
    """Warn if a static pod lets clients bypass source ranges. It cannot know the Services."""
    static = [group.addresses[0] for group in groups if group.is_static and group.addresses]
    for service in cluster.services() if static else ():
        if service.has_source_ranges and service.node_ports:
            message = (
                f"its NodePort {min(service.node_ports)} can answer at {static[0]}, the address of "
                "a static pod, also outside its loadBalancerSourceRanges; see "
                "docs/how-to/firewalls.md#close-the-nodeports"
            )
            yield CheckResult(Severity.INFO, service.key, message)


def _check_dead_pods(cluster: Cluster) -> Iterator[CheckResult]:
    """Point to the guide if requests would keep going to the pods of a dead node.

    These are only notes, because Kubernetes behaves like that without kubecarp too.
    """
    operator = cluster.operator()
    is_leading = bool(operator and operator.holder)
    if operator and is_leading and operator.marks_pods:
        return
    detours = cluster.detours().values()
    # Both remedies need another node that notices the death.
    if len(detours) == 1:
        return
    # The leading replica of the operator records on its Lease whether it marks pods. Without a
    # leader, or without the reports of the nodes, we cannot know whether a remedy is on.
    is_known = is_leading and bool(detours)
    # ``reason`` says why a detour is off, as with IPVS or without kube-proxy. If it is still
    # ``probing``, it finds dead hosts, so marking pods would work where its own firewall rules do
    # not. Marks protect the clients of an ingress controller too.
    has_cilium = any(detour.cilium for detour in detours) or cluster.foreign_objects(
        paths.config_maps(), "cilium-config"
    )
    if is_known and has_cilium:
        yield _dead_pods_note("Cilium", "Cilium", "set detour.markPods=true")
    elif is_known and ingress_remedy(detours) == "detour.markPods":
        yield _dead_pods_note("markPods", "the proxy of your Services", "set detour.markPods=true")
    elif not any(detour.cluster_ips for detour in detours):
        has_detour = any(detour.reported for detour in detours)
        yield from _check_ingress(cluster, has_detour=has_detour, is_known=is_known)


def _check_ingress(cluster: Cluster, *, has_detour: bool, is_known: bool) -> Iterator[CheckResult]:
    """Look for an ingress controller or a Gateway. With ``is_known``, both remedies are off."""
    kinds = {"ingressclasses": paths.ingress_classes(), "gatewayclasses": paths.gateway_classes()}
    classes = {}
    reason = ""
    for kind, path in kinds.items():
        try:
            classes[kind] = cluster.foreign_objects(path)
        except OperatorError:  # A note must not change the exit code.
            reason = f"the list of {kind} failed"
    if any(classes.values()) and is_known:
        remedy = "let it connect to ClusterIPs, and set detour.clusterIPs=true"
        if not has_detour:
            remedy += " and detour.enabled=true"
        yield _dead_pods_note("ingress", "your ingress controller or Gateway", remedy)
        return
    if any(classes.values()):
        reason = "the settings of the detour are unknown"
    elif forbidden := [kind for kind, bodies in classes.items() if bodies is None]:
        reason = f"you may not list {listed(forbidden)}"
    if reason:
        yield CheckResult(
            Severity.INFO,
            "ingress",
            f"not checked, because {reason}; "
            f"if you run an ingress controller or a Gateway, read {_INGRESS_GUIDE}",
        )


def _dead_pods_note(subject: str, sender: str, remedy: str) -> CheckResult:
    return CheckResult(
        Severity.INFO,
        subject,
        f"after a node has died, its pods get requests from {sender} for about a minute; "
        f"{remedy} in kubecarp's chart, as {_INGRESS_GUIDE} describes",
    )


def _test_network(session: Session, address: str, nodes: tuple[str, ...]) -> int:
    """Test the network between ``nodes``, or between all nodes if it is empty.

    Prints the result, and returns the exit code.
    """
    screen = Screen()
    pods = session.cluster.agent_pods()
    if unknown := sorted(set(nodes) - pods.keys()):
        raise OperatorError(
            f"no kubecarp pod runs on {listed(unknown)}; the nodes are {listed(sorted(pods))}"
        )
    # A pod on a dead node is still listed, but cannot run the test. If the user may not list Nodes,
    # we assume that all are alive.
    dead = {name for name, node in (session.cluster.nodes() or {}).items() if not node.ready}
    chosen = {
        node: pod for node, pod in pods.items() if node not in dead and (not nodes or node in nodes)
    }
    if len(chosen) < 2:
        raise OperatorError("the test needs kubecarp pods on two nodes that are ready")
    requested = set(nodes) or pods.keys()
    if skipped := sorted(dead & requested):
        screen.say(f"without {listed(skipped)}, because Kubernetes says that the node is not ready")
    # The nodes test the network with each other, so all have to run at the same time.
    with screen.progress() as progress, ThreadPoolExecutor(len(chosen)) as threads:
        progress(f"testing {len(chosen)} nodes")
        outputs = threads.map(lambda pod: _test_node(session, pod, address), chosen.values())
        results = dict(zip(chosen, outputs, strict=True))
    problems = _nodes_by_problem(results)
    # Several nodes receive the packets of the same router or group. We show each VHID (the ID of a
    # group on the network) once.
    vhid_users = {
        user["vhid"]: user for result in results.values() for user in result.get("vhids_in_use", ())
    }
    if vhid_users:
        entries = [
            f"{vhid} ({user['protocol']}, {user['source']})"
            for vhid, user in sorted(vhid_users.items())
        ]
        screen.say(f"VHIDs in use: {', '.join(entries)}")
    if not problems:
        screen.say(f"{listed(sorted(results))}: no problem was found")
        return DONE
    screen.show(
        message_table((f"{listed(nodes)}:", problem, "") for problem, nodes in problems.items())
    )
    return FAILED


def _nodes_by_problem(results: dict[str, dict[str, Any]]) -> dict[str, list[str]]:
    """Turn the results by node into the nodes by problem, so that each problem is shown once."""
    nodes: dict[str, list[str]] = {}
    for node, result in sorted(results.items()):
        problems = list(result["problems"])
        # A node does not know how many nodes take part, so it cannot notice that some are missing.
        if 1 < len(result["members"]) < len(results):
            problems.append(f"Only {listed(result['members'])} can reach each other.")
        for problem in problems:
            nodes.setdefault(problem, []).append(node)
    return nodes


def _test_node(session: Session, pod: str, address: str) -> dict[str, Any]:
    """Run the test in one pod. If it cannot run there, the result reports that as a problem."""
    target = [f"--namespace={session.cluster.namespace}", pod, "--container=sidecar"]
    arguments = ["doctor", address, f"--wait={_START_TIMEOUT_S}", "--output=json"]
    try:
        process = run_sidecar(session, target, arguments, _TEST_TIMEOUT_S)
    except FileNotFoundError:
        message = "kubectl is not installed here, and the test needs it to reach the nodes"
        raise OperatorError(message) from None
    except subprocess.TimeoutExpired:
        return {"members": [], "problems": [f"the test did not end within {_TEST_TIMEOUT_S} s"]}
    try:
        result: dict[str, Any] = json.loads(process.stdout)
    except ValueError:
        return {"members": [], "problems": [error_output(process) or "the test gave no result"]}
    return result
