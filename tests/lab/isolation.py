"""Builds the command prefix that starts pytest in namespaces of its own.

In a private mount namespace, an empty tmpfs covers each folder in which a machine keeps its own
things. A test that needs such a leftover then fails everywhere, and not only on a new machine.
Nothing is created or changed outside that namespace.
"""

import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

HIDDEN = (
    "/srv",
    "/mnt",
    "/etc/kubecarp",
    "/run/kubecarp",
    "/var/lib/kubecarp",
    "/var/lib/kubecarp-static",
    "/usr/lib/kubecarp",
)
_PATH_VARIABLES = ("PATH", "XDG_CACHE_HOME", "KUBEBUILDER_ASSETS", "GOPATH", "GOCACHE", "MAMBA_ROOT_PREFIX")
_AS_ROOT = ["unshare", "--user", "--map-root-user"]


def folders_to_hide(candidates: Iterable[str | Path] = HIDDEN) -> list[Path]:
    """Return the candidates that exist, except those with the checkout, its Python or a cache in them."""
    needed = [__file__, sys.executable, sys.base_prefix, tempfile.gettempdir(), Path.home() / ".cache"]
    for variable in _PATH_VARIABLES:
        needed += filter(None, os.environ.get(variable, "").split(os.pathsep))
    # A path may lead through a folder by a link, so both of its ends count.
    places = [Path(form(path)) for path in needed for form in (os.path.abspath, os.path.realpath)]
    return [
        folder
        for folder in map(Path, candidates)
        if folder.is_dir()
        and not any(place.is_relative_to(folder) or place.is_relative_to(folder.resolve()) for place in places)
    ]


def isolated(hidden: list[Path], *, makes_networks: bool) -> list[str]:
    """Return the best prefix that this machine allows, which may be none.

    An ordinary user needs a user namespace to mount. Tests that make networks stay root in there.
    The others get their own user ID back, because they would take themselves for the real root.
    """
    mounts = [
        shlex.join(["mount", "--no-mtab", "-t", "tmpfs", "-o", "mode=755", "hidden", str(folder)]) for folder in hidden
    ]
    hide = ["unshare", "--mount", "--propagation=slave", "sh", "-c", " && ".join([*mounts, 'exec "$@"']), "sh"]
    if os.geteuid() == 0:
        choices = [hide]
    elif makes_networks:
        choices = [[*_AS_ROOT, "--net", *hide], [*_AS_ROOT, "--net"]]
    else:
        choices = [[*_AS_ROOT, *hide, "unshare", f"--map-user={os.geteuid()}", f"--map-group={os.getegid()}"]]
    return next(filter(_works, choices), [])


def _works(prefix: list[str]) -> bool:
    try:
        return subprocess.run([*prefix, "true"], capture_output=True, timeout=60, check=False).returncode == 0
    except (OSError, subprocess.TimeoutExpired):
        return False
