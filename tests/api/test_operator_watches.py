"""The operator's watches when CRDs come late or are replaced, and when connections die silently."""

import contextlib
import time
from collections import Counter
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

import pytest

from lab.fakes.manifests import carp_group
from lab.hosts.namespace import LabError, become_root, wait_until
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane
from lab.kube.groups import GROUP, wait_condition
from lab.kube.kube_client import LONG_S, Json
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.pki import kubeconfig

pytestmark = pytest.mark.needs("netns", "kubernetes")

SILENT_S = 30.0
"""docs/reference/metrics.md promises this for connections that die without being closed."""
CRD = "apiextensions.k8s.io/v1/CustomResourceDefinition"


@pytest.fixture(scope="module")
def bare_plane() -> Iterator[ControlPlane]:
    """Its own one: the CRDs of the shared one are those of every other test."""
    try:
        become_root()
    except LabError as error:
        pytest.skip(str(error))
    with contextlib.closing(ControlPlane()) as plane:
        plane.add_namespace(NAMESPACE)
        yield plane


@pytest.fixture
def waiting(bare_plane: ControlPlane) -> Iterator[Operator]:
    """An operator without CRDs."""
    remove_crds(bare_plane)
    process = Operator(bare_plane, bare_plane._local_admin, bare_plane.directory).start(wait=False)
    yield process
    assert process.stop() == 0
    assert "Traceback" not in process.log()
    assert "report" not in process.log()


def remove_crds(plane: ControlPlane) -> None:
    for name in ("carpgroups.kubecarp.io", "carpnodes.kubecarp.io"):
        plane.api.delete(CRD, name, missing_ok=True)
        plane.api.wait_gone(CRD, name)
    plane.api.forget_kinds()


def serve(plane: ControlPlane, name: str, within_s: float = LONG_S) -> None:
    plane.api.create(carp_group(name))
    wait_condition(plane.api, name, "Accepted", "False", "NoEligibleNode", timeout_s=within_s)
    plane.api.delete(GROUP, name)


@pytest.mark.acceptance
def test_an_operator_without_crds_is_not_ready_and_begins_whenever_they_come(
    waiting: Operator, bare_plane: ControlPlane, crds: list[Json]
) -> None:
    wait_until(lambda: "CustomResourceDefinitions" in waiting.log(), LONG_S, "the log names the cause")
    assert "CustomResourceDefinitions" in waiting.get("/readyz")
    assert waiting.figures()["carp_operator_leader"] == 0
    bare_plane.install(crds)
    serve(bare_plane, "late")
    # The operator acts on its first lists, but is ready only when its watches are open too.
    wait_until(lambda: waiting.get("/readyz") == "ok\n", LONG_S, "the operator is ready")
    assert waiting.figures()["carp_operator_leader"] == 1
    remove_crds(bare_plane)
    wait_until(lambda: waiting.get("/readyz") != "ok\n", LONG_S, "the operator notices")
    bare_plane.install(crds)
    serve(bare_plane, "after")


@pytest.mark.acceptance
def test_the_operator_follows_a_quick_restore_of_etcd(
    waiting: Operator, bare_plane: ControlPlane, crds: list[Json]
) -> None:
    """Without a lease, because an outage that is long enough to lose it begins a new term anyway."""
    bare_plane.install(crds)
    waiting.stop()
    bare_plane.api.create(carp_group("restored"))
    bare_plane.save_etcd()
    waiting.start("--no-leader-election")
    wait_condition(bare_plane.api, "restored", "Accepted", "False", "NoEligibleNode", timeout_s=LONG_S)
    bare_plane.api.delete(GROUP, "restored")
    serve(bare_plane, "later")
    bare_plane.restore_etcd()
    wait_condition(bare_plane.api, "restored", "Accepted", "False", "NoEligibleNode", timeout_s=SILENT_S)
    serve(bare_plane, "after")


@pytest.mark.acceptance
def test_the_operator_replaces_watches_that_die_silently(
    waiting: Operator, bare_plane: ControlPlane, crds: list[Json]
) -> None:
    """Without a lease, which would be lost first and begin a new term."""
    bare_plane.install(crds)
    waiting.stop()
    waiting.start("--no-leader-election")
    serve(bare_plane, "before")
    namespace = bare_plane.namespace
    lines = namespace.run("ss", "-Htnp", "dport", "=", "6443").splitlines()
    ports = {line.split()[3].rpartition(":")[2] for line in lines if f"pid={waiting.pid}," in line}
    assert len(ports) >= 4, "four watches"
    silence = f"tcp dport {{ {', '.join(ports)} }} drop; tcp sport {{ {', '.join(ports)} }} drop;"
    namespace.run("nft", f"table inet dead {{ chain silence {{ type filter hook input priority 0; {silence} }}; }}")
    try:
        serve(bare_plane, "after", SILENT_S)
    finally:
        namespace.run("nft", "delete", "table", "inet", "dead")


@pytest.mark.timeout(240)
@pytest.mark.parametrize("idle_s", [0, pytest.param(90, marks=pytest.mark.acceptance)])
def test_a_start_lists_each_kind_once_and_an_idle_operator_not_again(
    bare_plane: ControlPlane, crds: list[Json], tmp_path: Path, idle_s: int
) -> None:
    """The audit log of the API server records only ServiceAccounts, so this operator is one."""
    bare_plane.install(crds)
    name = f"counted-{idle_s}"
    account = {"name": name, "namespace": NAMESPACE}
    bare_plane.api.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account})
    bare_plane.kubectl(
        "create",
        "clusterrolebinding",
        name,
        "--clusterrole=cluster-admin",
        f"--serviceaccount={NAMESPACE}:{name}",
    )
    user = {"token": bare_plane.token(name, NAMESPACE)}
    config = kubeconfig(tmp_path / "config", LOCAL_SERVER, bare_plane.ca, user)
    operator = Operator(bare_plane, config, tmp_path).start("--no-leader-election")
    try:
        wait_until(lambda: operator.figures()["carp_operator_leader"] == 1, LONG_S, "every watch is open")
        serve(bare_plane, name)
        time.sleep(idle_s)
    finally:
        operator.stop()
    requests = bare_plane.requests_of(name, NAMESPACE)
    lists = [one for one in requests if one["verb"] == "list" and one["responseStatus"]["code"] == HTTPStatus.OK]
    kinds = Counter(one["objectRef"]["resource"] for one in lists)
    assert kinds == dict.fromkeys(
        ["carpgroups", "carpnodes", "carppools", "namespaces", "nodes", "secrets", "services"], 1
    )
