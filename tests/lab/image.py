"""The images of a test cluster: that of kubecarp, which ``tools.image`` builds, and those that only tests need.

Run as a program, this module builds the images for a cluster and prints where they are.
"""

__all__ = ["KUBECARP", "PAUSE", "ROOT", "ImageError", "kubecarp_image", "pause_image", "program_image"]

import hashlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

from tools.image import KUBECARP, ROOT, ImageError, cached_archive, commit_layer, kubecarp_image
from tools.programs import find, say, version

PAUSE = "kubecarp.test/pause:1"


def pause_image() -> Path:
    """The archive of PAUSE, in which a container runtime keeps the namespaces of a pod: catatonit, which Podman takes for the same."""
    program = shutil.which("catatonit")
    if program is None:
        raise ImageError("catatonit is not installed. On Debian or Ubuntu: sudo apt-get install catatonit")
    content = hashlib.sha256(Path(program).read_bytes())
    return cached_archive("pause", content.hexdigest()[:12], PAUSE, lambda: _build_pause(program))


def program_image(program: str) -> tuple[str, Path]:
    """Name and archive of an image with nothing in it but one of the programs that are built from Go modules, which its PATH finds."""
    path = find(program)
    if path is None:
        raise ImageError(f"{program} is not built. Build it with: python -m tools.programs {program}")
    image = f"kubecarp.test/{program}:{version(program)}"
    content = hashlib.sha256(path.read_bytes()).hexdigest()[:12]
    entry = ["--entrypoint", json.dumps([f"/{program}"]), "--env", "PATH=/"]
    return image, cached_archive(
        f"scratch-{program}", content, image, lambda: commit_layer(image, path, f"/{program}", *entry)
    )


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
