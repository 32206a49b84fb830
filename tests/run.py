#!/usr/bin/env python3
"""Runs layers of tests, goes on after a failure, and reports all results at the end.

If KUBECARP_TEST_RESULTS names a file, each run appends its results to it, and --summary reports
them together.
"""

import argparse
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO

from lab.isolation import folders_to_hide, isolated
from lab.run_report import Row, left_out, load_rows, report, save_rows
from lab.sampling import LEFT_OUT

ROOT = Path(__file__).resolve().parent.parent
BIN = Path(sys.executable).parent
RESULTS = "KUBECARP_TEST_RESULTS"
MOST_WORKERS = 24
SLOWEST_CASES = 20

STATIC: dict[str, list[str]] = {
    "ruff": ["ruff", "check", "--quiet"],
    "format": ["ruff", "format", "--check"],
    "mypy": ["mypy"],
    "imports": ["lint-imports"],
}


@dataclass(frozen=True, slots=True)
class Layer:
    """How to run one folder of tests."""

    per_processor: int = 0
    """How many tests run at the same time for each processor. With 0, one test runs after the other."""
    namespaces: bool = False
    """Whether the tests make network namespaces."""
    by_file: bool = False
    """Whether the tests of a file run one after the other, because they share something large."""
    is_small: bool = False
    """Whether the quick part runs in one process, beside other layers. Workers would take longer to start."""

    def runs(self, part: str) -> list[list[str]]:
        """Return the options of each run of pytest. Tests with the mark ``timing`` run last, and alone."""
        marks = PARTS[part]
        if not self.per_processor or (self.is_small and part == "quick"):
            return [["-m", marks]]
        workers = min(self.per_processor * processors(), MOST_WORKERS)
        together = [f"--numprocesses={workers}", f"--dist={'loadfile' if self.by_file else 'worksteal'}"]
        if not self.namespaces or part in SHORT_PARTS:
            return [[*together, "-m", marks]]
        return [[*together, "-m", f"({marks}) and not timing"], ["-m", f"({marks}) and timing"]]


LAYERS = {
    "unit": Layer(per_processor=2),  # some wait for deadlines
    "simulation": Layer(per_processor=1, is_small=True),
    "virtual": Layer(per_processor=1),
    "fuzz": Layer(per_processor=1, is_small=True),
    "netns": Layer(per_processor=3, namespaces=True),  # sidecars wait for timers most of the time
    "interop": Layer(per_processor=2, namespaces=True, is_small=True),
    "api": Layer(per_processor=1, namespaces=True, by_file=True),
    "chart": Layer(per_processor=1, namespaces=True, by_file=True),
    "cluster": Layer(),
    "acceptance": Layer(per_processor=1, namespaces=True, by_file=True),
}
"""By the name of the folder under tests/."""
PARTS = {
    "quick": "not slow and not acceptance and not timing",
    "slow": "slow and not acceptance and not timing",
    "acceptance": "acceptance or timing",
    "all": "acceptance or not acceptance",
}
"""The marks of the tests in each part of a layer."""
SHORT_PARTS = ("quick", "slow")
"""The parts that CI runs. They share the machine with other tests."""

# Each test has a timeout of its own. These limits only end a run that hangs outside a test, so
# they are far above what a busy machine needs.
LIMIT_S = 1800
ACCEPTANCE_LIMIT_S = 4 * 3600

PASSED = 0
FAILED = 1
NO_TESTS = 5
PYTEST_ENDS = {
    FAILED: "failed outside a test",
    2: "was interrupted",
    3: "failed inside pytest itself",
    4: "could not start: is the folder there?",
}


def main() -> int:
    """Return 0 if everything that ran passed, 1 otherwise, and 130 after Ctrl-C."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("layers", nargs="*", metavar="LAYER", help=f"static, {', '.join(LAYERS)}")
    parser.add_argument("--part", choices=PARTS, default="all", help="which tests of the layers run (default: all)")
    parser.add_argument("--only", default="", metavar="EXPRESSION", help="select tests by name, like -k of pytest")
    parser.add_argument("--summary", action="store_true", help=f"run nothing, and report the results in ${RESULTS}")
    parser.add_argument("--failed", metavar="COMMAND", help="with --summary: a command that failed and left no results")
    options = parser.parse_args()
    results = os.environ.pop(RESULTS, "")  # Tests of the runner must not add to them.
    if options.summary:
        if not results:
            parser.error(f"--summary needs the file of results in {RESULTS}")
        rows = load_rows(Path(results))
        if options.failed:
            rows.append(Row("other", failures=[options.failed]))
        if not rows:  # Only programs with their own report have run, such as the chaos run.
            return 0
    else:
        if not options.layers or not set(options.layers) <= {"static", *LAYERS}:
            parser.error(f"name one or more of these layers: static, {', '.join(LAYERS)}")
        try:
            rows = run_layers(options.layers, options.part, options.only)
        except KeyboardInterrupt:
            return 130
        if results:
            save_rows(rows, Path(results))
    note = left_out(rows) if options.part == "quick" else ""
    print(report(rows, slowest=SLOWEST_CASES if options.summary else 0, note=note))
    return 1 if any(row.failures for row in rows) else 0


def run_layers(layers: list[str], part: str, only: str) -> list[Row]:
    """Run the layers, and the static checks beside them."""
    # The tests start a thousand programs, and without byte code each start would compile them again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["LC_ALL"] = "C.UTF-8"  # Tests read files in UTF-8, and the English output of programs.
    names = [layer for layer in layers if layer != "static"]
    # Tests with namespaces mostly wait, which leaves processor time for the others.
    waiting = [name for name in names if (LAYERS[name].namespaces or LAYERS[name].is_small) and part == "quick"]
    others = [name for name in names if name not in waiting]
    try:
        with ThreadPoolExecutor() as threads:
            checks = {
                name: threads.submit(run_check, command) for name, command in STATIC.items() if "static" in layers
            }
            run = partial(run_layer, part=part, only=only)
            rows = run_side_by_side(others, waiting, run) if others else [run(name) for name in waiting]
            return [static_row(checks), *rows] if checks else rows
    finally:
        subprocess.run(["tests/setup.sh", "owner"], cwd=ROOT, timeout=LIMIT_S, check=False)


def run_side_by_side(foreground: list[str], background: list[str], run: Callable[..., Row]) -> list[Row]:
    """Run two sequences of layers at the same time. The output of the second one appears at the end."""
    with tempfile.TemporaryFile("a+", errors="replace") as output:
        thread = ThreadPoolExecutor(max_workers=1)
        try:
            futures = [thread.submit(run, name, output=output) for name in background]
            rows = [run(name) for name in foreground]
            return rows + [future.result() for future in futures]
        finally:
            thread.shutdown(cancel_futures=True)  # After Ctrl-C, no further layer starts.
            output.seek(0)
            print(output.read(), end="", flush=True)


def static_row(checks: "dict[str, Future[tuple[str, str, float]]]") -> Row:
    """Wait for the static checks, and print what they found."""
    row = Row("static")
    heading(row.name)
    for name, check in checks.items():
        problem, output, seconds = check.result()
        row.seconds = max(row.seconds, seconds)
        print(f"  {name:8}{problem or 'ok'}\n{output if problem else ''}", end="", flush=True)
        if problem:
            row.failures.append(f"{name} {problem}")
        else:
            row.passed += 1
    return row


def run_check(command: list[str]) -> tuple[str, str, float]:
    """Run one static check. Returns its problem (empty if there is none), its output, and the seconds it took."""
    started = time.monotonic()
    try:
        done = subprocess.run(
            [BIN / command[0], *command[1:]],
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=LIMIT_S,
            check=False,
        )
    except FileNotFoundError:
        return f"is not installed beside {sys.executable}: run `make test`", "", 0.0
    except subprocess.TimeoutExpired:
        return f"did not end within {LIMIT_S} s", "", LIMIT_S
    return ("failed" if done.returncode else ""), done.stdout, time.monotonic() - started


def run_layer(name: str, part: str = "all", only: str = "", output: IO[str] | None = None) -> Row:
    """Run one part of one folder of tests. The part may be empty, but the folder may not."""
    row = Row(name if part in ("quick", "all") else f"{name} ({part})")
    heading(row.name, output)
    started = time.monotonic()
    limit_s = LIMIT_S if part in SHORT_PARTS else ACCEPTANCE_LIMIT_S
    has_many_workers = LAYERS[name].per_processor > 1 and not LAYERS[name].is_small
    if has_many_workers and not (ROOT / "tests" / name / "__pycache__").exists():
        collect(name)  # In a new checkout, every worker would otherwise compile the same modules.
    for options in LAYERS[name].runs(part):
        run_pytest(name, row, [*options, "-k", only] if only else options, limit_s, output)
    if not row.durations and not row.failures and not collect(name):
        row.failures.append(f"there are no tests in tests/{name}")
    row.seconds = time.monotonic() - started
    return row


def collect(name: str) -> bool:
    """Load all parts of a layer, and return whether there is a test in it."""
    command = [sys.executable, "-m", "pytest", "--collect-only", f"tests/{name}"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, timeout=LIMIT_S, check=False).returncode == PASSED


def run_pytest(name: str, row: Row, options: list[str], limit_s: int, output: IO[str] | None) -> None:
    """Run tests of one folder in a process of their own, and add their results to ``row``."""
    prefix = isolated(folders_to_hide(), makes_networks=LAYERS[name].namespaces)
    earlier_failures = len(row.failures)
    # Not in TMPDIR, which may be so long that the paths of Unix sockets exceed their 107 bytes.
    with tempfile.TemporaryDirectory(prefix="kubecarp-tests-", dir="/tmp") as folder:
        junit_report = Path(folder) / "report.xml"
        # The default temporary folder is shared by all who call themselves root.
        options = [f"--junitxml={junit_report}", f"--basetemp={folder}/tests", *options]
        command = [*prefix, sys.executable, "-m", "pytest", "-q", *options, f"tests/{name}"]
        counts = Path(folder) / "left-out.json"
        environment = os.environ | {LEFT_OUT: str(counts)}
        try:
            done = subprocess.run(command, cwd=ROOT, env=environment, stdout=output, timeout=limit_s, check=False)
            code = done.returncode
            ending = "" if code in (PASSED, NO_TESTS) else PYTEST_ENDS.get(code, f"ended with code {code}")
        except subprocess.TimeoutExpired:
            ending = f"was ended after {limit_s} s, because something hangs"
        with contextlib.suppress(OSError, ValueError):  # pytest has ended before it had collected the tests.
            row.slow_cases, row.acceptance_cases = json.loads(counts.read_text())
        if junit_report.exists():
            row.add_cases(junit_report)
        elif not ending:
            ending = "wrote no report"
    is_explained = ending == PYTEST_ENDS[FAILED] and len(row.failures) > earlier_failures
    if ending and not is_explained:
        row.failures.append(f"pytest tests/{name} {ending}")


def processors() -> int:
    """Return how many processors this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def heading(name: str, output: IO[str] | None = None) -> None:
    """Show where in the output a layer begins."""
    print(f"\n== {name} ".ljust(80, "="), file=output, flush=True)


if __name__ == "__main__":
    sys.exit(main())
