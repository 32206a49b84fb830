"""Breaks a copy of the code in random places, and lists the breaks that no quick test notices."""

import argparse
import contextlib
import json
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from tools.mutate import changed_lines
from tools.mutate.breaks import Break, find, sample
from tools.mutate.scope import DECIDING_CODE, THEIR_TESTS
from tools.mutate.trials import Result, Trials

_NOT_COPIED = shutil.ignore_patterns(".*", "build", "dist")
_PYTEST_OPTIONS = ("-qq", "--tb=no", "--timeout=180")


def parse_arguments() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(prog="make mutate", description=__doc__)
    add = parser.add_argument
    add("modules", nargs="*", help="FOLDER, FILE or FILE:NAME,NAME (default: the deciding code)")
    add("--tests", nargs="+", default=THEIR_TESTS, help="default: the tests of the deciding code")
    add("--since", metavar="COMMIT", help="break only the lines that have changed since then")
    add("--count", type=int, default=500, help="how many breaks to try (default: %(default)s)")
    add("--seed", type=int, default=0, help="chooses the breaks (default: %(default)s)")
    add("--seconds", type=float, default=10, help="of tests for each break (default: %(default)s)")
    add("--survivors", action="store_true", help="try only the survivors of the last run again")
    add("--slow", action="store_true", help="also use the tests of `make test-slow`")
    add("--output", type=Path, default="build/mutate", help="default: %(default)s")
    options = parser.parse_args()
    if options.count < 1 or options.seconds <= 0:
        sys.exit("--count and --seconds must be greater than 0.")
    for target in (*options.modules, *options.tests):
        path = Path(target.partition(":")[0])
        if not path.exists():
            sys.exit(f"There is no file or folder {path}.")
        if path.is_absolute() or ".." in path.parts:  # Such a path would lead out of the copy.
            sys.exit(f"Give {path} as a path from the root of the repository.")
        if path.is_file() and path.suffix != ".py":
            sys.exit(f"{path} is not a Python file.")
    return options


def find_all(modules: Iterable[str]) -> Iterator[Break]:
    """Yield the breaks of all modules. Exit if one has none, because its name may be misspelled."""
    for module in modules:
        breaks = list(find(module))
        if not breaks:
            sys.exit(f"There is no function to break in {module}.")
        yield from breaks


def print_summary(breaks: list[Break], results: dict[str, Result]) -> None:
    """Print the survivors, and how many breaks of each module the tests have noticed."""
    tried = sorted((one for one in breaks if one.name in results), key=lambda b: (b.path, b.line))
    survivors = [one for one in tried if not results[one.name].noticed_by]
    for one in survivors:
        result = results[one.name]
        ran = f"{result.chosen} of {result.reaching} tests ran and passed"
        print(f"\n{one.path}:{one.line}: {ran if result.reaching else 'no test reaches this line'}")
        print(one.diff())
    print()
    for path in dict.fromkeys(one.path for one in tried):
        total = sum(one.path == path for one in tried)
        print(f"{total - sum(one.path == path for one in survivors):4} of {total:4}  {path}")
    print(f"The tests have noticed {len(tried) - len(survivors)} of {len(tried)} breaks.")


def main() -> int:
    """Return 0 if all breaks were tried, whether or not some have survived."""
    options = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Remove the copy in that case too.
    output = options.output.resolve()
    cache = output / "profiles"
    cache.mkdir(parents=True, exist_ok=True)
    record = output / "results.json"
    modules, results = options.modules or DECIDING_CODE, {}
    if options.survivors:
        if not record.exists():
            sys.exit(f"There is no earlier run in {output}.")
        modules, stored = json.loads(record.read_text())
        results = {name: Result(**fields) for name, fields in stored.items()}

    changed = changed_lines.since(options.since) if options.since else None

    def report(one: Break, result: Result) -> None:
        results[one.name] = result
        record.write_text(json.dumps([modules, results], default=asdict, indent=1))
        print(f"{one.path}:{one.line}: {result.noticed_by or 'survived'}", flush=True)

    with tempfile.TemporaryDirectory(prefix="kubecarp-mutate-") as folder:
        copy = shutil.copytree(".", Path(folder) / "copy", ignore=_NOT_COPIED)
        with contextlib.chdir(copy):
            breaks = list(find_all(modules))
            if changed is not None:
                breaks = [one for one in breaks if one.line in changed.get(one.path, ())]
            if options.survivors:
                chosen = [b for b in breaks if b.name in results and not results[b.name].noticed_by]
            else:
                chosen = sample(breaks, options.count, options.seed)
            print(f"Trying {len(chosen)} of {len(breaks)} possible breaks.", flush=True)
            paths = sorted({one.path for one in breaks})
            marks = "not acceptance" if options.slow else "not slow and not acceptance"
            status = pytest.main(
                [*_PYTEST_OPTIONS, "-m", marks, f"--basetemp={folder}/tests", *options.tests],
                [Trials(chosen, paths, options.seconds, cache, report)],
            )
    print_summary(breaks, results)
    return status


if __name__ == "__main__":
    sys.exit(main())
