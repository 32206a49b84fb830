"""The operators and CRDs of two releases take turns on the same stored objects. The agents are stubs."""

import contextlib
import json
import os
import uuid

import pytest
import yaml

from lab.hosts.namespace import become_root, wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import CARP_NODE, GROUP, INTERFACES, NODES, SECRET, entries, ready, wait_ready
from lab.kube.kube_client import LONG_S
from lab.kube.operator_process import NAMESPACE, ROOT, Operator
from lab.kube.services import SERVICE, assigned, carp_pool, service
from lab.kube.stored_groups import CURRENT_GROUP, FIRST_GROUP, assert_settings_kept
from lab.kube.stub_agents import StubAgents
from lab.released import LAST_RELEASE, RELEASES, unpack

pytestmark = [pytest.mark.needs("netns", "kubernetes"), pytest.mark.timeout(300)]

BACKED_UP = "carpgroups,carppools,services"
NOT_THE_API = "--field-selector=metadata.name!=kubernetes"


@pytest.fixture
def plane():
    become_root()
    with contextlib.closing(ControlPlane()) as made:
        made.add_namespace(NAMESPACE)
        for number, name in enumerate(NODES, 1):
            made.add_node(name, f"10.77.0.{number}", f"fd77::{number}")
        yield made


def install_crds(plane, tree):
    """Install the CRDs of a tree, and wait until the API server uses them.

    The API server does not report that. So each schema gets one more field, which a dry run keeps from then on.
    """
    marker = f"marker{uuid.uuid4().hex}"
    crds = [yaml.safe_load(path.read_text()) for path in tree.glob("charts/kubecarp/files/crds/*.yaml")]
    for crd in crds:
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"][marker] = {"type": "boolean"}
    plane.install(crds)

    def is_in_force(kind):
        body = {"apiVersion": "kubecarp.io/v1alpha1", "kind": kind, "metadata": {"name": "probe"}, marker: True}
        body["spec"] = {} if kind == "CarpNode" else {"addresses": ["10.77.0.199"]}
        path = plane.api.path(f"kubecarp.io/v1alpha1/{kind}")
        return marker in plane.api.request("POST", f"{path}?dryRun=All", body)

    kinds = [crd["spec"]["names"]["kind"] for crd in crds]
    wait_until(lambda: all(map(is_in_force, kinds)), LONG_S, "the CRDs are in force")


@contextlib.contextmanager
def running(plane, tree):
    """Install the CRDs of a tree, and run its operator and the agents during the body."""
    install_crds(plane, tree)
    operator = Operator(plane, plane._local_admin, plane.directory)
    with StubAgents(plane, INTERFACES):
        operator.start(environment={"PYTHONPATH": f"{tree / 'operator'}{os.pathsep}{tree / 'sidecar'}"})
        try:
            for name in NODES:
                plane.api.wait(CARP_NODE, name, lambda node: node["status"]["interfaces"], "has reported")
            yield operator
        finally:
            operator.kill_and_free_lease()
            print(operator.log())  # pytest shows it if the test has failed.


def create_group(plane, manifest=FIRST_GROUP):
    plane.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
    wait_ready(plane.api, "web")


def identity(api):
    """Return what the operator has chosen for the group "web": its VHID, the ranks of its members, and its key."""
    ranks = {node: (entry["vhid"], entry["advskew"]) for node, entry in entries(api, "web").items()}
    (secret,) = [one for one in api.list(SECRET, NAMESPACE) if "web" in one["metadata"]["name"]]
    return ranks, secret["data"]


def wait_plan(api, operator, number):
    """Wait until the operator has written all CarpNodes, which a further group makes it do."""
    ready(api, f"later-{number}", f"10.77.0.{110 + number}")
    operator.settle()


@pytest.mark.parametrize("release", RELEASES[:-1])
def test_a_group_that_an_older_release_has_stored_keeps_its_settings(plane, tmp_path, release):
    manifest = CURRENT_GROUP if release == "09c477a" else FIRST_GROUP  # The second release lacks the first fields.
    with running(plane, unpack(release, tmp_path)):
        create_group(plane, manifest)
        before = identity(plane.api)
    with running(plane, ROOT) as operator:
        wait_plan(plane.api, operator, 1)
        assert_settings_kept(plane.api, manifest)
        assert identity(plane.api) == before


def test_a_group_with_the_first_fields_keeps_its_settings_through_an_upgrade_and_a_rollback(plane, tmp_path):
    def assert_unchanged(operator, step):
        wait_plan(plane.api, operator, step)
        assert_settings_kept(plane.api)
        assert identity(plane.api) == before

    released = unpack(LAST_RELEASE, tmp_path)
    with running(plane, released) as operator:
        create_group(plane)
        before = identity(plane.api)
        install_crds(plane, ROOT)  # Helm replaces the CRDs before the operator.
        assert_unchanged(operator, 1)
    with running(plane, ROOT) as operator:
        assert_unchanged(operator, 2)
        install_crds(plane, released)
        assert_unchanged(operator, 3)
    with running(plane, released) as operator:
        assert_unchanged(operator, 4)


@pytest.mark.parametrize("verb", ["apply", "create"])
def test_a_backup_of_the_last_release_can_be_restored(plane, tmp_path, verb):
    api = plane.api
    with running(plane, unpack(LAST_RELEASE, tmp_path)) as operator:
        create_group(plane)
        api.create(carp_pool("lan", "10.77.0.200-10.77.0.207"))
        for name in "deleted", "shop":
            api.create(service(name))
            addresses = assigned(api, name)
        api.delete(SERVICE, "deleted", "default")  # A new Service would get this address.
        operator.settle()
        groups = [group["metadata"]["name"] for group in api.list(GROUP)]
        backup = plane.kubectl("get", BACKED_UP, NOT_THE_API, "--output=yaml")
    plane.kubectl("delete", f"{BACKED_UP},carpnodes", NOT_THE_API)
    plane.kubectl("delete", "secrets", "--all", "--namespace", NAMESPACE)
    with running(plane, ROOT) as operator:
        plane.kubectl(verb, "-f", "-", stdin=backup)
        assert assigned(api, "shop") == addresses
        for name in groups:
            wait_ready(api, name)
        assert_settings_kept(api)
