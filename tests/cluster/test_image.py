"""What the image contains, and that each of its programs works with a read-only root and as any user."""

import csv
import json
import os
import re
import shutil
import tempfile
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

import pytest
from packaging.requirements import Requirement

from carp_sidecar import __version__
from lab.hosts.sidecar import MALLOC
from tools.closure import closure, roots
from tools.image import KUBECARP, ROOT, SOURCES, key_of, kubecarp_image
from tools.image_root import ImageRoot
from tools.publishing import REPOSITORY
from tools.sbom import bill_of_materials

pytestmark = [pytest.mark.needs("machines", "buildah", "mmdebstrap"), pytest.mark.timeout(1500)]

LIMIT_MB = 75
"""Compressed, as a node downloads it."""
PACKAGES = Path("opt/kubecarp/lib/python3.15/site-packages")
SCRIPTS = sorted(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"])

IMPORT_ALL = """
import importlib, pkgutil, sys
for name in sys.argv[1:]:
    package = importlib.import_module(name)
    for module in pkgutil.walk_packages(package.__path__, name + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
            print(module.name)
"""
VERSIONS = """
import importlib.metadata, json
print(json.dumps({one.name: one.version for one in importlib.metadata.distributions()}))
"""


@pytest.fixture(scope="module")
def image() -> Iterator[ImageRoot]:
    with tempfile.TemporaryDirectory(prefix="kubecarp-image-") as folder:
        yield ImageRoot(kubecarp_image(), Path(folder))


def test_the_image_has_the_name_that_the_chart_uses(image: ImageRoot) -> None:
    assert image.names == [KUBECARP]
    assert KUBECARP in (f"{REPOSITORY}:{__version__}", f"docker.io/library/{REPOSITORY}:{__version__}")
    assert KUBECARP.startswith(("ghcr.io/", "docker.io/")), "containerd does not complete a short name"


def test_the_image_starts_a_sidecar_and_describes_itself(image: ImageRoot) -> None:
    assert image.config["Entrypoint"] == ["carp-sidecar"]
    assert image.config["Cmd"] == ["run"]
    assert not image.config.get("User")
    environment = dict(entry.split("=", 1) for entry in image.config["Env"])
    assert {"PATH", "PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED"} == environment.keys() - MALLOC.keys()
    assert environment.items() >= MALLOC.items()
    labels = {
        name: text for name, text in image.config["Labels"].items() if name.startswith("org.opencontainers.image.")
    }
    assert labels == {
        "org.opencontainers.image.title": "kubecarp",
        "org.opencontainers.image.description": "Virtual IP addresses that survive the death of their host",
        "org.opencontainers.image.version": __version__,
        "org.opencontainers.image.licenses": "Apache-2.0",
    }


def test_the_image_stays_within_its_size_limit(
    image: ImageRoot, record_property: Callable[[str, object], None]
) -> None:
    sizes = [layer.stat().st_size / 1e6 for layer in image.layers]
    record_property("megabytes", round(sum(sizes)))
    assert sum(sizes) < LIMIT_MB


def test_the_image_contains_nothing_that_only_the_build_needs(image: ImageRoot) -> None:
    patterns = [
        "pip", "pip3*", "ensurepip", "setuptools", "hatchling", "*.whl", "*.deb",
        "bin/*gcc*", "bin/cc", "bin/ld", "bin/make", "bin/git",
        "pip.conf", "ca.crt", "requirements.lock",
        "usr/share/man/*", "usr/share/locale/*", "var/lib/apt/lists/*", "var/log/*",
    ]  # fmt: skip
    paths = [path.relative_to(image.folder) for path in image.folder.rglob("*")]
    assert [str(path) for path in paths if any(map(path.match, patterns))] == []
    documents = {path.name for path in image.folder.glob("usr/share/doc/*/*")}
    assert documents <= {"copyright"}


def test_every_package_is_there_in_its_locked_version_and_no_other(image: ImageRoot) -> None:
    done = image.run("python", "-c", VERSIONS)
    assert done.returncode == 0, done.stderr
    found = {re.sub(r"[-_.]+", "-", name).lower(): version for name, version in json.loads(done.stdout).items()}
    lock = closure((ROOT / "requirements.lock").read_text(), roots((ROOT / "pyproject.toml").read_text(), ["operator"]))
    wanted = [Requirement(line.rstrip(" \\")) for line in lock.splitlines() if "==" in line]
    here = {"sys_platform": "linux", "implementation_name": "cpython", "platform_python_implementation": "CPython"}
    locked = {one.name: str(one.specifier)[2:] for one in wanted if one.marker is None or one.marker.evaluate(here)}
    assert found == locked | {"kubecarp": __version__}


def test_the_bill_of_materials_names_every_package_with_its_version_and_the_hashes_of_the_lock(
    image: ImageRoot,
) -> None:
    bill = bill_of_materials(image.folder, (ROOT / "requirements.lock").read_text())
    parts = {one["purl"]: one for one in bill["components"]}
    assert len(parts) == len(bill["components"])
    done = image.run("python", "-c", VERSIONS)
    python = {re.sub(r"[-_.]+", "-", name).lower(): version for name, version in json.loads(done.stdout).items()}
    assert {f"pkg:pypi/{name}@{version}" for name, version in python.items()} == {
        purl for purl in parts if purl.startswith("pkg:pypi/")
    }
    for name, version in python.items():
        references = parts[f"pkg:pypi/{name}@{version}"].get("externalReferences", [])
        assert [len(one["hashes"]) > 0 for one in references] == ([] if name == "kubecarp" else [True]), name
    assert f"pkg:generic/python@{image.run('python', '--version').stdout.split()[1]}" in parts
    done = image.run("dpkg-query", "--show", "--showformat=${Package} ${Version} ${Architecture}\\n", user=0)
    debian = {tuple(line.split()) for line in done.stdout.splitlines()}
    assert len(debian) > 50
    listed = (re.fullmatch(r"pkg:deb/debian/([^@]+)@([^?]+)\?arch=(\w+)&distro=debian-\d+", purl) for purl in parts)
    assert {tuple(unquote(part) for part in one.groups()) for one in listed if one} == debian


def test_every_module_of_ours_and_of_kopf_can_be_imported(image: ImageRoot) -> None:
    packages = [path.parent for folder in ("operator", "sidecar") for path in (ROOT / folder).glob("*/__init__.py")]
    done = image.run("python", "-c", IMPORT_ALL, *(path.name for path in packages), "kopf")
    assert done.returncode == 0, done.stderr
    here = {
        ".".join(path.relative_to(package.parent).with_suffix("").parts)
        for package in packages
        for path in package.rglob("*.py")
    }
    modules = {name for name in here if not name.endswith(("__init__", "__main__"))}
    assert modules
    assert modules <= set(done.stdout.split())


def test_every_package_is_whole_except_the_asynchronous_twin_of_kubernetes(image: ImageRoot) -> None:
    """pip has recorded the files that it installed. Those outside the folder are commands."""
    folder = image.folder / PACKAGES
    recorded = [
        row[0] for record in folder.glob("*.dist-info/RECORD") for row in csv.reader(record.read_text().splitlines())
    ]
    missing = {name for name in recorded if not name.startswith("../") and not (folder / name).exists()}
    assert missing == {name for name in recorded if name.startswith("kubernetes/aio/")}
    assert missing


def test_a_traceback_shows_the_source_lines(image: ImageRoot) -> None:
    done = image.run(
        "python",
        "-c",
        "from carp_operator.__main__ import main; main(['run', '--vhid-range=x'], standalone_mode=False)",
    )
    frames = re.findall(rf'File "/{PACKAGES}/(carp_operator/\S+)", line (\d+), in \w+\n +(.+)', done.stderr)
    assert frames, done.stderr
    for path, number, shown in frames:
        lines = (ROOT / "operator" / path).read_text().splitlines()
        assert shown == lines[int(number) - 1].strip()


def test_all_code_is_compiled_and_no_start_looks_at_the_source(image: ImageRoot) -> None:
    sources = list((image.folder / PACKAGES).rglob("*.py"))
    assert len(sources) > 500
    for path in sources:
        compiled = path.parent / "__pycache__" / f"{path.stem}.cpython-315.pyc"
        assert compiled.read_bytes()[4:8] == b"\x01\x00\x00\x00", f"{path}: not found by its hash, unchecked (PEP 552)"


def test_a_script_finds_python_at_its_usual_path(image: ImageRoot) -> None:
    done = image.run("/usr/bin/python3", "-c", "import ssl, urllib.request")
    assert (done.returncode, done.stderr) == (0, "")


def test_the_standard_library_is_compiled_too(image: ImageRoot) -> None:
    done = image.run("python", "-v", "-c", "import asyncio, json, ssl, tomllib")
    loaded = re.findall(r"^# code object from '?([^'\n]+)", done.stderr, re.MULTILINE)
    assert len(loaded) > 50
    assert [path for path in loaded if not path.endswith(".pyc")] == []


def test_the_image_has_no_programs_but_ours_and_python(image: ImageRoot) -> None:
    names = sorted(path.name for path in (image.folder / "opt/kubecarp/bin").iterdir())
    assert names == [*SCRIPTS, "python", "python3", "python3.15"]


@pytest.mark.parametrize("user", [pytest.param(0, marks=pytest.mark.acceptance), 65532])
@pytest.mark.parametrize("script", [name for name in SCRIPTS if "complete" not in name])
def test_every_program_starts(image: ImageRoot, script: str, user: int) -> None:
    for option, text in (("--version", __version__), ("--help", "sage:")):
        done = image.run(script, option, user=user)
        assert (done.returncode, done.stderr) == (0, "")
        assert text in done.stdout


def test_shell_completion_works_in_the_image(image: ImageRoot) -> None:
    done = image.run("kubectl_complete-carp", "stat")
    assert done.returncode == 0
    assert "status" in done.stdout


def test_nothing_in_the_image_is_writable(image: ImageRoot) -> None:
    done = image.run("sh", "-c", "touch /opt/kubecarp/new /tmp/new", user=0)
    assert done.returncode != 0
    assert done.stderr.count("Read-only file system") == 2, "the tests here mean something"


def test_the_image_is_not_rebuilt_from_unchanged_sources(image: ImageRoot, monkeypatch: pytest.MonkeyPatch) -> None:
    archive = kubecarp_image()
    built = archive.stat().st_mtime_ns
    monkeypatch.setenv("PATH", "")
    assert kubecarp_image() == archive
    assert archive.stat().st_mtime_ns == built


def test_the_image_depends_on_the_content_of_its_sources_and_not_on_their_times(tmp_path: Path) -> None:
    for name in SOURCES:
        source = ROOT / name
        target = tmp_path / name
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.pyc"))
        else:
            shutil.copyfile(source, target)
    before = key_of(tmp_path)
    assert before == key_of(ROOT)
    module = tmp_path / "sidecar/carp_sidecar/__init__.py"
    os.utime(module, (0, 0))
    assert key_of(tmp_path) == before
    module.write_text(module.read_text() + "\n")
    assert key_of(tmp_path) != before
