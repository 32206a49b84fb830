"""``kubectl carp static-pod`` writes the files of a control plane node from an address and a key."""

import os
import tomllib
from pathlib import Path

import pytest
import yaml

from carp_operator.api.group import read_group
from carp_operator.cli.main import main
from carp_protocol.settings.reader import read_document
from lab.documentation import ROOT, code_blocks

KEY = "42" * 32
CONFIG = "etc/kubecarp/sidecar.toml"
MANIFEST = "etc/kubernetes/manifests/kubecarp.yaml"


@pytest.fixture
def node(tmp_path):
    key = tmp_path / "etc/kubecarp/key"
    key.parent.mkdir(parents=True)
    key.touch(mode=0o600)
    key.write_text(f"{KEY}\n")
    return tmp_path


def write(node, *words):
    return main(["static-pod", "--root", str(node), *words])


def group_of(node):
    (group,) = read_document(tomllib.loads((node / CONFIG).read_text()), load_key=lambda _: KEY.encode()).groups
    return group


def test_the_files_name_neither_the_node_nor_the_key(node):
    assert write(node, "10.0.0.10") == 0
    assert "node" not in tomllib.loads((node / CONFIG).read_text())
    for name in (CONFIG, MANIFEST):
        assert KEY not in (node / name).read_text()
        assert str(node) not in (node / name).read_text()
    (container,) = yaml.safe_load((node / MANIFEST).read_text())["spec"]["containers"]
    assert container["args"] == [f"--config=/{CONFIG}"]


def test_only_the_readiness_probe_asks_whether_the_pod_is_in_its_group(node):
    write(node, "10.0.0.10")
    (container,) = yaml.safe_load((node / MANIFEST).read_text())["spec"]["containers"]
    paths = {name: probe["httpGet"]["path"] for name, probe in container.items() if name.endswith("Probe")}
    assert paths == {"livenessProbe": "/healthz", "readinessProbe": "/readyz"}


@pytest.mark.parametrize("name", ["carpgroup.yaml", "api-address.yaml"])
def test_the_examples_have_the_same_health_checks(node, name):
    write(node, "10.0.0.10")
    example = yaml.safe_load((Path(__file__).parents[4] / "examples/kubeadm" / name).read_text())
    assert read_group(example).config.health_checks == group_of(node).health_checks


def test_the_guide_prints_the_example():
    (printed,) = code_blocks("docs/how-to/api-address.md", "Write the manifest")
    assert (ROOT / "examples/kubeadm/api-address.yaml").read_text().endswith(printed)


def test_without_a_local_etcd_the_api_server_checks_it(node):
    write(node, "10.0.0.10", "fd00::10", "--no-etcd-check", "--port=443", "--interface=eth1", "--vhid=7")
    group = group_of(node)
    assert (group.vhid, group.interface, len(group.addresses)) == (7, "eth1", 2)
    assert [(check.action.port, check.action.path) for check in group.health_checks] == [(443, "/livez")]


@pytest.mark.parametrize(
    "address, damage, said",
    [
        ("10.0.0.300", lambda _: None, "10.0.0.300"),
        ("10.0.0.10", Path.unlink, "copy the same file to every node"),
        ("10.0.0.10", lambda key: key.chmod(0o644), "chmod 600 /etc/kubecarp/key"),
        ("10.0.0.10", lambda key: key.write_text("short"), "64 hex digits"),
    ],
)
def test_what_the_sidecar_would_refuse_is_not_written(node, capsys, address, damage, said):
    damage(node / "etc/kubecarp/key")
    assert write(node, address) == 2
    assert said in capsys.readouterr().err
    assert not (node / CONFIG).exists()
    assert not (node / MANIFEST).exists()


def test_static_pod_can_run_again_but_replaces_other_files_only_on_request(node, capsys):
    assert [write(node, "10.0.0.10"), write(node, "10.0.0.10", "--image=newer"), write(node, "10.0.0.20")] == [0, 0, 1]
    assert "add --force" in capsys.readouterr().err
    assert "image: newer" in (node / MANIFEST).read_text()
    assert write(node, "10.0.0.20", "--force") == 0
    assert str(group_of(node).addresses[0]) == "10.0.0.20"


def test_static_pod_replaces_what_0_4_0_wrote_only_with_force(node):
    write(node, "10.0.0.10")
    current = (node / CONFIG).read_text()
    former = current.replace('host = "localhost"\n', "")
    (node / CONFIG).write_text(former)
    assert (write(node, "10.0.0.10"), (node / CONFIG).read_text()) == (1, former)
    assert (write(node, "10.0.0.10", "--force"), (node / CONFIG).read_text()) == (0, current)


@pytest.mark.parametrize(
    "target, user, code, is_named", [("../key", 0, 2, True), ("../key", 1000, 0, True), ("real", 1000, 0, False)]
)
def test_the_key_may_be_a_link_only_within_the_mounted_folder(node, capsys, monkeypatch, target, user, code, is_named):
    monkeypatch.setattr(os, "geteuid", lambda: user)
    key = node / "etc/kubecarp/key"
    key.rename(key.parent / target)
    key.symlink_to(target)
    assert write(node, "10.0.0.10") == code
    assert ("leaves /etc/kubecarp" in capsys.readouterr().err) == is_named


def test_draining_is_off_unless_a_valid_duration_is_given(node, capsys):
    write(node, "10.0.0.10")
    assert "drain_for" not in (node / CONFIG).read_text()
    assert write(node, "10.0.0.10", "--drain-for=30", "--force") == 2
    assert "is not a duration" in capsys.readouterr().err
    assert write(node, "10.0.0.10", "--drain-for=30s", "--force") == 0
    assert group_of(node).drain_for_s == 30
