"""The Debian package works on arm64, where the service's filter meets other system calls than on amd64."""

import shutil
from pathlib import Path

import pytest

from lab.machines.debian_arm64 import run_shell
from lab.programs import package_in_qemu
from tools.release import write_host_packages

LIMIT_S = 1800
# The machine has the files of the packages on which ours depends, but its dpkg has no record of them.
SCRIPT = """
dpkg --install --force-depends /opt/kubecarp.deb
echo "passed: installation"
PYTHONPATH=/usr/lib/kubecarp:/opt python3 -u -m lab.programs.package_in_qemu
"""

pytestmark = [
    pytest.mark.needs("qemu-system-aarch64", "apt-get", "cpio", "dpkg-deb"),
    pytest.mark.timeout(LIMIT_S + 900),
]


def test_the_debian_package_installs_and_two_hosts_fail_over(tmp_path):
    files = tmp_path / "files"
    shutil.copytree(Path(package_in_qemu.__file__).parents[1], files / "lab")
    shutil.copy(write_host_packages(tmp_path / "dist").debian_package, files / "kubecarp.deb")
    said = run_shell(SCRIPT, files, tmp_path, LIMIT_S)
    print(said)
    assert [line for line in said.splitlines() if line.startswith(("machine:", "passed:"))] == [
        "passed: installation",
        "machine: aarch64 with pages of 16384 bytes",
        "passed: handover",
        "passed: death",
    ]
