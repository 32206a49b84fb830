"""The Debian package and the RPM, checked with lintian and rpm, and installed on a system with systemd."""

import json
import os
import shutil
import subprocess

import pytest

from carp_sidecar import __version__
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4
from lab.hosts.systemd import NAME, Systemd
from lab.machines.debian import debian
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("dpkg-deb", "rpmbuild"), pytest.mark.timeout(900)]

COMMAND_S = 600
START = f"""
install -d /etc/kubecarp
(umask 077; set -C; carp-sidecar key > /etc/kubecarp/key)
cat > /etc/kubecarp/sidecar.toml <<EOF
[[group]]
name = "web"
vhid = 200
addresses = ["{VIP4}"]
authentication = {{ key_file = "/etc/kubecarp/key" }}
EOF
systemctl enable --now carp-sidecar
"""
# An interactive zsh loads the completions from the folder $1, gets the keys $2, and shows the resulting arguments.
TYPE_COMMAND = r"""
zmodload zsh/zpty
zpty shell zsh -f
zpty -w shell "fpath=($1 \$fpath); autoload compinit; compinit -u -D"
zpty -w shell 'carp-sidecar() { print -r -- "<<$*>>" done$? }; print ready$?'
zpty -r shell output '*ready0*'
zpty -w shell "carp-sidecar $2"
zpty -r shell output '*done[0-9]*'
print -r -- $output
"""


def run(*command):
    result = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def shell(system, script, *arguments):
    return system.run("sh", "-ec", script, "sh", *arguments, timeout_s=COMMAND_S)


def client_list_state(system):
    output = shell(system, f"{NAME} status -o json || true")
    return output.startswith("{") and json.loads(output)["groups"][0]["client_list"]["state"]


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return write_host_packages(tmp_path_factory.mktemp("dist"), ["deb", "rpm"])


@pytest.mark.needs("lintian")
def test_lintian_finds_no_error_and_no_broken_man_page(release):
    report = run("lintian", "--fail-on", "error", release.debian_package)
    print(report)
    assert "groff-message" not in report
    assert "no-manual-page" not in report


@pytest.mark.needs("zsh")
@pytest.mark.parametrize("keys, completed", [("hand\t", "handover"), ("status -o js\t", "status -o json")])
def test_zsh_completes_at_the_first_tab(release, tmp_path, monkeypatch, keys, completed):
    monkeypatch.setenv("TERM", "xterm")
    run("dpkg-deb", "--extract", release.debian_package, tmp_path)
    functions = tmp_path / "usr/share/zsh/vendor-completions"
    assert f"<<{completed}>>" in run("zsh", "-fc", TYPE_COMMAND, "zsh", functions, keys)


@pytest.mark.needs("machines", "mmdebstrap")
def test_the_debian_package_restarts_the_service_unless_the_policy_forbids_it(release, tmp_path):
    (tmp_path / "written").mkdir()
    shutil.copy(release.debian_package, tmp_path / "written/kubecarp.deb")
    with Lab.simple(1) as lab, Systemd.clean(lab["a"], debian("bookworm"), tmp_path) as system:
        shell(system, f"dpkg --install /kubecarp.deb\n{START}")
        wait_until(lambda: client_list_state(system) == "Unshared", 60, "the list runs on Debian's cryptography")
        first_pid = system.show("MainPID")
        shell(system, "dpkg --install /kubecarp.deb")
        second_pid = system.show("MainPID")
        assert second_pid not in ("0", first_pid)

        shell(system, "printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d")
        shell(system, "dpkg --install /kubecarp.deb; dpkg --remove kubecarp")
        assert system.show("MainPID") == second_pid


@pytest.mark.needs("machines", "mmdebstrap")
def test_the_rpm_installs_into_an_empty_root_and_its_service_runs(release, tmp_path):
    """The root then becomes the top layer of a Debian system, in which the test runs the RPM's scripts."""
    root = tmp_path / "written"
    root.mkdir()
    rpm = ["rpm", "--root", root, "--dbpath", "/var/lib/rpm"]

    def script(tag):
        return run(*rpm, "--query", "--queryformat", f"%{{{tag}}}", "kubecarp")

    with pytest.raises(AssertionError, match=r"python3 >= 3\.11 and python3-cryptography"):
        run(*rpm, "--install", release.rpm_package)
    run(*rpm, "--install", "--nodeps", "--noscripts", release.rpm_package)
    run(*rpm, "--verify", "--nodeps", "--nouser", "--nogroup", "kubecarp")
    assert (root / "usr/share/man/man8/carp-sidecar-status.8.gz").exists()
    assert (root / "usr/share/man/man5/sidecar.toml.5.gz").exists()
    assert (root / "usr/share/doc/kubecarp/examples/sidecar.toml").exists()
    assert (root / "usr/share/bash-completion/completions/carp-sidecar").exists()
    assert (root / "usr/share/zsh/site-functions/_carp-sidecar").exists()
    assert os.access(root / "usr/sbin/carp-sidecar", os.X_OK)
    before_install, after_install, before_removal = map(script, ("PREIN", "POSTTRANS", "PREUN"))
    assert "LONG_BIT" in before_install

    with Lab.simple(1) as lab, Systemd.clean(lab["a"], debian("bookworm"), tmp_path) as system:
        shell(system, before_install, "1")
        shell(system, after_install, "1")
        assert list(root.glob("usr/lib/kubecarp/carp_sidecar/daemon/__pycache__/*.pyc"))
        assert system.show("ActiveState") == "inactive"
        assert system.run(NAME, "version") == f"{NAME} {__version__}"
        shell(system, START)
        wait_until(lambda: lab["a"].held_addresses(VIP4), 60, "the host serves the address")

        first_pid = system.show("MainPID")
        shell(system, before_removal, "1")
        shell(system, after_install, "2")
        assert system.show("MainPID") not in ("0", first_pid), "an upgrade restarts the service"

        shell(system, before_removal, "0")
        assert (system.show("ActiveState"), system.show("UnitFileState")) == ("inactive", "disabled")
    run(*rpm, "--erase", "--noscripts", "kubecarp")
    assert not (root / "usr/lib/kubecarp").exists()
