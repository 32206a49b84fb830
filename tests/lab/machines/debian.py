"""Clean Debian systems, each with the packages that a server has after its installation."""

import shutil
import subprocess
import time
from pathlib import Path

from tools.programs import cache_folder, locked, say

PACKAGES = ("ca-certificates", "iproute2", "procps", "python3", "systemd")
LIMIT_S = 600


def debian(release: str, *extra_packages: str) -> Path:
    """The root folder of a Debian release such as ``bookworm``, made once a week. Do not write to it.

    The lab's hosts reach no package mirror, so a test names in ``extra_packages`` what its commands install.
    """
    extra_packages = ("python3-cryptography", *extra_packages)  # The package of kubecarp depends on it.
    name = "+".join((release, *extra_packages))
    kept = cache_folder(f"debian-{name}-{time.strftime('%G-%V')}")
    kept.parent.mkdir(parents=True, exist_ok=True)
    with locked(cache_folder("debian.lock")):
        if not kept.exists():
            say(f"making a clean Debian {name} (once a week; a minute)")
            for older in cache_folder("").glob(f"debian-{name}-*"):
                shutil.rmtree(older)
            unfinished = kept.with_suffix(".new")
            include = f"--include={','.join((*PACKAGES, *extra_packages))}"
            command = ["mmdebstrap", "--quiet", "--variant=apt", include, release, str(unfinished)]
            subprocess.run(command, timeout=LIMIT_S, check=True)
            unfinished.replace(kept)
    return kept
