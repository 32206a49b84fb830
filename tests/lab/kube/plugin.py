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
