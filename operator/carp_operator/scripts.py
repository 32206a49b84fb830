"""The entry points of the commands that pip installs.

Their dependencies are optional extras. If one is missing, the command prints how to install it
instead of a traceback.
"""

import gc
import sys
from importlib import import_module

_PLUGIN_GC_THRESHOLD = 200_000
"""How many new objects start a garbage collection in the plugin. The default is at most 2000."""


def carp_operator() -> object:
    """Run ``carp-operator``."""
    return _run("carp_operator.__main__", "operator")


def kubectl_carp() -> object:
    """Run ``kubectl-carp``, which kubectl starts for ``kubectl carp``."""
    # Imports make no garbage, and most commands end soon after them.
    gc.set_threshold(_PLUGIN_GC_THRESHOLD)
    try:
        return _run("carp_operator.cli.main", "kubectl")
    finally:
        gc.freeze()  # Otherwise Python would examine all objects when it exits.


def kubectl_complete_carp() -> object:
    """Run ``kubectl_complete-carp``, which kubectl starts for shell completion."""
    sys.argv.insert(1, "__complete")
    return kubectl_carp()


def _run(module: str, extra: str) -> object:
    try:
        program = import_module(module)
    except ModuleNotFoundError as error:
        if (error.name or "").startswith("carp_"):
            raise
        sys.exit(
            f"The Python package {error.name} is missing. "
            f"In a clone of kubecarp, run: pip install '.[{extra}]'"
        )
    return program.main()
