"""`make release` writes the files that a user installs: image, chart, manifest, packages and checksums.

The tests of the cluster layer and `make cluster` install these files too. The same sources give the same bytes, except for the image, which
is built again each week with Debian's current packages.
"""

__all__ = ["CHART", "NAMESPACE", "Release", "write_host_packages", "write_release"]

import argparse
import gzip
import hashlib
import io
import json
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from carp_sidecar import __version__
from tools.image import DATE, ROOT, ImageError, kubecarp_image, write_tar
from tools.packages import debian_package, kubectl_plugin
from tools.programs import ProgramError, build, find, say
from tools.sbom import materials_of

DIST = ROOT / "dist"
CHART = ROOT / "charts" / "kubecarp"
NAME = f"kubecarp-{__version__}"
CHECKSUMS = "SHA256SUMS"
NAMESPACE = "kubecarp-system"
HEADER = f"""\
# kubecarp {__version__}. To install or upgrade: kubectl apply -f {NAME}.yaml
# `kubectl delete -f` removes the CRDs too, and with them every CarpGroup.
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
  labels:
    # Node pods use the network and a folder of the node.
    pod-security.kubernetes.io/enforce: privileged
"""
HELM_LABELS = re.compile(r"^ +(app\.kubernetes\.io/managed-by|helm\.sh/chart): .*\n", re.MULTILINE)
OLDEST_KUBERNETES = "1.31.0"
"""Helm 3.15 and older would render the chart for a version that it refuses."""
LIMIT_S = 120


@dataclass(frozen=True, slots=True)
class Release:
    """The files of one version."""

    folder: Path

    @property
    def image(self) -> Path:
        """For `ctr images import`, `docker load`, Podman and k3s."""
        return self.folder / f"{NAME}-image.tar"

    @property
    def chart(self) -> Path:
        """For `helm install`."""
        return self.folder / f"{NAME}.tgz"

    @property
    def manifest(self) -> Path:
        """For `kubectl apply`: the chart with its default values."""
        return self.folder / f"{NAME}.yaml"

    @property
    def wheel(self) -> Path:
        """For `pip install`."""
        return self.folder / f"{NAME}-py3-none-any.whl"

    @property
    def debian_package(self) -> Path:
        """The sidecar, for `apt install`."""
        return self.folder / f"kubecarp_{__version__}_all.deb"

    @property
    def plugin(self) -> Path:
        """What kubectl runs as `kubectl carp`."""
        return self.folder / "kubectl-carp"

    @property
    def materials(self) -> Path:
        """The list of packages in the image."""
        return self.folder / f"{NAME}-image.cdx.json"


def write_release(folder: Path, *, packages: bool = True) -> Release:
    """Write a release of this tree into ``folder``. It appears there when all its files are finished.

    ``packages``: not only what a cluster needs. They take ten seconds.
    """
    manifest = _manifest(_helm())
    image = kubecarp_image()
    unfinished = Path(tempfile.mkdtemp(prefix=f".{folder.name}-", dir=folder.parent))
    try:
        _write(Release(unfinished), image, manifest)
        if packages:
            _write_packages(Release(unfinished), image)
        folder.mkdir(exist_ok=True)
        for path in unfinished.iterdir():
            path.replace(folder / path.name)
    finally:
        shutil.rmtree(unfinished)
    return Release(folder)


def write_host_packages(folder: Path) -> Release:
    """Write only what a plain host installs: the Debian package, and the wheel of which it is made."""
    if not shutil.which("dpkg-deb"):
        raise ProgramError(
            "the Debian package is made by dpkg-deb. Install the package dpkg, or use pip as docs/how-to/packages.md shows"
        )
    release = Release(folder)
    _run(
        sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(folder)
    )
    debian_package(release.wheel, release.debian_package)
    return release


def _write(release: Release, image: Path, manifest: str) -> None:
    shutil.copyfile(image, release.image)
    release.chart.write_bytes(_chart())
    release.manifest.write_text(manifest)


def _write_packages(release: Release, image: Path) -> None:
    release.materials.write_text(json.dumps(materials_of(image), indent=1) + "\n")
    write_host_packages(release.folder)
    kubectl_plugin(release.plugin)
    sums = [
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
        for path in sorted(release.folder.iterdir())
    ]
    (release.folder / CHECKSUMS).write_text("".join(sums))


def _chart() -> bytes:
    tar = io.BytesIO()
    write_tar(tar, CHART, f"{CHART.name}/")
    return gzip.compress(tar.getvalue(), mtime=DATE)


def _helm() -> str:
    """Find the installed Helm, or else build the one that the tests use."""
    if installed := shutil.which("helm"):
        return installed
    try:
        build("helm4")
    except ProgramError as error:
        raise ProgramError(
            f"the manifest is rendered by Helm. Install Helm 3 or 4, or what it takes to build it: {error}"
        ) from None
    return str(find("helm4"))


def _manifest(helm: str) -> str:
    """Render the chart, and remove the labels that say Helm manages the objects."""
    options = [
        "--namespace",
        NAMESPACE,
        "--no-hooks",
        "--set",
        "crds.keep=false",
        "--kube-version",
        OLDEST_KUBERNETES,
    ]
    return HEADER + HELM_LABELS.sub("", _run(helm, "template", "kubecarp", str(CHART), *options))


def _run(*command: str) -> str:
    done = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=LIMIT_S, check=False
    )
    if done.returncode:
        raise ProgramError(
            f"{Path(command[0]).name} ended with {done.returncode}:\n{done.stderr or done.stdout}"
        )
    return done.stdout


def main() -> int:
    """0 when the files are written."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--only-deb", action="store_true", help="write only the Debian package and the wheel"
    )
    write = write_host_packages if parser.parse_args().only_deb else write_release
    try:
        release = write(DIST)
    except (ImageError, ProgramError, OSError, subprocess.SubprocessError) as error:
        say(str(error))
        return 1
    except KeyboardInterrupt:
        return 130
    for path in sorted(release.folder.glob("*")):
        print(f"{path.stat().st_size / 1e6:6.1f} MB  {path.relative_to(ROOT)}")
    print("docs/how-to/packages.md and docs/how-to/install.md say how to install them.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
