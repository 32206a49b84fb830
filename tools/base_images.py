"""Describes stand-ins for the base images of a Dockerfile, for machines that reach no registry.

mmdebstrap makes a stand-in from Debian's packages. Debian 13 lacks the newest Python, so the
stand-in for a Python image gets that of conda-forge. As in the official image, it is in /usr/local,
uses Debian's libraries, and has neither bytecode nor debugging symbols.
"""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

from tools.programs import ProgramError, from_conda_forge

_SLIM = ("doc", "info", "locale", "man")
"""Folders of /usr/share that Debian's slim images leave empty."""
_FOR_PYTHON = "ca-certificates,libexpat1,libffi8,libsqlite3-0,libssl3t64,netbase,tzdata"
_STRIP_LIMIT_S = 120


def base_images(dockerfile: str) -> set[str]:
    """Return the full names of the images on which a Dockerfile builds."""
    names = re.findall(r"^FROM (\S+:\S+)", dockerfile, re.MULTILINE)
    return {f"docker.io/library/{name}" for name in names}


def stand_in_arguments(image: str, folder: Path) -> list[str]:
    """Return the options and the suite for mmdebstrap. ``folder`` gets the files that they name."""
    repository, _, tag = image.rpartition("/")[2].partition(":")
    options = [
        "--variant=minbase",
        *(f"--dpkgopt=path-exclude=/usr/share/{one}/*" for one in _SLIM),
    ]
    # mmdebstrap copies these two files from the build machine.
    options.append('--customize-hook=rm -f "$1/etc/hostname" "$1/etc/resolv.conf"')
    if repository == "debian":
        return [*options, tag.removesuffix("-slim")]
    version, _, suite = tag.partition("-slim-")
    _copy_python(version, folder / "local")
    hook = f"--customize-hook=sync-in {shlex.quote(str(folder / 'local'))} /usr/local"
    return [*options, f"--include={_FOR_PYTHON}", hook, suite]


def _copy_python(version: str, target: Path) -> None:
    if not (shutil.which("micromamba") and shutil.which("strip")):
        raise ProgramError(
            f"without a registry, Python {version} comes from conda-forge; "
            "install micromamba and binutils"
        )
    name = f"python{version}"
    source = from_conda_forge("python", version, "python").parent
    unwanted = shutil.ignore_patterns("__pycache__", "test", "site-packages")
    shutil.copytree(source / "lib" / name, target / "lib" / name, ignore=unwanted)
    # Debian lacks the library of the module decimal, whose replacement in Python needs more memory.
    shutil.copy(source / "lib/libmpdec.so.4", target / "lib")
    (target / "bin").mkdir()
    shutil.copy(source / "bin" / name, target / "bin")
    (target / "bin/python3").symlink_to(name)
    programs = [target / "bin" / name, *target.rglob("*.so")]
    subprocess.run(["strip", *programs], timeout=_STRIP_LIMIT_S, check=True)
