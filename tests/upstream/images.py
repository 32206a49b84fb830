"""Builds stand-ins for the images that Kubernetes' tests start, because the nodes reach no registry."""

import hashlib
import re
import shutil
import subprocess
import sysconfig
import tempfile
from pathlib import Path

from lab.clusters.image import PAUSE, program_image
from lab.machines.debian_programs import unpacked
from tools.image import cached_archive, commit_layer
from tools.programs import find, version

AGNHOST = "kubecarp.test/agnhost:1"
BAD_PACKETS = "regression-issue-74839"
"""The server that sends packets outside the TCP window."""
ALIASES = {
    "registry.k8s.io/e2e-test-images/agnhost:2.56": AGNHOST,
    "registry.k8s.io/e2e-test-images/busybox:1.37.0-1": AGNHOST,
    f"registry.k8s.io/e2e-test-images/{BAD_PACKETS}:1.2": f"kubecarp.test/{BAD_PACKETS}:{version(BAD_PACKETS)}",
    "registry.k8s.io/pause:3.10.1": PAUSE,
}
"""Our image for each name that the tests use. After an update of the Go module, `e2e --list-images` has the names."""
PACKAGES = ("bash", "busybox", "curl", "netcat-openbsd", "wget")
TOOLS = {"sh": "bash", "bash": "bash", "busybox": "busybox", "curl": "curl", "nc": "nc.openbsd", "wget": "wget"}
"""The commands that the tests run in pods, and Debian's name for each. BusyBox provides the others."""


def archives():
    """Return the archives that the nodes need in addition to the usual ones."""
    content = hashlib.sha256(find("agnhost").read_bytes() + Path(__file__).read_bytes())
    agnhost = cached_archive("agnhost", content.hexdigest()[:12], AGNHOST, _build_agnhost)
    return [agnhost, program_image(BAD_PACKETS)[1]]


def _build_agnhost():
    debian = unpacked(*PACKAGES)
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        root.chmod(0o755)
        for name in ("bin", "etc", "tmp"):
            (root / name).mkdir()
        # The tests expect the wget of BusyBox, which does not retry. Debian's build of it crashes on the option -T.
        (root / "etc/wgetrc").write_text("tries = 1\n")
        shutil.copy(find("agnhost"), root)
        for command, name in TOOLS.items():
            program = shutil.copy(next(debian.glob(f"**/bin/{name}")), root / "bin" / command)
            _copy_libraries(program, debian, root)
        for applet in set(_output(root / "bin/busybox", "--list").split()) - set(TOOLS):
            (root / "bin" / applet).symlink_to("busybox")
        commit_layer(AGNHOST, root, "/", "--entrypoint", '["/agnhost"]', "--cmd", "pause", "--env", "PATH=/bin:/")


def _copy_libraries(program, debian, root):
    """Copy a program's libraries to ``root``. They come from the unpacked packages or from this machine."""
    folders = [f"{debian}/{folder}/{sysconfig.get_config_var('MULTIARCH')}" for folder in ("usr/lib", "lib")]
    for library in re.findall(r"/\S+", _output("env", f"LD_LIBRARY_PATH={':'.join(folders)}", "ldd", program)):
        target = root / library.removeprefix(str(debian)).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, target)


def _output(*argv):
    return subprocess.run(argv, capture_output=True, text=True, timeout=60, check=True).stdout
