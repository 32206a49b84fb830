"""Writes the files that a user installs: image, chart, manifest, packages and checksums.

`make release`, `make deb` and `make rpm` run this module. The tests of the cluster layer and
`make cluster` install the same files. The same sources give the same bytes, except for the image,
which is built again each week with Debian's current packages.
"""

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
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from carp_sidecar import __version__
from tools.image import DATE, ROOT, ImageError, kubecarp_image, write_tar
from tools.packages import debian_package, host_files, kubectl_plugin, rpm_package
from tools.programs import ProgramError, build, find, say
from tools.sbom import materials_of

DIST = ROOT / "dist"
CHART = ROOT / "charts" / "kubecarp"
NAME = f"kubecarp-{__version__}"
CHECKSUMS = "SHA256SUMS"
NAMESPACE = "kubecarp-system"
HEADER = f"""\
# kubecarp {__version__}. To install or upgrade: kubectl apply -f {NAME}.yaml
# `kubectl delete -f` uninstalls, and keeps CarpGroups and CarpPools. A second run deletes them.
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
  labels:
    # Node pods use the network and a folder of the node.
    pod-security.kubernetes.io/enforce: privileged
"""
PACKAGE_BUILDERS = {"deb": ("dpkg-deb", "dpkg"), "rpm": ("rpmbuild", "rpm or rpm-build")}
"""For each format, the program that builds it and the package that contains that program."""
HELM_LABELS = re.compile(r"^ +(app\.kubernetes\.io/managed-by|helm\.sh/chart): .*\n", re.MULTILINE)
OLDEST_KUBERNETES = "1.31.0"
"""Without this version, Helm 3.15 and older assume one that the chart refuses."""
LIMIT_S = 120


@dataclass(frozen=True, slots=True)
class Release:
    """The paths of the files of one version."""

    folder: Path

    @property
    def image(self) -> Path:
        """The container image, for `ctr images import`, `docker load`, Podman and k3s."""
        return self.folder / f"{NAME}-image.tar"

    @property
    def chart(self) -> Path:
        """The chart, for `helm install`."""
        return self.folder / f"{NAME}.tgz"

    @property
    def manifest(self) -> Path:
        """The chart rendered with its default values, for `kubectl apply`."""
        return self.folder / f"{NAME}.yaml"

    @property
    def wheel(self) -> Path:
        """The wheel, for `pip install`."""
        return self.folder / f"{NAME}-py3-none-any.whl"

    @property
    def debian_package(self) -> Path:
        """The daemon for hosts, for `apt install`."""
        return self.folder / f"kubecarp_{__version__}_all.deb"

    @property
    def rpm_package(self) -> Path:
        """The daemon for hosts, for `dnf install` and `zypper install`."""
        return self.folder / f"{NAME}-1.noarch.rpm"

    @property
    def plugin(self) -> Path:
        """The program that kubectl runs as `kubectl carp`."""
        return self.folder / "kubectl-carp"

    @property
    def materials(self) -> Path:
        """The list of packages in the image."""
        return self.folder / f"{NAME}-image.cdx.json"


def write_release(folder: Path, *, packages: bool = True) -> Release:
    """Write a release of this tree. The files appear in ``folder`` when all are finished.

    If ``packages`` is false, only the files that a cluster needs are written, which is faster.
    """
    manifest = _manifest(_helm())
    image = kubecarp_image()
    unfinished = Path(tempfile.mkdtemp(prefix=f".{folder.name}-", dir=folder.parent))
    try:
        _write_cluster_files(Release(unfinished), image, manifest)
        if packages:
            _write_packages(Release(unfinished), image)
        folder.mkdir(exist_ok=True)
        for path in unfinished.iterdir():
            path.replace(folder / path.name)
    finally:
        shutil.rmtree(unfinished)
    return Release(folder)


def write_host_packages(folder: Path, formats: Collection[str] = ("deb",)) -> Release:
    """Write only what a plain host installs: the wheel, and a package in each of ``formats``."""
    for package_format in formats:
        builder, package = PACKAGE_BUILDERS[package_format]
        if not shutil.which(builder):
            raise ProgramError(
                f"{builder} is needed to build the .{package_format} file. Install the package "
                f"{package}, or use pip as docs/how-to/packages.md shows"
            )
    release = Release(folder)
    _run(sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={folder}")
    with host_files(release.wheel) as files:
        if "deb" in formats:
            debian_package(files, release.debian_package)
        if "rpm" in formats:
            rpm_package(files, release.rpm_package)
    return release


def _write_cluster_files(release: Release, image: Path, manifest: str) -> None:
    shutil.copyfile(image, release.image)
    release.chart.write_bytes(_chart())
    release.manifest.write_text(manifest)


def _write_packages(release: Release, image: Path) -> None:
    release.materials.write_text(json.dumps(materials_of(image), indent=1) + "\n")
    write_host_packages(release.folder, PACKAGE_BUILDERS)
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
            f"the manifest is rendered by Helm. "
            f"Install Helm 3 or 4, or what it takes to build it: {error}"
        ) from None
    return str(find("helm4"))


def _manifest(helm: str) -> str:
    """Render the chart, and remove the labels that say Helm manages the objects."""
    options = [
        "--namespace",
        NAMESPACE,
        "--set",
        "crds.keep=false",
        "--kube-version",
        OLDEST_KUBERNETES,
    ]
    return HEADER + HELM_LABELS.sub("", _run(helm, "template", "kubecarp", str(CHART), *options))


def _run(*command: str) -> str:
    result = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=LIMIT_S, check=False
    )
    if result.returncode:
        output = result.stderr or result.stdout
        raise ProgramError(f"{Path(command[0]).name} ended with {result.returncode}:\n{output}")
    return result.stdout


def main() -> int:
    """Write the files to dist/, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--only", choices=PACKAGE_BUILDERS, help="write only this package and the wheel"
    )
    only = parser.parse_args().only
    try:
        release = write_host_packages(DIST, [only]) if only else write_release(DIST)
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
