"""What the Debian package needs no system for. tests/cluster/test_packages.py installs it."""

import os
import shutil
import subprocess

import pytest

from tools import packages


@pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="dpkg-deb makes the package")
def test_the_modes_in_the_package_do_not_depend_on_the_umask(tmp_path, monkeypatch):
    def install(folder, _wheel):
        for name in ("carp_agent", "carp_detour", "carp_operator", "carp_sidecar"):
            (folder / name).mkdir(parents=True)
            (folder / name / "__init__.py").touch()

    monkeypatch.setattr(packages, "_install_python_packages", install)
    before = os.umask(0o077)
    try:
        packages.debian_package(tmp_path / "wheel", tmp_path / "deb")
    finally:
        os.umask(before)
    listing = subprocess.run(
        ["dpkg-deb", "--contents", tmp_path / "deb"], capture_output=True, text=True, timeout=30, check=True
    ).stdout
    modes = {line.split()[-1]: line.split()[0] for line in listing.splitlines()}
    assert set(modes.values()) == {"drwxr-xr-x", "-rwxr-xr-x", "-rw-r--r--"}
    assert modes["./usr/sbin/carp-sidecar"] == "-rwxr-xr-x"
