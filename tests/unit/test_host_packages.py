"""The parts of the Debian package and the RPM that can be tested without installing them.

tests/acceptance/test_package_installation.py installs both.
"""

import os
import shutil
import subprocess
import sys

import argparse_manpage
import pytest
import shtab

from carp_sidecar.cli import build_parser
from tools import packages, release
from tools.man_pages import man_pages
from tools.programs import ProgramError


def write_script(path, body):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


def run_script(script, *arguments, programs):
    """Run a shell script that finds no programs other than those in the folder ``programs``."""
    command = ["/bin/sh", script, *arguments]
    return subprocess.run(command, env={"PATH": str(programs)}, capture_output=True, text=True, timeout=30, check=False)


@pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="dpkg-deb makes the package")
def test_the_debian_package_has_its_files_with_modes_that_do_not_depend_on_the_umask(tmp_path, monkeypatch):
    def install(folder, _wheel):
        for name in ("carp_agent", "carp_detour", "carp_operator", "carp_sidecar"):
            (folder / name).mkdir(parents=True)
            (folder / name / "__init__.py").touch()

    monkeypatch.setattr(packages, "_install_python_packages", install)
    before = os.umask(0o077)
    try:
        with packages.host_files(tmp_path / "wheel") as files:
            packages.debian_package(files, tmp_path / "deb")
    finally:
        os.umask(before)
    listing = subprocess.run(
        ["dpkg-deb", "--contents", tmp_path / "deb"], capture_output=True, text=True, timeout=30, check=True
    ).stdout
    modes = {line.split()[-1]: line.split()[0] for line in listing.splitlines()}
    assert set(modes.values()) == {"drwxr-xr-x", "-rwxr-xr-x", "-rw-r--r--"}
    assert modes["./usr/sbin/carp-sidecar"] == "-rwxr-xr-x"
    assert "./usr/share/man/man8/carp-sidecar.8.gz" in modes
    assert "./usr/share/man/man5/sidecar.toml.5.gz" in modes
    assert "./usr/share/doc/kubecarp/examples/sidecar.toml" in modes
    assert [name for name in modes if "unrestricted" in name] == ["./usr/share/kubecarp/unrestricted.conf"]
    assert [name for name in modes if "drain.conf" in name] == ["./usr/share/kubecarp/drain.conf"]
    assert [name for name in modes if "check-user" in name] == ["./usr/share/kubecarp/check-user.conf"]
    assert "./etc/" not in modes, "an installation must not bring or replace a configuration"
    assert "./usr/share/bash-completion/completions/carp-sidecar" in modes
    assert "./usr/share/zsh/vendor-completions/_carp-sidecar" in modes


def test_the_man_pages_have_every_command_and_option():
    pages = {name: text.replace("\\-", "-") for name, text in man_pages("2020-02-02").items()}
    overview = pages.pop("carp-sidecar.8")
    assert ".SH EXIT CODES" in overview
    for command, parser in build_parser()[1].items():
        assert f".BR carp-sidecar-{command} (8)" in overview
        options = pages[f"carp-sidecar-{command}.8"].partition(".SH OPTIONS")[2]
        assert all(f"\\fB{option}\\fR" in options for action in parser._actions for option in action.option_strings)


def test_the_man_pages_do_not_depend_on_the_width_or_colors_of_the_terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "200")
    wide = man_pages("2020-02-02")
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setenv("PYTHON_COLORS", "1")
    assert man_pages("2020-02-02") == wide


def test_building_the_packages_needs_only_the_extra_packages(tmp_path):
    """`make deb` installs only that extra, and what builds the wheel."""
    for library in (argparse_manpage, shtab):
        (tmp_path / library.__name__).symlink_to(library.__path__[0])
    subprocess.run(
        [sys.executable, "-S", "-m", "tools.release", "--help"],
        cwd=packages.ROOT,
        env={"PYTHONPATH": f"sidecar:{tmp_path}"},
        capture_output=True,
        timeout=120,
        check=True,
    )


def test_a_missing_rpmbuild_is_reported_with_its_package(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ProgramError, match="Install the package rpm"):
        release.write_host_packages(tmp_path, ["rpm"])


@pytest.mark.parametrize(
    "bits, action, is_refused",
    [(32, "install", True), (32, "1", True), (32, "upgrade", False), (32, "2", False), (64, "install", False)],
)
def test_a_first_installation_on_32_bits_is_refused(tmp_path, bits, action, is_refused):
    write_script(tmp_path / "getconf", f'[ "$1" = LONG_BIT ] && echo {bits}')
    result = run_script(packages.DEBIAN / "preinst", action, programs=tmp_path)
    assert result.returncode == int(is_refused)
    assert ("Install the 64-bit edition" in result.stderr) == is_refused


def run_rpm_launcher(folder, *pythons):
    for python in pythons:
        write_script(folder / "bin" / python, f'printf "%s\\n" {python} "$@"')
    launcher = folder / "launcher"
    launcher.write_text((packages.RPM / "carp-sidecar").read_text().replace("/usr/bin/", f"{folder}/bin/"))
    return run_script(launcher, "demote", "*", programs=folder / "bin")


@pytest.mark.parametrize("python", ["python3.11", "python3.12", "python3.20"])
def test_the_launcher_of_the_rpm_skips_older_pythons(tmp_path, python):
    result = run_rpm_launcher(tmp_path, "python3", "python3.6", "python3.9", "python3.10", python)
    assert result.stdout.splitlines() == [python, "-I", "/usr/lib/kubecarp/carp-sidecar", "demote", "*"]


@pytest.mark.parametrize("others, chosen", [(["python3.12"], "python3.12"), ([], "python3.11")])
def test_the_launcher_of_the_rpm_prefers_a_python_with_cryptography(tmp_path, others, chosen):
    write_script(tmp_path / "bin/python3.11", '[ "$3" != "import cryptography" ] && echo python3.11')
    assert run_rpm_launcher(tmp_path, *others).stdout.splitlines()[0] == chosen


def test_a_failed_restart_does_not_fail_an_upgrade_of_the_debian_package(tmp_path):
    for program, code in (("py3compile", 0), ("systemctl", 0), ("deb-systemd-invoke", 1)):
        write_script(tmp_path / program, f"exit {code}")
    script = tmp_path / "postinst"
    script.write_text((packages.DEBIAN / "postinst").read_text().replace("/run/systemd/system", "/"))
    result = run_script(script, "configure", programs=tmp_path)
    assert result.returncode == 0
    assert "did not restart" in result.stderr


def test_the_launcher_of_the_rpm_says_how_to_get_python(tmp_path):
    result = run_rpm_launcher(tmp_path, "python3", "python3.9")
    assert result.returncode == 2
    assert "dnf install python3.12" in result.stderr
    assert "zypper install python311" in result.stderr
