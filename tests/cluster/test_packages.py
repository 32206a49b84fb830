"""The Debian package on clean systems with systemd, and kubectl-carp as a single file. Both come out of `make release`."""

import contextlib
import os
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from lab.debian import debian
from lab.image import ROOT
from lab.namespace import wait_until
from lab.network import Lab
from lab.prober import Prober
from lab.real_cluster import RealCluster
from lab.sidecar import KEY, VIP4
from lab.systemd import NAME, Systemd

pytestmark = [pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"), pytest.mark.timeout(900)]

CONFIGURATION = f"""\
[[group]]
name = "web"
vhid = 1
addresses = ["{VIP4}"]
authentication = {{ mode = "Strict", key_file = "/etc/kubecarp/key" }}
"""
INSTALL_S = 120


@pytest.mark.slow
def test_two_releases_of_debian_share_an_address(cluster: RealCluster, tmp_path: Path) -> None:
    """Each installs the package with one command. Removing it from the master loses no packet, and leaves nothing behind."""
    package = cluster.release.debian_package
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        systems: dict[str, Systemd] = {}
        for name, release in (("a", "bookworm"), ("b", "trixie")):
            folder = tmp_path / release
            for path, text in (("etc/kubecarp/key", KEY), ("etc/kubecarp/sidecar.toml", CONFIGURATION)):
                (folder / "written" / path).parent.mkdir(parents=True, exist_ok=True)
                (folder / "written" / path).write_text(text)
            (folder / "written/etc/kubecarp/key").chmod(0o600)
            shutil.copy(package, folder / "written" / package.name)
            system = systems[name] = stack.enter_context(Systemd.clean(lab[name], debian(release), folder))
            system.run("apt-get", "install", "--yes", f"/{package.name}", timeout_s=INSTALL_S)
            assert system.show("ActiveState") == "inactive", "the administrator starts it, when there is a configuration"
            assert "web" in system.run("carp-sidecar", "check")
            system.run("systemctl", "enable", "--now", NAME)
            wait_until(lambda system=system: "web" in system.run("sh", "-c", "carp-sidecar status || true"), 20, "the sidecar answers")  # type: ignore[misc]

        with Prober(lab.client, VIP4) as prober:
            prober.wait_answering()
            wait_until(lambda: "BACKUP" in systems["b"].run("carp-sidecar", "status"), 10, "b follows a")
            systems["a"].run("apt-get", "install", "--reinstall", "--yes", f"/{package.name}", timeout_s=INSTALL_S)
            wait_until(lambda: lab["b"].held_addresses(VIP4), 10, "b has taken over during the upgrade of a")
            wait_until(lambda: "BACKUP" in systems["a"].run("sh", "-c", "carp-sidecar status || true"), 20, "a runs again")
            systems["b"].run("apt-get", "purge", "--yes", "kubecarp", timeout_s=INSTALL_S)
            wait_until(lambda: lab["a"].held_addresses(VIP4), 10, "a has taken over")
            result = prober.stop()
        assert result.lost == 0, result.outages
        left = "ls -d /var/lib/kubecarp /usr/lib/kubecarp /usr/lib/systemd/system/carp-sidecar.service 2>/dev/null || true"
        assert systems["b"].run("sh", "-c", left) == ""
        assert systems["b"].run("cat", "/etc/kubecarp/key") == KEY, "what the administrator wrote stays"


def test_each_file_has_the_packages_that_its_programs_need(cluster: RealCluster) -> None:
    ours = {init.parent.name for folder in ("operator", "sidecar") for init in (ROOT / folder).glob("*/__init__.py")}
    for path in (cluster.release.wheel, cluster.release.plugin):
        with zipfile.ZipFile(path) as archive:
            assert {f"{name}/__init__.py" for name in ours} <= set(archive.namelist()), path.name
    command = ["dpkg-deb", "--contents", cluster.release.debian_package]
    listing = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_S, check=True).stdout
    on_a_host = {name for name in ours if f"/usr/lib/kubecarp/{name}/__init__.py" in listing}
    assert on_a_host == {"carp_common", "carp_compat", "carp_protocol", "carp_sidecar"}


def test_the_plugin_is_one_file(kubecarp: RealCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It needs no other package, and kubectl finds it in the PATH."""
    shutil.copy(kubecarp.release.plugin, tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PEX_ROOT", str(tmp_path / "cache"))
    assert "intranet" in kubecarp.plane.run("kubectl", "carp", "status", timeout_s=120)  # the first start unpacks it
