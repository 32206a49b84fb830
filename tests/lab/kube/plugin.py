"""The command line of the plugin, which connects through the lab's kubectl."""

import os
import sys
from pathlib import Path

from tools.programs import find

PLUGIN = str(Path(sys.executable).with_name("kubectl-carp"))


def path_with_kubectl():
    return f"PATH={find('kubectl').parent}{os.pathsep}{os.environ['PATH']}"


def plugin(kubeconfig, *words):
    return ["env", path_with_kubectl(), f"KUBECONFIG={kubeconfig}", PLUGIN, *words]


def run_guide(plane, commands, folder, timeout_s=120.0):
    """Runs commands of the manual in a shell in ``folder``, until one fails; their output."""
    path = f"PATH={Path(PLUGIN).parent}{os.pathsep}{path_with_kubectl().removeprefix('PATH=')}"
    environment = [path, f"HOME={plane.directory}", f"KUBECONFIG={plane._local_admin}"]
    return plane.namespace.run("env", "-C", str(folder), *environment, "sh", "-ec", commands, timeout_s=timeout_s)
