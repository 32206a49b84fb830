"""Prepares the checkout or a commit for the sweep, and starts the workers that play its cells."""

import compileall
import copy
import hashlib
import os
import re
import shutil
import subprocess
import sys

from chaos.sweep.store import Store
from lab.hosts.sidecar import SOURCES
from lab.released import unpack

_CHECKOUT = SOURCES.parent
_PACKAGES_OF_HOSTS = ("carp_common", "carp_protocol", "carp_sidecar")


class Version:
    """A copy of a commit, or of the checkout if ``commit`` is None, in the folder ``scratch``.

    Its results are stored below ``results`` under a digest of the daemon's code, so only a change there voids them.
    """

    def __init__(self, commit, scratch, results):
        self._variants = {"spread": "off", "writes": "kubecarp"}
        """The first argument of the worker of a layer."""
        self.name = commit or "the checkout"
        if commit:
            self._tree = unpack(commit, scratch)
        else:
            self._tree = scratch / "checkout"
            for folder in ("sidecar", "tests"):
                shutil.copytree(_CHECKOUT / folder, self._tree / folder)
        shutil.rmtree(self._tree / "tests/chaos")  # All versions get the faults of the checkout.
        self._sources = self._tree / "sidecar"
        compileall.compile_dir(self._sources, quiet=1)
        self.release = release_of(self._sources)
        self.store = Store(results / f"{self.release}-{digest(self._sources)}")

    def with_spread(self, spread):
        """Return this version with spread "on" or "off". Its results depend on the code of the detour."""
        variant = copy.copy(self)
        variant._variants = {"spread": spread}
        variant.name = variant.release = f"spread {spread}"
        variant.store = Store(self.store.folder / f"{spread}-{digest(self._sources, ['carp_detour'])}")
        return variant

    def with_keepalived(self):
        """Return a version that plays the cells of writes with keepalived."""
        variant = copy.copy(self)
        variant._variants = {"writes": "keepalived"}
        variant.name = variant.release = "keepalived"
        variant.store = Store(self.store.folder.with_name("keepalived"))
        return variant

    def play(self, cells):
        """Play some cells of one layer once more, and return what the worker has printed about failures.

        The simulated kernel depends on the internals of the daemon, so each version runs on its own.
        """
        is_real = cells[0].layer != "virtual"
        paths = [SOURCES] if is_real else [self._sources, self._tree / "tests"]
        arguments = [self.store.folder, *(cell.name for cell in cells)]
        if is_real:
            arguments.insert(0, self._sources)
        if variant := self._variants.get(cells[0].layer):
            arguments.insert(0, variant)
        return subprocess.run(
            [sys.executable, "-m", f"chaos.sweep.{cells[0].layer}.worker", *arguments],
            env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, [*paths, _CHECKOUT / "tests"]))},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
            # Linux shares the processors between sessions, and the clients have to be as prompt as the sidecars.
            start_new_session=is_real,
        ).stdout


def release_of(sources):
    """Return the version number of the programs in this folder."""
    return re.search(r'__version__ = "(.*)"', (sources / "carp_sidecar/__init__.py").read_text())[1]


def digest(sources, packages=_PACKAGES_OF_HOSTS):
    """Return a digest of some code, by default of what runs on a plain host."""
    paths = sorted(path for package in packages for path in (sources / package).rglob("*.py"))
    return hashlib.sha256(b"".join(path.read_bytes() for path in paths)).hexdigest()[:12]
