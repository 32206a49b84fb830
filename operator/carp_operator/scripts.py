"""The entry points of the commands that pip installs.

Their dependencies are optional extras. If one is missing, the command prints how to install it
instead of a traceback.
"""

import sys
from importlib import import_module


def carp_operator() -> object:
    """Run ``carp-operator``."""
    return _run("carp_operator.__main__", "operator")


def kubectl_carp() -> object:
    """Run ``kubectl-carp``, which kubectl starts for ``kubectl carp``."""
    return _run("carp_operator.cli.main", "kubectl")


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
