"""``kubectl carp doctor``: checks the settings of other programs, and runs ``carp-sidecar doctor`` on all nodes at the same time."""

__all__ = ["command"]

import json
import subprocess
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import AddressValueError, IPv4Address
from typing import Any

import click

from carp_operator.api.errors import OperatorError
from carp_operator.kube import paths
from carp_operator.plan.node_ports import exposure_warning

from . import cni_checks
from .cluster import Cluster
from .findings import Finding, Level, evaluate_pods, worst
from .session import DONE, FAILED, Session, cluster_options
from .snapshot import GroupSnapshot
from .terminal import Screen, message_table
from .text import listed

_HELP = """Checks whether the pods of kubecarp start, and whether settings of kube-proxy, Calico, Flannel or Cilium do harm together with
your groups.

With an ADDRESS, it also tests the network between your nodes, before you create a group with it: multicast, IP protocol 112, the virtual
MAC, ARP and the MTU. Choose a free address in the network of your nodes, or that of a group, which is not disturbed. Each problem
is a sentence that says what to change.

The test runs in the kubecarp pods, so you need the right to run commands there.

\b
examples:
  kubectl carp doctor
  kubectl carp doctor 192.0.2.10
  kubectl carp doctor 192.0.2.10 node-a node-b
"""
_WAIT_S = 20
"""For the slowest node to begin."""
_LIMIT_S = 60


def _ipv4(_context: click.Context, _parameter: click.Parameter, value: str | None) -> str | None:
    if value is None:
        return None
    try:
        return str(IPv4Address(value))
    except AddressValueError:
        raise click.BadParameter(f"{value!r} is not an IPv4 address") from None


@click.command("doctor", help=_HELP, short_help="check CNI plugin, kube-proxy and network")
@click.argument("address", metavar="[ADDRESS]", required=False, callback=_ipv4)
@click.argument("nodes", nargs=-1, metavar="[NODE...]")
@cluster_options()
@click.pass_obj
def command(session: Session, address: str | None, nodes: tuple[str, ...]) -> int:
    """The command."""
    findings = [
        *_check_pods(session.cluster),
        *dict.fromkeys(_check_settings(session.cluster, address)),
    ]
    if findings:
        Screen().show(
            message_table((_label(finding), finding.sentence, "") for finding in findings)
        )
    elif address is None:
        Screen().say(
            "no harmful setting of kube-proxy or a CNI plugin was found; name an address to test the network too"
        )
    result = _test_network(session, address, nodes) if address else DONE
    return FAILED if worst(findings) > Level.NOTE else result


def _label(finding: Finding) -> str:
    return f"{finding.word} (note):" if finding.level is Level.NOTE else f"{finding.word}:"


def _check_pods(cluster: Cluster) -> list[Finding]:
    return [
        replace(finding, word=name)
        for name, findings in evaluate_pods(cluster.obstacles()).items()
        for finding in findings
    ]


def _check_settings(cluster: Cluster, address: str | None) -> Iterator[Finding]:
    """An address that no group has counts as a group with the defaults."""
    groups = list(cluster.groups().values())
    nodes = cluster.nodes()
    if address and not any(address in group.addresses for group in groups):
        groups.append(GroupSnapshot(name=address, addresses=(address,)))
    if nodes is None:
        yield Finding(
            Level.NOTE, "nodes", "their addresses were not checked, because you may not list nodes"
        )
    known = list((nodes or {}).values())
    yield from cni_checks.check_nodes(known, groups, cluster.visible_carp_nodes())
    yield from (Finding(Level.NOTE, "detour", warning) for warning in cluster.handover_warnings())
    yield from _check_node_ports(cluster, groups)
    yield from _suggest_marks(cluster)
    checks: list[tuple[str, str, str, Callable[[dict[str, Any]], Iterable[Finding]]]] = [
        (
            "kube-proxy",
            paths.config_maps(),
            "kube-proxy",
            lambda body: cni_checks.check_kube_proxy(body.get("data") or {}),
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
            lambda body: cni_checks.check_cilium(body.get("data") or {}, known, groups),
        ),
    ]
    for program, path, name, check in checks:
        bodies = cluster.foreign_objects(path, name)
        if (
            bodies is None
        ):  # Without a note, the user would take a check that was forbidden for one that has passed.
            yield Finding(
                Level.NOTE,
                program,
                f"not checked, because you may not list {path.rpartition('/')[2]} in all namespaces",
            )
        for body in bodies or ():
            yield from check(body)
    endpoints = cluster.foreign_objects(paths.host_endpoints())
    if endpoints is None:
        yield Finding(
            Level.NOTE,
            "Calico",
            "its host policies were not checked, because you may not list hostendpoints",
        )
    yield from cni_checks.check_host_endpoints(endpoints or (), groups)


def _check_node_ports(cluster: Cluster, groups: Iterable[GroupSnapshot]) -> Iterator[Finding]:
    """Warn about Services whose source ranges can be bypassed at a virtual IP."""
    open_groups = [
        (group.name, group.pool)
        for group in groups
        if group.members and not group.closes_node_ports
    ]
    for service in cluster.services():
        if warning := exposure_warning(service, open_groups):
            yield Finding(Level.LOOK, service.key, warning)


def _suggest_marks(cluster: Cluster) -> Iterator[Finding]:
    """Suggests marks where requests reach pods past the detour. It suggests nothing on the basis of what the user may not read."""
    operator = cluster.operator()
    # The leader notes on its Lease whether it marks pods. While no replica holds the Lease, we cannot know whether marks are on.
    if operator is None or not operator.holder or operator.marks_pods:
        return
    detours = cluster.detours().values()
    # Pods are marked only when other nodes find their host silent, so marks cannot help a single node.
    if len(detours) < 2:
        return
    unprotected = []
    # An ingress controller connects to pods directly, and the detour redirects only connections to Services.
    if cluster.foreign_objects(paths.ingress_classes()) or cluster.foreign_objects(
        paths.gateway_classes()
    ):
        unprotected.append("your ingress controller")
    # ``reason`` says why a detour is off, as with IPVS or without kube-proxy. If it is ``probing`` all the same, it still finds
    # dead hosts, so marks would work where its own rules do not.
    if any(detour.probing and detour.reason for detour in detours):
        unprotected.append("the proxy of your Services")
    if unprotected:
        sentence = f"after a node has died, its pods get requests from {listed(unprotected)} for about a minute"
        has_detour = any(detour.reported for detour in detours)
        values = (
            "detour.markPods=true" if has_detour else "detour.markPods=true and detour.enabled=true"
        )
        yield Finding(
            Level.NOTE,
            "markPods",
            f"{sentence}; set {values} in the chart, as docs/how-to/ingress.md describes",
        )


def _test_network(session: Session, address: str, nodes: tuple[str, ...]) -> int:
    """Run the test on these nodes, or on all if none is named, and print what it has found. Returns the exit code."""
    screen = Screen()
    pods = session.cluster.agent_pods()
    if unknown := sorted(set(nodes) - pods.keys()):
        raise OperatorError(
            f"no kubecarp pod runs on {listed(unknown)}; the nodes are {listed(sorted(pods))}"
        )
    # A pod on a dead node is still listed, but it cannot run the test. For a user who may not list nodes, all count as alive.
    dead = {name for name, node in (session.cluster.nodes() or {}).items() if not node.ready}
    chosen = {
        node: pod for node, pod in pods.items() if node not in dead and (not nodes or node in nodes)
    }
    if len(chosen) < 2:
        raise OperatorError("the test needs kubecarp pods on two nodes that are ready")
    asked_for = set(nodes) or pods.keys()
    if left_out := sorted(dead & asked_for):
        screen.say(
            f"without {listed(left_out)}, because Kubernetes says that the node is not ready"
        )
    # The nodes test the network with each other, so all have to run at the same time.
    with screen.progress() as progress, ThreadPoolExecutor(len(chosen)) as threads:
        progress(f"testing {len(chosen)} nodes")
        results = dict(
            zip(
                chosen,
                threads.map(lambda pod: _run(session, pod, address), chosen.values()),
                strict=True,
            )
        )
    found = _nodes_by_problem(results)
    # Several nodes receive the adverts of the same router or group, so each VHID is shown once.
    in_use = {
        user["vhid"]: user for result in results.values() for user in result.get("vhids_in_use", ())
    }
    if in_use:
        screen.say(
            "VHIDs in use: "
            + ", ".join(
                f"{vhid} ({user['protocol']}, {user['source']})"
                for vhid, user in sorted(in_use.items())
            )
        )
    if not found:
        screen.say(f"{listed(sorted(results))}: no problem was found")
        return DONE
    screen.show(
        message_table((f"{listed(nodes)}:", problem, "") for problem, nodes in found.items())
    )
    return FAILED


def _nodes_by_problem(results: dict[str, dict[str, Any]]) -> dict[str, list[str]]:
    """Several nodes may report the same sentence, which is then shown once. ``results``: by node."""
    found: dict[str, list[str]] = {}
    for node, result in sorted(results.items()):
        for problem in result["problems"]:
            found.setdefault(problem, []).append(node)
        # A node does not know how many take part, so it cannot notice that it has found only some of the others.
        found_only_some = 1 < len(result["members"]) < len(results)
        if found_only_some:
            found.setdefault(f"Only {listed(result['members'])} can reach each other.", []).append(
                node
            )
    return found


def _run(session: Session, pod: str, address: str) -> dict[str, Any]:
    """The result on one node. If the test could not run there, that is its problem."""
    inside = ["carp-sidecar", "doctor", address, f"--wait={_WAIT_S}", "--output=json"]
    place = [f"--namespace={session.cluster.namespace}", pod, "--container=sidecar"]
    argv = ["kubectl", *session.options, "exec", *place, "--", *inside]
    try:
        done = subprocess.run(
            argv,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_LIMIT_S,
            check=False,
        )
    except FileNotFoundError:
        raise OperatorError(
            "kubectl is not installed here, and the test needs it to reach the nodes"
        ) from None
    except subprocess.TimeoutExpired:
        return {"members": [], "problems": [f"the test did not end within {_LIMIT_S} s"]}
    try:
        result: dict[str, Any] = json.loads(done.stdout)
    except ValueError:
        said = [
            line
            for line in done.stderr.splitlines()
            if not line.startswith("command terminated with exit code")
        ]
        return {
            "members": [],
            "problems": [" ".join(" ".join(said).split()) or "the test gave no result"],
        }
    return result
