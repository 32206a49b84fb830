"""The playbook of examples/ansible installs and upgrades two clean Debian systems with systemd."""

import contextlib
import json
import os
import re
import subprocess

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4
from lab.hosts.systemd import Systemd
from lab.machines.debian import debian
from tools.release import ROOT, write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb", "ansible-playbook"), pytest.mark.timeout(1800)]

EXAMPLE = ROOT / "examples" / "ansible"
KEY = "5a17" * 16
PLAYBOOK_S = 900
# The hosts have no SSH server. This stand-in for ssh records the remote command, and runs it in the host's namespaces.
SSH = """#!/bin/sh
for command; do :; done
printf '%s\\n' "$command" >> {log}
exec nsenter --target={pid} --pid --mount --cgroup --net -- env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin \\
    sh -c "$command"
"""
# The hosts reach no mirror either. Their only source is a folder with one package, of which apt has no list yet.
MIRROR = """
mkdir -p /opt/mirror/library/DEBIAN && cd /opt/mirror
printf 'Package: library\\nVersion: 1\\nArchitecture: all\\n' | tee library/DEBIAN/control > Packages
dpkg-deb --build library
printf 'Filename: ./library.deb\\nSize: %s\\n' "$(stat --format=%s library.deb)" >> Packages
echo "SHA256: $(sha256sum library.deb | cut -c1-64)" >> Packages
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] copy:/opt/mirror ./' > /etc/apt/sources.list
"""


def with_later_version(package, folder):
    """Return a copy of the package that dpkg takes for an upgrade, and that needs a package from the mirror."""
    subprocess.run(["dpkg-deb", "--raw-extract", package, folder], timeout=PLAYBOOK_S, check=True)
    control = folder / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", r"\g<0>+1", control.read_text()))
    control.write_text(control.read_text().replace("\nDepends: ", "\nDepends: library, "))
    subprocess.run(["dpkg-deb", "-Znone", "--build", folder], capture_output=True, timeout=PLAYBOOK_S, check=True)
    return folder.with_suffix(".deb")


def state(system):
    (group,) = json.loads(system.run("carp-sidecar", "status", "--output", "json"))["groups"]
    return group["state"]


@pytest.fixture
def hosts(tmp_path):
    """The lab, and its two systems by their names in the example's inventory."""
    root = debian("bookworm")
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        systems = {}
        for name, host in (("lb-1", lab["a"]), ("lb-2", lab["b"])):
            (tmp_path / name).mkdir()
            systems[name] = stack.enter_context(Systemd.clean(host, root, tmp_path / name))
            systems[name].run("sh", "-ec", MIRROR)
            ssh = tmp_path / name / "ssh"
            ssh.write_text(SSH.format(log=tmp_path / "ssh.log", pid=systems[name]._init))
            ssh.chmod(0o755)
        yield lab, systems


def test_the_playbook_installs_keeps_the_key_secret_and_upgrades_the_master_last(hosts, tmp_path):
    lab, systems = hosts
    key_file = tmp_path / "kubecarp.key"
    key_file.write_text(f"{KEY}\n")
    package = write_host_packages(tmp_path / "dist").debian_package

    def play(package):
        variables = {
            "kubecarp_package": str(package),
            "kubecarp_key_file": str(key_file),
            "kubecarp_address": VIP4,
            "ansible_connection": "ssh",
            "ansible_user": "root",
            "ansible_python_interpreter": "/usr/bin/python3",
            "ansible_ssh_executable": f"{tmp_path}/{{{{ inventory_hostname }}}}/ssh",
            "ansible_ssh_args": "",
            "ansible_ssh_transfer_method": "piped",
            "ansible_pipelining": True,
        }
        # Ansible gets none of the user's settings, and sees only the lab's network.
        environment = ["env", "-i", f"HOME={tmp_path}", f"PATH={os.environ['PATH']}", "LC_ALL=C.UTF-8"]
        command = ["ansible-playbook", "-vvv", "--diff", "-e", json.dumps(variables)]
        command += ["-i", str(EXAMPLE / "inventory.yaml"), str(EXAMPLE / "playbook.yaml")]
        with_errors = ["sh", "-c", '"$@" 2>&1 | cat', "sh"]
        output = lab.client.namespace.run(*environment, *with_errors, *command, timeout_s=PLAYBOOK_S)
        with (tmp_path / "ansible.log").open("a") as log:
            log.write(output)
        return output

    def assert_succeeded(output):
        assert len(re.findall(r"unreachable=0 +failed=0", output)) == 2, output[-5000:]

    assert_succeeded(play(package))
    assert sorted(state(system) for system in systems.values()) == ["BACKUP", "MASTER"]
    # Ansible orders a group by who answered first, so either host may have been installed first.
    if state(systems["lb-2"]) == "MASTER":
        systems["lb-2"].run("carp-sidecar", "handover", "web")
    assert [state(system) for system in systems.values()] == ["MASTER", "BACKUP"]
    for system in systems.values():
        assert system.run("cat", "/etc/kubecarp/key") == KEY
        assert system.run("stat", "--format=%a %U", "/etc/kubecarp/key") == "600 root"
        assert system.show("UnitFileState") == "enabled"

    assert_succeeded(play(with_later_version(package, tmp_path / "later")))
    started = {name: int(system.show("ExecMainStartTimestampMonotonic")) for name, system in systems.items()}
    assert started["lb-2"] < started["lb-1"], "the master is first in the inventory, and is upgraded last"
    assert [state(system) for system in systems.values()] == ["BACKUP", "MASTER"]
    for system in systems.values():
        assert system.run("dpkg-query", "--show", "kubecarp").endswith("+1")
        assert system.run("dpkg-query", "--show", "library").endswith("1")

    key_file.write_text("77" * 32 + "\n")
    assert re.search(r"fatal: \[lb-1\].*Hosts with different keys", play(package), re.DOTALL)
    assert [system.run("cat", "/etc/kubecarp/key") for system in systems.values()] == [KEY, KEY]

    assert KEY not in (tmp_path / "ansible.log").read_text()
    assert KEY not in (tmp_path / "ssh.log").read_text()
