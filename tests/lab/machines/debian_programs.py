"""Servers from Debian's packages, unpacked into a cache. An installation would start their services on this machine."""

import re
import shutil
import subprocess
import sysconfig

from tools.programs import cache_folder, locked, say

DOWNLOAD_LIMIT_S = 600


def _apt(*words, folder=None):
    return subprocess.run(
        words, cwd=folder, capture_output=True, text=True, timeout=DOWNLOAD_LIMIT_S, check=True
    ).stdout


def dependency_of(package):
    """The package for which a metapackage such as postgresql stands."""
    return re.search(r"Depends: (\S+)", _apt("apt-cache", "depends", package))[1]


def unpacked(*packages):
    """The folder with the files of these packages, and of those that they need and this machine lacks."""
    kept = cache_folder("debian-" + "-".join(packages))
    kept.parent.mkdir(parents=True, exist_ok=True)
    with locked(cache_folder("debian.lock")):
        if not kept.exists():
            say(f"unpacking Debian's {', '.join(packages)}")
            simulated = _apt("apt-get", "install", "--simulate", "--no-install-recommends", *packages)
            unfinished = kept.with_name(f"{kept.name}.new")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            _apt(
                "apt-get",
                "download",
                "-qq",
                *{*packages, *re.findall(r"^Inst (\S+)", simulated, re.MULTILINE)},
                folder=unfinished,
            )
            for archive in unfinished.glob("*.deb"):
                _apt("dpkg", "-x", archive, unfinished)
                archive.unlink()
            unfinished.replace(kept)
    return kept


def command(root, program, *arguments):
    """The command line for a program below ``root``.

    It does not see itself as root, because PostgreSQL refuses that.
    """
    libraries = ":".join(str(root / folder / sysconfig.get_config_var("MULTIARCH")) for folder in ("usr/lib", "lib"))
    (path,) = root.glob(program)
    as_nobody = ["unshare", "--user", "--map-user=65534", "--map-group=65534", "--ipc"]
    return [*as_nobody, "env", "-i", f"LD_LIBRARY_PATH={libraries}", *map(str, (path, *arguments))]
