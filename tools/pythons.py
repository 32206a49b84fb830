"""Prints the path of a Python of the given version, from conda-forge or else from the PATH."""

import argparse
import shutil
import subprocess
import sys

from tools.programs import ProgramError, from_conda_forge, say


def _provide(version: str) -> str:
    name = f"python{version}"
    if shutil.which("micromamba"):
        return str(from_conda_forge("python", version, "python") / name)
    # The set-up would silently take another Python if this one cannot make a virtual environment.
    if python := shutil.which(name):
        result = subprocess.run([python, "-c", "import ensurepip"], timeout=60, check=False)
        if result.returncode == 0:
            return python
    raise ProgramError(
        f"{name} with its venv module is not in the PATH; "
        "put it there, or install micromamba, which fetches it"
    )


def main() -> int:
    """Print the path, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="for example 3.11")
    try:
        print(_provide(parser.parse_args().version))
    except (ProgramError, OSError, subprocess.TimeoutExpired) as error:
        say(str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
