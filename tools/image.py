"""Builds container images as archives for `ctr images import`, `docker load`, Podman and k3s.

buildah builds kubecarp's image from the same Dockerfile that users build with Docker. The base
image is pulled, or made with mmdebstrap if no registry can be reached.

The archives are cached outside the source tree, under a hash of their sources. buildah's layers are
cached there too, so a change of our sources does not install every package again. Your own images
are not touched.
"""

import gzip
import hashlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, Any

from carp_sidecar import __version__
from tools.base_images import base_images, stand_in_arguments
from tools.programs import ProgramError, cache_folder, locked, say
from tools.publishing import REPOSITORY

ROOT = Path(__file__).resolve().parents[1]


def full_name(repository: str, tag: str) -> str:
    """Return the name that a container runtime gives to an image of the chart."""
    prefix = "" if "/" in repository else "docker.io/library/"
    return f"{prefix}{repository}:{tag}"


KUBECARP = full_name(REPOSITORY, __version__)
"""The full name of the chart's image in a container runtime."""

SOURCES = (
    "Dockerfile",
    ".dockerignore",
    "LICENSE",
    "README.md",
    "pyproject.toml",
    "requirements.lock",
    "tools/closure.py",
    "operator",
    "sidecar",
)
"""Every file and folder that goes into the image."""
BASE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
BUNDLES = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]

OCI = "application/vnd.oci.image"
GZIP_LEVEL = 6
"""Level 9 takes several times as long, and saves almost nothing."""

KEPT_ARCHIVES = 3
"""Archives of older sources stay in the cache, because another worktree may need them."""
LAYER_CACHE_DAYS = 7
LAYERS_LIMIT_MB = 3000
"""If buildah's layers grow beyond this size, they are deleted and built again as needed."""
SPACE_MB = 1500
"""The disk space that a build without cached layers needs."""
DATE = 1580601600
"""2020-02-02, the date of every file in our archives and wheels. It makes builds reproducible."""
PULL_LIMIT_S = 60
STEP_LIMIT_S = 300
BUILD_LIMIT_S = 1200


class ImageError(Exception):
    """An image cannot be built. The message says what to do."""


def kubecarp_image(source: Path = ROOT, name: str = KUBECARP) -> Path:
    """Return the archive of the image ``name``, and build it from ``source`` if necessary."""
    # Images of other trees, such as earlier releases, are cached separately. Otherwise new builds
    # of this tree would evict them.
    kind = "image" if source == ROOT else "other"
    # The archive contains the name, so the same source under another name needs its own archive.
    key = f"{key_of(source)}-{_week()}-{hashlib.sha256(name.encode()).hexdigest()[:6]}"
    return cached_archive(kind, key, name, lambda: _build_kubecarp(source, name))


def _week() -> str:
    """Return the year and week. Images are built again each week for Debian's security updates."""
    return time.strftime("%G-%V")


def key_of(tree: Path) -> str:
    """Return the cache key of the image of ``tree``: a hash of its sources' names and contents."""
    content = hashlib.sha256(os.uname().machine.encode())
    for name in SOURCES:
        source = tree / name
        if source.is_file():
            files = [source]
        else:
            files = sorted(path for path in source.rglob("*") if path.is_file())
        for file in files:
            if "__pycache__" not in file.parts:
                content.update(f"{file.relative_to(tree)} {file.stat().st_size}\n".encode())
                content.update(file.read_bytes())
    return content.hexdigest()[:12]


def cached_archive(kind: str, key: str, image: str, build: Callable[[], None]) -> Path:
    """Return a cached archive, and call ``build`` if it is missing. Other callers wait for that."""
    archive = cache_folder(f"{kind}-{key}") / "oci.tar"
    if archive.exists():
        return archive
    archive.parent.mkdir(parents=True, exist_ok=True)
    with locked(cache_folder("buildah.lock")):
        if not archive.exists():
            _check_machine()
            say(
                f"building the image {image} "
                "(once; a minute or two the first time, seconds after a change)"
            )
            started = time.monotonic()
            build()
            unfinished = archive.with_suffix(".new")
            unfinished.unlink(missing_ok=True)
            _save(image, unfinished)
            unfinished.replace(archive)
            _remove_old_archives(kind)
            took_s = time.monotonic() - started
            size_mb = archive.stat().st_size / 1e6
            say(f"{image} is ready after {took_s:.0f} s: {archive} ({size_mb:.0f} MB)")
    return archive


def _save(image: str, target: Path) -> None:
    """Write the format that `docker save` has written since Docker 25.

    It is an OCI layout with compressed layers. containerd and Podman read index.json, and older
    versions of Docker read manifest.json. buildah could write the layout, but it would compress the
    unchanged layers again each time.
    """
    with tempfile.TemporaryDirectory(prefix="layout-", dir=target.parent) as folder:
        exported = Path(folder) / "exported"
        layout = Path(folder) / "layout"
        _buildah(
            "push", "--quiet", "--format=oci", "--disable-compression", image, f"dir:{exported}"
        )
        manifest = json.loads((exported / "manifest.json").read_text())
        _add_blob(layout, (exported / _hash(manifest["config"])).read_bytes())
        with ThreadPoolExecutor() as threads:
            layers = threads.map(
                _compressed, [exported / _hash(layer) for layer in manifest["layers"]]
            )
            manifest["layers"] = [
                {"mediaType": f"{OCI}.layer.v1.tar+gzip"} | _add_blob(layout, layer)
                for layer in layers
            ]
        names = {
            "org.opencontainers.image.ref.name": image.rpartition(":")[2],
            "io.containerd.image.name": image,
        }
        descriptor = {"mediaType": f"{OCI}.manifest.v1+json", "annotations": names}
        descriptor |= _add_blob(layout, json.dumps(manifest).encode())
        docker_manifest = {
            "Config": _blob(manifest["config"]),
            "RepoTags": [image],
            "Layers": [_blob(layer) for layer in manifest["layers"]],
        }
        (layout / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))
        (layout / "index.json").write_text(
            json.dumps({"schemaVersion": 2, "manifests": [descriptor]})
        )
        (layout / "manifest.json").write_text(json.dumps([docker_manifest]))
        with target.open("wb") as file:
            write_tar(file, layout)


def _compressed(layer: Path) -> bytes:
    """Compress a layer, or read the result from the cache. A layer's file name is its hash."""
    cached = cache_folder("buildah") / "compressed" / layer.name
    if cached.exists():
        return cached.read_bytes()
    content = gzip.compress(layer.read_bytes(), compresslevel=GZIP_LEVEL, mtime=0)
    cached.parent.mkdir(exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=cached.parent, delete=False) as unfinished:
        unfinished.write(content)
    Path(unfinished.name).replace(cached)
    return content


def _add_blob(layout: Path, content: bytes) -> dict[str, Any]:
    """Store a blob in an OCI layout, and return its digest and size."""
    descriptor = {"digest": f"sha256:{hashlib.sha256(content).hexdigest()}", "size": len(content)}
    path = layout / _blob(descriptor)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return descriptor


def _hash(descriptor: dict[str, str]) -> str:
    return descriptor["digest"].partition(":")[2]


def _blob(descriptor: dict[str, Any]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def write_tar(file: IO[bytes], folder: Path, prefix: str = "") -> None:
    """Pack a folder without its hidden files. The bytes depend only on names and contents."""
    with tarfile.open(fileobj=file, mode="w") as tar:
        for path in sorted(path for path in folder.rglob("[!.]*") if path.is_file()):
            member = tarfile.TarInfo(f"{prefix}{path.relative_to(folder)}")
            member.size = path.stat().st_size
            member.mtime = DATE
            with path.open("rb") as content:
                tar.addfile(member, content)


def _check_machine() -> None:
    if missing := [name for name in ("buildah", "mmdebstrap") if shutil.which(name) is None]:
        raise ImageError(
            f"not installed: {', '.join(missing)}. "
            f"On Debian or Ubuntu: sudo apt-get install {' '.join(missing)}"
        )
    if os.geteuid():
        raise ImageError("images are built as root: use sudo")
    layers = cache_folder("buildah")
    if layers.exists() and _megabytes(layers) > LAYERS_LIMIT_MB:
        subprocess.run(
            ["umount", "--quiet", "--lazy", layers / "root" / "overlay"],
            timeout=STEP_LIMIT_S,
            check=False,
        )
        # A deletion that is interrupted would leave a storage with incomplete layers.
        discarded = cache_folder("buildah.old")
        shutil.rmtree(discarded, ignore_errors=True)
        shutil.rmtree(layers.rename(discarded))
    free = shutil.disk_usage(cache_folder("")).free // 10**6
    if free < SPACE_MB:
        raise ImageError(
            f"an image needs {SPACE_MB} MB of free disk, and {cache_folder('')} has {free} MB. "
            "Free some, or set XDG_CACHE_HOME"
        )


def _megabytes(folder: Path) -> int:
    result = subprocess.run(
        ["du", "-sm", folder], capture_output=True, text=True, timeout=STEP_LIMIT_S, check=True
    )
    return int(result.stdout.split()[0])


def _remove_old_archives(kind: str) -> None:
    folders = sorted(cache_folder("").glob(f"{kind}-*"), key=lambda path: path.stat().st_mtime)
    for folder in folders[:-KEPT_ARCHIVES]:
        shutil.rmtree(folder)


def _build_kubecarp(source: Path, name: str) -> None:
    for base in base_images((source / "Dockerfile").read_text()):
        marker = cache_folder("buildah") / f"{base.rpartition('/')[2]}-{_week()}"
        if not marker.exists():
            _make_base(base)
            marker.touch()
    with tempfile.TemporaryDirectory(prefix="certificates-", dir=cache_folder("")) as folder:
        options = [
            "--layers",
            f"--cache-ttl={LAYER_CACHE_DAYS * 24}h",
            "--pull=never",
            "--tag",
            name,
        ]
        bundles = [os.environ.get("PIP_CERT"), *BUNDLES]
        bundle = next((path for path in bundles if path and Path(path).exists()), None)
        if bundle:
            # Mount at /mnt, which every base image has. A new mount point would stay in the image.
            shutil.copy(bundle, Path(folder) / "ca.crt")
            options += [f"--volume={folder}:/mnt:ro", "--build-arg=PIP_CERT=/mnt/ca.crt"]
        if index := os.environ.get("PIP_INDEX_URL"):
            options.append(f"--build-arg=PIP_INDEX_URL={index}")
        _buildah("build", *options, str(source), limit_s=BUILD_LIMIT_S)


def _make_base(image: str) -> None:
    """Pull a base image, or else make a similar one with mmdebstrap."""
    try:
        _buildah("pull", "--quiet", image, limit_s=PULL_LIMIT_S)
    except ImageError:
        say(f"{image} cannot be pulled; mmdebstrap makes a similar image (half a minute)")
    else:
        return
    with tempfile.TemporaryDirectory(prefix="base-", dir=cache_folder("")) as folder:
        system = Path(folder) / "system.tar"
        try:
            arguments = stand_in_arguments(image, Path(folder))
        except ProgramError as error:
            raise ImageError(str(error)) from error
        _run("mmdebstrap", "--quiet", *arguments, str(system))
        commit_layer(image, system, "/", "--cmd", "bash", "--env", f"PATH={BASE_PATH}")


def commit_layer(image: str, source: Path, target: str, *configuration: str) -> None:
    """Create an image whose only layer has ``source`` at the path ``target``.

    ``configuration`` are arguments for `buildah config`.
    """
    container = _buildah("from", "scratch")
    _buildah("add", "--quiet", container, str(source), target)
    _buildah("config", *configuration, container)
    _buildah("commit", "--quiet", "--rm", container, image)


def _buildah(*arguments: str, limit_s: float = STEP_LIMIT_S) -> str:
    """Run buildah with a separate storage folder in our cache."""
    layers = cache_folder("buildah")
    return _run(
        "buildah",
        "--root",
        str(layers / "root"),
        "--runroot",
        str(layers / "run"),
        *arguments,
        limit_s=limit_s,
    )


def _run(*command: str, limit_s: float = STEP_LIMIT_S) -> str:
    """Run a program and return its output. The steps of a build are reported as they begin."""
    environment = os.environ | {"BUILDAH_ISOLATION": "chroot", "STORAGE_DRIVER": "overlay"}
    program = subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        start_new_session=True,
    )
    timer = threading.Timer(limit_s, os.killpg, (program.pid, signal.SIGKILL))
    timer.start()
    lines = []
    with program:
        assert program.stdout
        try:
            for line in program.stdout:
                lines.append(line.rstrip())
                if " STEP " in line:
                    say(f"  {lines[-1][:110]}")
        except BaseException:
            os.killpg(program.pid, signal.SIGKILL)
            raise
        finally:
            timer.cancel()
    code = program.returncode
    if code:
        ending = (
            f"was ended after {limit_s:.0f} s" if code == -signal.SIGKILL else f"ended with {code}"
        )
        raise ImageError("\n".join([f"{command[0]} {ending}:", *lines[-20:]]))
    return "\n".join(lines).strip()
