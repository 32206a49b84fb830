"""The images of a test cluster: that of kubecarp, which ``tools.image`` builds, and those that only tests need.

Run as a program, this module builds the images for a cluster and prints where they are.
"""

__all__ = [
    "BUSYBOX",
    "KUBECARP",
    "PAUSE",
    "ROOT",
    "ImageError",
    "busybox_image",
    "kubecarp_image",
    "pause_image",
    "program_image",
    "released_image",
]

import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from carp_sidecar import __version__
from lab.machines.debian_packages import unpacked
from tools.image import KUBECARP, ROOT, ImageError, cached_archive, commit_layer, full_name, kubecarp_image
from tools.programs import find, say, version

PAUSE = "kubecarp.test/pause:1"
BUSYBOX = "docker.io/library/busybox:1.37"


def pause_image() -> Path:
    """The archive of PAUSE, whose process holds the namespaces of a pod. It is catatonit, as in Podman."""
    program = shutil.which("catatonit")
    if program is None:
        raise ImageError("catatonit is not installed. On Debian or Ubuntu: sudo apt-get install catatonit")
    content = hashlib.sha256(Path(program).read_bytes())
    return cached_archive("pause", content.hexdigest()[:12], PAUSE, lambda: _build_pause(program))


def busybox_image() -> Path:
    """The archive of BUSYBOX, which the guides name. It is made from Debian's build of that version."""
    return cached_archive("busybox", "debian-13-with-grep", BUSYBOX, _build_busybox)


def released_image(tree: Path) -> Path:
    """The archive of an unpacked earlier release, under the name that its chart asks for."""
    path = tree / "charts/kubecarp/Chart.yaml"
    chart = yaml.safe_load(path.read_text())
    if chart["appVersion"] == __version__:  # Between two releases, both images would have the same tag.
        chart["appVersion"] += "-released"
        path.write_text(yaml.safe_dump(chart))
    values = yaml.safe_load(path.with_name("values.yaml").read_text())
    return kubecarp_image(tree, full_name(values["image"]["repository"], chart["appVersion"]))


def program_image(program: str, path: Path | None = None) -> tuple[str, Path]:
    """The name and archive of an image that has one Go program in its PATH. ``path`` overrides the usual executable."""
    tag = "custom" if path else version(program)
    path = path or find(program)
    if path is None:
        raise ImageError(f"{program} is not built. Build it with: python -m tools.programs {program}")
    image = f"kubecarp.test/{program}:{tag}"
    content = hashlib.sha256(path.read_bytes()).hexdigest()[:12]
    return image, cached_archive(
        f"program-{program}", f"{content}-{tag}", image, lambda: _build_program(image, program, path)
    )


def _build_program(image: str, program: str, path: Path) -> None:
    """The programs of conda-forge need no library, but the kernel cannot start them without the dynamic loader."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        root.chmod(0o755)
        shutil.copy(path, root / program)
        for loader in [*Path("/lib64").glob("ld-linux*"), *Path("/lib").glob("ld-linux*")]:
            (root / loader.parent.name).mkdir(exist_ok=True)
            shutil.copy(loader, root / loader.parent.name)
        commit_layer(image, root, "/", "--entrypoint", json.dumps([f"/{program}"]), "--env", "PATH=/")


def _build_busybox() -> None:
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(unpacked(13, "busybox-static", with_needs="busybox") / "usr/bin/busybox", folder)
        for applet in ("sh", "nc", "grep", "ping", "sleep"):
            Path(folder, applet).symlink_to("busybox")
        commit_layer(BUSYBOX, Path(folder), "/bin", "--env", "PATH=/bin")


def _build_pause(program: str) -> None:
    commit_layer(PAUSE, Path(program), "/pause", "--entrypoint", '["/pause", "-P"]', "--user", "65535:65535")


def main() -> int:
    """0 when both images are there."""
    try:
        for archive in (kubecarp_image(), pause_image()):
            print(f"{archive.stat().st_size / 1e6:6.1f} MB  {archive}")
    except (ImageError, OSError, subprocess.SubprocessError) as error:
        say(str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
