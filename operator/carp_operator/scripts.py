"""The commands that pip installs. If packages of the extra ``operator`` are missing, each says so in one sentence."""

__all__ = ["carp_operator", "kubectl_carp", "kubectl_complete_carp"]

import sys
from importlib import import_module


def carp_operator() -> object:
    """``carp-operator``."""
    return _run("carp_operator.__main__", "operator")


def kubectl_carp() -> object:
    """``kubectl-carp``, which kubectl runs as ``kubectl carp``."""
    return _run("carp_operator.cli.main", "kubectl")


def kubectl_complete_carp() -> object:
    """``kubectl_complete-carp``, which kubectl asks for completions."""
    sys.argv.insert(1, "__complete")
    return kubectl_carp()


def _run(module: str, extra: str) -> object:
    try:
        program = import_module(module)
    except ModuleNotFoundError as error:
        if (error.name or "").startswith("carp_"):
            raise
        sys.exit(
            f"The Python package {error.name} is missing. In a clone of kubecarp, run: pip install '.[{extra}]'"
        )
    return program.main()
