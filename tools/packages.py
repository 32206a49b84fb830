"""Builds the files that people install without a container runtime.

These are a Debian package and an RPM of the daemon ``carp-sidecar``, and the plugin
``kubectl-carp`` as a single file. Both packages include the Python libraries that the daemon needs,
except ``cryptography``. That one has compiled code, and gets the distribution's security updates.
"""

import email
import gzip
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from carp_sidecar import __version__
from carp_sidecar.cli import build_parser
from carp_sidecar.console import completion
from tools.closure import closure, roots
from tools.example_config import example_config
from tools.image import DATE, ROOT
from tools.man_pages import man_pages
from tools.programs import ProgramError

DEBIAN = ROOT / "sidecar" / "debian"
RPM = ROOT / "sidecar" / "rpm"
UNIT = ROOT / "examples" / "systemd" / "carp-sidecar.service"
NAME = "carp-sidecar"
PROGRAM = f"usr/sbin/{NAME}"
LIBRARY = "usr/lib/kubecarp"
DOCUMENTATION = "usr/share/doc/kubecarp"
MAINTAINER_SCRIPTS = ("preinst", "postinst", "prerm", "postrm")
SYSTEMS = os.environ.get("SYSTEMS", f"manylinux2014_{os.uname().machine}").split()
"""The platforms of the plugin, which has compiled libraries. Each adds a minute to the build."""
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
ASYNC_CLIENT_PACKAGES = (
    "aiohttp",
    "aiohttp-retry",
    "aiohappyeyeballs",
    "aiosignal",
    "frozenlist",
    "multidict",
    "propcache",
    "yarl",
)
"""Only the asynchronous Kubernetes client needs these, and the plugin does not use it."""
TIMEOUT_S = 300


@contextmanager
def host_files(wheel: Path) -> Iterator[Path]:
    """Provide a temporary root folder with the files that both packages contain."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-files-") as name:
        root = Path(name)
        _install_python_packages(root / LIBRARY, wheel)
        for unused in ("carp_agent", "carp_detour", "carp_operator"):
            shutil.rmtree(root / LIBRARY / unused)
        _copy(UNIT, root / "usr/lib/systemd/system" / UNIT.name)
        for drop_in in ("check-user.conf", "drain.conf", "unrestricted.conf"):
            _copy(UNIT.with_name(drop_in), root / "usr/share/kubecarp" / drop_in)
        for example in (ROOT / "examples" / "routers").glob("*.toml"):
            _copy(example, root / DOCUMENTATION / "examples" / example.name)
        # In /etc, the example could replace a configuration, or claim its address at a start.
        _write(root / DOCUMENTATION / "examples/sidecar.toml", example_config())
        _write(root / DOCUMENTATION / "NEWS.gz", (ROOT / "CHANGELOG.md").read_text())
        for page, text in man_pages(time.strftime("%Y-%m-%d", time.gmtime(DATE))).items():
            _write(root / f"usr/share/man/man{page[-1]}/{page}.gz", text)
        _write(root / "usr/share/bash-completion/completions" / NAME, _completion("bash"))
        yield root


def debian_package(files: Path, target: Path) -> None:
    """Write the Debian package. ``files`` is the folder of ``host_files()``."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-deb-") as name:
        root = Path(name)
        shutil.copytree(files, root, dirs_exist_ok=True)
        control = (DEBIAN / "control").read_text()
        _copy(DEBIAN / NAME, root / PROGRAM, 0o755)
        _copy(DEBIAN / "rtupdate", root / "usr/share/python3/runtime.d/kubecarp.rtupdate", 0o755)
        _copy(DEBIAN / "copyright", root / DOCUMENTATION / "copyright")
        _write(root / DOCUMENTATION / "changelog.gz", _debian_changelog(control))
        _write(root / "usr/share/zsh/vendor-completions" / f"_{NAME}", _completion("zsh"))

        installed = sorted(path for path in root.rglob("*") if path.is_file())
        size_kb = sum(path.stat().st_size for path in installed) // 1024
        generated = f"Version: {__version__}\nInstalled-Size: {size_kb}\n"
        _write(root / "DEBIAN/control", generated + control)
        _write(root / "DEBIAN/md5sums", "".join(_md5_line(path, root) for path in installed))
        for script in MAINTAINER_SCRIPTS:
            _copy(DEBIAN / script, root / "DEBIAN" / script, 0o755)
        _normalize_modes(root)
        _run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", str(root), str(target))


def rpm_package(files: Path, target: Path) -> None:
    """Write the RPM. ``files`` is the folder of ``host_files()``."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-rpm-") as name:
        work = Path(name)
        root = work / "files"
        shutil.copytree(files, root)
        # A shell script finds a Python that is new enough, and runs Debian's launcher with it.
        _copy(RPM / NAME, root / PROGRAM, 0o755)
        _copy(DEBIAN / NAME, root / LIBRARY / NAME)
        _copy(ROOT / "LICENSE", root / "usr/share/licenses/kubecarp/LICENSE")
        _write(root / "usr/share/zsh/site-functions" / f"_{NAME}", _completion("zsh"))
        _normalize_modes(root)
        macros = {
            "kubecarp_version": __version__,
            "kubecarp_files": root,
            "kubecarp_preinst": shutil.copy(DEBIAN / "preinst", work),
            # Without these, rpmbuild would write to the user's home.
            "_topdir": work,
            "_dbpath": work / "database",
        }
        definitions = [f"--define={macro} {value}" for macro, value in macros.items()]
        _run("rpmbuild", "-bb", "--quiet", *definitions, str(RPM / "kubecarp.spec"))
        (package,) = work.glob("RPMS/noarch/*.rpm")
        shutil.copyfile(package, target)


def kubectl_plugin(target: Path) -> None:
    """Write the plugin with all libraries that it needs, for each version in ``PYTHONS``."""
    locked = _run(sys.executable, "tools/closure.py", "kubectl")
    entries = re.split(r"^(?=[a-z])", locked, flags=re.MULTILINE)
    needed = [entry for entry in entries if entry.partition("==")[0] not in ASYNC_CLIENT_PACKAGES]
    with tempfile.NamedTemporaryFile("w", prefix="kubecarp-plugin-", suffix=".lock") as lock:
        lock.write("".join(needed))
        lock.flush()
        _run(
            str(Path(sys.executable).with_name("pex")),
            "--sources-directory=operator",
            "--sources-directory=sidecar",
            "--entry-point=carp_operator.scripts:kubectl_carp",
            f"--requirement={lock.name}",
            "--no-transitive",
            "--no-build",
            *_platforms(),
            "--venv",
            "--sh-boot",
            f"--output-file={target}",
        )


def _platforms() -> list[str]:
    """Return pex's options. Without all three numbers of a version, it cannot read the markers."""
    return [
        f"--platform={system}-cp-{python}.0-cp{python.replace('.', '')}"
        for system in SYSTEMS
        for python in PYTHONS
    ]


def _completion(shell: str) -> str:
    return completion.script(shell, *build_parser())


def _debian_changelog(control: str) -> str:
    """Return a changelog in the format that Debian requires, which points to the real one."""
    maintainer = email.message_from_string(control)["Maintainer"]
    return (
        f"kubecarp ({__version__}) unstable; urgency=medium\n\n"
        f"  * The changes are listed in /{DOCUMENTATION}/NEWS.gz.\n\n"
        f" -- {maintainer}  {time.strftime('%a, %d %b %Y %T +0000', time.gmtime(DATE))}\n"
    )


def _md5_line(path: Path, root: Path) -> str:
    """Return the line of a file in the list that ``dpkg --verify`` reads."""
    digest = hashlib.md5(path.read_bytes(), usedforsecurity=False).hexdigest()
    return f"{digest}  {path.relative_to(root)}\n"


def _install_python_packages(folder: Path, wheel: Path) -> None:
    """Install the wheel, and the included libraries in the versions of requirements.lock."""
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    pip += ["--no-deps", "--no-compile", "--target", str(folder)]
    lock = folder / "libraries.lock"
    included = roots((ROOT / "pyproject.toml").read_text()) - {"cryptography"}
    _write(lock, closure((ROOT / "requirements.lock").read_text(), included))
    _run(*pip, "--only-binary=:all:", "--require-hashes", "-r", str(lock))
    _run(*pip, "--no-index", "--upgrade", str(wheel))
    lock.unlink()
    shutil.rmtree(folder / "bin")
    # This file records the path of the wheel on the build machine.
    for origin in folder.glob("*.dist-info/direct_url.json"):
        origin.unlink()


def _normalize_modes(folder: Path) -> None:
    """Make all files readable for everybody, whatever the umask of the build is."""
    for path in (folder, *folder.rglob("*")):
        is_executable = path.stat().st_mode & 0o100
        path.chmod(0o755 if is_executable else 0o644)


def _write(target: Path, text: str) -> None:
    """Write a text file, and compress it if its name ends in ``.gz``."""
    content = text.encode()
    if target.suffix == ".gz":
        content = gzip.compress(content, mtime=0)
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(content)


def _copy(source: Path, target: Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def _run(*command: str) -> str:
    result = subprocess.run(
        command,
        cwd=ROOT,
        env=os.environ | {"SOURCE_DATE_EPOCH": str(DATE)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    if result.returncode:
        output = result.stderr or result.stdout
        raise ProgramError(f"{Path(command[0]).name} ended with {result.returncode}:\n{output}")
    return result.stdout
