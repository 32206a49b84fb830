"""Makes what people install without a container runtime: a Debian package of the sidecar, and kubectl-carp as a single file."""

__all__ = ["debian_package", "kubectl_plugin"]

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from carp_sidecar import __version__
from tools.image import DATE, ROOT
from tools.programs import ProgramError

DEBIAN = ROOT / "sidecar" / "debian"
UNIT = ROOT / "examples" / "systemd" / "carp-sidecar.service"
PROGRAM, LIBRARY, DOCUMENTATION = (
    "usr/sbin/carp-sidecar",
    "usr/lib/kubecarp",
    "usr/share/doc/kubecarp",
)
SCRIPTS = ("postinst", "prerm", "postrm")
SYSTEMS = os.environ.get("SYSTEMS", f"manylinux2014_{os.uname().machine}").split()
"""Where the plugin runs, because some of its packages are compiled. For each more, it takes a minute longer."""
PYTHONS = ("311", "312", "313", "314")
UNUSED = (
    "aiohttp",
    "aiohttp-retry",
    "aiohappyeyeballs",
    "aiosignal",
    "frozenlist",
    "multidict",
    "propcache",
    "yarl",
)
"""Packages of the asynchronous client of Kubernetes."""
LIMIT_S = 300


def debian_package(wheel: Path, target: Path) -> None:
    """Write the package. It holds the Python packages that the sidecar needs, so it depends on Debian's Python alone."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-deb-") as name:
        folder = Path(name)
        _install_python_packages(folder / LIBRARY, wheel)
        for unused in ("carp_agent", "carp_detour", "carp_operator"):
            shutil.rmtree(folder / LIBRARY / unused)
        _copy(DEBIAN / "carp-sidecar", folder / PROGRAM, 0o755)
        _copy(DEBIAN / "rtupdate", folder / "usr/share/python3/runtime.d/kubecarp.rtupdate", 0o755)
        _copy(UNIT, folder / "usr/lib/systemd/system" / UNIT.name)
        _copy(ROOT / "LICENSE", folder / DOCUMENTATION / "copyright")
        for example in (ROOT / "examples" / "routers").glob("*.toml"):
            _copy(example, folder / DOCUMENTATION / "examples" / example.name)
        for script in SCRIPTS:
            _copy(DEBIAN / script, folder / "DEBIAN" / script, 0o755)
        size_kb = sum(path.stat().st_size for path in folder.rglob("*") if path.is_file()) // 1024
        control = (DEBIAN / "control").read_text()
        (folder / "DEBIAN" / "control").write_text(
            f"Version: {__version__}\nInstalled-Size: {size_kb}\n{control}"
        )
        _open_to_everybody(folder)
        _run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", str(folder), str(target))


def kubectl_plugin(target: Path) -> None:
    """Write the plugin with all packages that it needs, for each Python from 3.11 to 3.14."""
    wanted = re.split(
        r"^(?=[a-z])", _run(sys.executable, "tools/closure.py", "kubectl"), flags=re.MULTILINE
    )
    with tempfile.NamedTemporaryFile("w", prefix="kubecarp-plugin-", suffix=".lock") as lock:
        lock.write("".join(entry for entry in wanted if entry.partition("==")[0] not in UNUSED))
        lock.flush()
        ours = [
            "--sources-directory=operator",
            "--sources-directory=sidecar",
            "--entry-point=carp_operator.scripts:kubectl_carp",
        ]
        packages = [f"--requirement={lock.name}", "--no-transitive", "--no-build", *_platforms()]
        _run(
            str(Path(sys.executable).with_name("pex")),
            *ours,
            *packages,
            "--venv",
            "--sh-boot",
            f"--output-file={target}",
        )


def _platforms() -> list[str]:
    return [
        f"--platform={system}-cp-{python}-cp{python}" for system in SYSTEMS for python in PYTHONS
    ]


def _install_python_packages(folder: Path, wheel: Path) -> None:
    """Install the wheel and the locked packages that it needs."""
    pip = [
        sys.executable,
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
        "--no-deps",
        "--no-compile",
    ]
    lock = folder / "wanted.lock"
    folder.mkdir(parents=True, exist_ok=True)
    lock.write_text(_run(sys.executable, "tools/closure.py"))
    _run(*pip, "--target", str(folder), "--only-binary=:all:", "--require-hashes", "-r", str(lock))
    _run(*pip, "--target", str(folder), "--no-index", "--upgrade", str(wheel))
    lock.unlink()
    shutil.rmtree(folder / "bin")
    for origin in folder.glob("*.dist-info/direct_url.json"):
        origin.unlink()  # names a folder of this machine


def _open_to_everybody(folder: Path) -> None:
    """The modes in a package must not depend on the umask of the build."""
    for path in (folder, *folder.rglob("*")):
        is_executable = path.stat().st_mode & 0o100
        path.chmod(0o755 if is_executable else 0o644)


def _copy(source: Path, target: Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def _run(*command: str) -> str:
    environment = os.environ | {"SOURCE_DATE_EPOCH": str(DATE)}
    done = subprocess.run(
        command,
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    if done.returncode:
        raise ProgramError(
            f"{Path(command[0]).name} ended with {done.returncode}:\n{done.stderr or done.stdout}"
        )
    return done.stdout
