"""``kubectl carp import`` reads a real API server, which then accepts the pools."""

import json
from pathlib import Path

import pytest
import yaml

from lab.documentation import code_blocks
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import Json, KubeClient
from lab.kube.plugin import run_guide
from lab.kube.services import POOL, service

pytestmark = pytest.mark.needs("netns", "kubernetes")

GUIDE = "docs/how-to/migrate-services.md"
(IMPORT,) = code_blocks(GUIDE, "1. Import the pools")
SAMPLES = sorted((Path(__file__).parents[1] / "unit/operator/cli/load_balancers").glob("*.yaml"))


def define(api: KubeClient, version: str, kind: str, plural: str) -> None:
    """Make the API server store a kind of another program, without its schema."""
    group, _, name = version.partition("/")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Cluster",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": name, "served": True, "storage": True, "schema": schema}],
    }
    api.apply(custom("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", **spec))
    api.wait(
        "apiextensions.k8s.io/v1/CustomResourceDefinition",
        f"{plural}.{group}",
        lambda body: any(
            one["type"] == "Established" and one["status"] == "True" for one in body["status"]["conditions"]
        ),
        "is established",
    )


def custom(version: str, kind: str, name: str, **spec: object) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def test_the_api_server_accepts_the_pools_of_each_sample(control_plane: ControlPlane, tmp_path: Path) -> None:
    for sample in SAMPLES:
        output = run_guide(control_plane, f"kubectl carp import -f {sample} || test $? = 1", tmp_path)
        assert control_plane.run("kubectl", "apply", "--dry-run=server", "-f", "-", stdin=output)


def test_names_and_labels_that_resemble_numbers_are_stored_as_written(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    labels = {"a": "y", "b": "08", "c": "4512e07", "n": "1.10"}
    allocation = {"serviceSelectors": [{"matchLabels": labels}]}
    pool = custom(
        "metallb.io/v1beta1", "IPAddressPool", "0800", addresses=["192.0.2.0/28"], serviceAllocation=allocation
    )
    (tmp_path / "pool.json").write_text(json.dumps(pool))
    output = run_guide(control_plane, "kubectl carp import -f pool.json || test $? = 1", tmp_path)
    stored = json.loads(control_plane.run("kubectl", "apply", "--dry-run=server", "-o=json", "-f", "-", stdin=output))
    assert (stored["metadata"]["name"], stored["spec"]["serviceSelector"]["matchLabels"]) == ("0800", labels)


def test_an_unreadable_cluster_has_the_exit_code_2(control_plane: ControlPlane, tmp_path: Path) -> None:
    output = run_guide(control_plane, "kubectl carp import --as nobody 2>&1 || echo $?", tmp_path)
    assert output.startswith("you may not list the Services; ask for the right")
    assert output.split()[-1] == "2"


def test_the_guide_for_cilium(control_plane: ControlPlane, api: KubeClient, tmp_path: Path) -> None:
    define(api, "cilium.io/v2", "CiliumLoadBalancerIPPool", "ciliumloadbalancerippools")
    define(api, "cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", "ciliuml2announcementpolicies")
    objects = [
        custom("cilium.io/v2", "CiliumLoadBalancerIPPool", "lan", blocks=[{"cidr": "10.77.0.192/28"}]),
        custom("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", "all", loadBalancerIPs=True),
    ]
    control_plane.run("kubectl", "apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    run_guide(control_plane, IMPORT, tmp_path)
    assert not api.list(POOL)
    (commands,) = code_blocks(GUIDE, "Replace Cilium's announcements")
    run_guide(control_plane, commands, tmp_path)
    assert api.get(POOL, "lan")["spec"]["addresses"] == ["10.77.0.192/28"]
    assert "loadBalancerIPs" in (tmp_path / "previous.yaml").read_text()
    control_plane.run("kubectl", "delete", "ciliumloadbalancerippools", "--all")


def test_files_are_checked_against_the_services_of_a_pipe(
    control_plane: ControlPlane, api: KubeClient, tmp_path: Path
) -> None:
    api.apply(service("outside", loadBalancerIP="10.77.1.1"))
    pool = custom("metallb.io/v1beta1", "IPAddressPool", "lan", addresses=["10.77.0.192/28"])
    (tmp_path / "metallb.yaml").write_text(yaml.safe_dump(pool))
    (command,) = code_blocks(GUIDE, "Import manifests from Git")
    output = run_guide(control_plane, f"{command.strip()} 2>&1 || test $? = 1", tmp_path)
    assert "Service default/outside: would get no address: 10.77.1.1 is in no CarpPool" in output
