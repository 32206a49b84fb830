#!/usr/bin/env python3
"""Prints the part of requirements.lock that one purpose needs, with all indirect dependencies.

    closure.py            the dependencies of every program
    closure.py operator   the same, and those of an extra of pyproject.toml
    closure.py --build    the dependencies for building the wheel

This script uses only the standard library, because it runs before anything is installed, for
example in the build of the image.
"""

import argparse
import re
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path


def roots(pyproject: str, extras: Iterable[str] = (), *, build: bool = False) -> set[str]:
    """Return the names of the packages that pyproject.toml requires directly."""
    tables = tomllib.loads(pyproject)
    project = tables["project"]
    requirements = list(tables["build-system"]["requires"] if build else project["dependencies"])
    pending_extras = list(extras)
    for extra in pending_extras:  # The list grows if an extra includes another one.
        for requirement in project["optional-dependencies"][extra]:
            if included := re.fullmatch(rf"{project['name']}\[(.+)\]", requirement):
                pending_extras.append(included[1])
            else:
                requirements.append(requirement)
    return {re.split(r"[^A-Za-z0-9._-]", requirement)[0].lower() for requirement in requirements}


def closure(lock: str, packages: set[str]) -> str:
    """Return the lock's entries for ``packages`` and their dependencies, in the lock's order.

    The ``# via`` comment of each entry names the packages that depend on it.
    """
    entries = {
        entry.partition("==")[0]: entry
        for entry in re.split(r"^(?=[a-z0-9])", lock, flags=re.MULTILINE)
        if "==" in entry
    }
    if unknown := sorted(packages - entries.keys()):
        raise KeyError(f"not in requirements.lock: {', '.join(unknown)}; run `make lock`")
    dependents = {
        name: set(re.findall(r"^    #(?: via|  ) ([a-z0-9-]+)$", entry, re.MULTILINE))
        for name, entry in entries.items()
    }
    needed = set(packages)
    while indirect := {name for name in entries if dependents[name] & needed} - needed:
        needed |= indirect
    return "".join(entry for name, entry in entries.items() if name in needed)


def main() -> int:
    """Print the entries, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("extras", nargs="*", metavar="EXTRA", help="an extra of pyproject.toml")
    parser.add_argument(
        "--build", action="store_true", help="print the dependencies for building the wheel"
    )
    arguments = parser.parse_args()
    packages = roots(Path("pyproject.toml").read_text(), arguments.extras, build=arguments.build)
    sys.stdout.write(closure(Path("requirements.lock").read_text(), packages))
    return 0


if __name__ == "__main__":
    sys.exit(main())
