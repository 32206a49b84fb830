#!/usr/bin/env python3
"""Runs layers of tests, counts them, and names what could not run. The Makefile's test commands call it."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree as ET
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BIN = Path(sys.executable).parent

STATIC: dict[str, list[str]] = {
    "ruff": ["ruff", "check", "--quiet"],
    "format": ["ruff", "format", "--check"],
    "mypy": ["mypy"],
    "imports": ["lint-imports"],
}
STATIC_LIMIT_S = 600
"""A first mypy run without its cache takes about a minute on a small machine, which it shares with the first layer."""


@dataclass(frozen=True, slots=True)
class Layer:
    """How to run one folder of tests."""

    limit_s: int
    """The run hangs if it takes longer, also on a machine that is three times slower than ours. It is then ended."""
    per_processor: int = 0
    """How many tests run at the same time for each processor. With 0 one test runs after the other."""
    namespaces: bool = False
    """Whether the tests make network namespaces."""
    by_file: bool = False
    """Whether the tests of a file run one after the other, because they share something large."""

    def runs(self, marks: str) -> list[list[str]]:
        """The options of each run of pytest that it takes, for the tests with these marks."""
        if not self.per_processor:
            return [["-m", marks]]
        workers = min(self.per_processor * processors(), MOST_WORKERS)
        together = [f"--numprocesses={workers}", f"--dist={'loadfile' if self.by_file else 'worksteal'}"]
        if not self.namespaces:
            return [[*together, "-m", marks]]
        return [[*together, "-m", f"({marks}) and not timing"], ["-m", f"({marks}) and timing"]]


def processors() -> int:
    """How many this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


MOST_WORKERS = 24
LAYERS = {
    "unit": Layer(600, per_processor=2),  # some wait for deadlines
    "simulation": Layer(600, per_processor=1),
    "fuzz": Layer(600, per_processor=1),
    "netns": Layer(1800, per_processor=3, namespaces=True),  # sidecars wait for timers most of the time
    "interop": Layer(900, per_processor=2, namespaces=True),
    "api": Layer(1800, per_processor=1, namespaces=True, by_file=True),
    "chart": Layer(900, per_processor=1, namespaces=True, by_file=True),
    "cluster": Layer(3600),
    "acceptance": Layer(10800, per_processor=1, namespaces=True, by_file=True),
}
"""By the name of the folder under tests/."""
PARTS = {
    "quick": "not slow and not acceptance",
    "slow": "slow and not acceptance",
    "acceptance": "acceptance",
    "all": "acceptance or not acceptance",
}
"""The marks of the tests in each part of a layer."""
AS_ROOT_OF_A_USER_NAMESPACE = ["unshare", "--user", "--map-root-user", "--net"]
"""How these run without root, where the kernel lets users have namespaces."""

PASSED, FAILED, NO_TESTS = 0, 1, 5
PYTEST_ENDS = {
    FAILED: "failed outside a test",
    2: "was interrupted",
    3: "failed inside pytest itself",
    4: "could not start: is the folder there?",
}


@dataclass(slots=True)
class Row:
    """What one row of the final table says, and what is said below it."""

    name: str
    passed: int = 0
    failed: int = 0
    seconds: float = 0.0
    skips: Counter[str] = field(default_factory=Counter)
    problems: list[str] = field(default_factory=list)


def main() -> int:
    """0 when everything that ran passed, 1 otherwise, 130 after Ctrl-C."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("layers", nargs="+", metavar="LAYER", help=f"static, {', '.join(LAYERS)}")
    parser.add_argument("--part", choices=PARTS, default="all", help="which tests of the layers run (default: all)")
    options = parser.parse_args()
    layers = options.layers
    if unknown := sorted(set(layers) - {"static", *LAYERS}):
        parser.error(f"no such layer: {', '.join(unknown)}")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # the tests start a thousand programs, and each start would compile them again
    try:
        with ThreadPoolExecutor() as threads:  # the static checks run beside the first layer
            checks = {name: threads.submit(run_check, command) for name, command in STATIC.items()} if "static" in layers else {}
            rows = [run_layer(layer, options.part) for layer in layers if layer != "static"]
            rows += [static_row(checks)] if checks else []
    except KeyboardInterrupt:
        return 130
    finally:
        subprocess.run(["tests/setup.sh", "owner"], cwd=ROOT, timeout=60, check=False)
    print(table(rows))
    return 1 if any(row.failed for row in rows) else 0


def static_row(checks: "dict[str, Future[tuple[str, str, float]]]") -> Row:
    """What became of the checks that execute nothing of ours."""
    row = Row("static")
    heading(row.name)
    for name, check in checks.items():
        problem, output, seconds = check.result()
        row.seconds = max(row.seconds, seconds)
        print(f"  {name:8}{problem or 'ok'}\n{output if problem else ''}", end="", flush=True)
        if problem:
            row.failed += 1
            row.problems.append(f"{name} {problem}")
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
            timeout=STATIC_LIMIT_S,
            check=False,
        )
    except FileNotFoundError:
        return f"is not installed beside {sys.executable}: run `make test`", "", 0.0
    except subprocess.TimeoutExpired:
        return f"did not end within {STATIC_LIMIT_S} s", "", STATIC_LIMIT_S
    return ("failed" if done.returncode else ""), done.stdout, time.monotonic() - started


def run_layer(name: str, part: str = "all") -> Row:
    """One folder of tests. Those with the mark ``timing`` come last, while nothing else runs."""
    row = Row(name)
    heading(name)
    started = time.monotonic()
    for options in LAYERS[name].runs(PARTS[part]):
        run_pytest(name, row, options)
    if not (row.passed or row.failed or row.skips):
        row.failed = 1
        row.problems.append(f"pytest found no tests in tests/{name}")
    row.seconds = time.monotonic() - started
    return row


def run_pytest(name: str, row: Row, options: list[str]) -> None:
    """Run tests of one folder in a process of their own, and add what became of them to ``row``."""
    limit_s = LAYERS[name].limit_s
    with tempfile.TemporaryDirectory(prefix="kubecarp-tests-") as folder:
        report = Path(folder) / "report.xml"
        options = [f"--junitxml={report}", f"--basetemp={folder}/tests", *options]  # the default is shared by all who call themselves root
        command = [*privileges(name), sys.executable, "-m", "pytest", "-q", *options, f"tests/{name}"]
        failed = row.failed
        try:
            code = subprocess.run(command, cwd=ROOT, timeout=limit_s, check=False).returncode
            ending = "" if code in (PASSED, NO_TESTS) else PYTEST_ENDS.get(code, f"ended with code {code}")
        except subprocess.TimeoutExpired:
            code, ending = None, f"was ended after {limit_s} s, because something hangs"
        if report.exists():
            count_cases(report, row)
        elif not ending:
            ending = "wrote no report"
    if ending and not (code == FAILED and row.failed > failed):
        row.failed = max(row.failed, failed + 1)
        row.problems.append(f"pytest tests/{name} {ending}")


def privileges(layer: str) -> list[str]:
    """What to start a layer with, so that it may make network namespaces; nothing when nothing helps: its tests then say so."""
    if not LAYERS[layer].namespaces or os.geteuid() == 0:
        return []
    try:
        done = subprocess.run([*AS_ROOT_OF_A_USER_NAMESPACE, "true"], capture_output=True, timeout=10, check=False)
    except (FileNotFoundError, subprocess.TimeoutExpired):
        return []
    return [] if done.returncode else AS_ROOT_OF_A_USER_NAMESPACE


def count_cases(report: Path, row: Row) -> None:
    """Adds the cases of a JUnit report. A test that fails twice, in its body and in its teardown, is one failure."""
    failed, passed = set(), set()
    for case in ET.parse(report).iter("testcase"):  # noqa: S314 - pytest has just written it
        name = f"{case.get('classname')}::{case.get('name')}"
        skip = case.find("skipped")
        if skip is not None:
            row.skips[skip_reason(skip)] += 1
        elif case.find("failure") is not None or case.find("error") is not None:
            failed.add(name)
        else:
            passed.add(name)
    row.failed += len(failed)
    row.passed += len(passed - failed)
    row.problems.extend(sorted(failed))


def skip_reason(skip: ET.Element) -> str:
    """Why; a module that skipped itself says it in the text, as the tuple of file, line and reason."""
    if skip.get("message") != "collection skipped":
        return skip.get("message") or "no reason given"
    return (skip.text or "").rpartition("Skipped: ")[2].rstrip("')\"")


def heading(name: str) -> None:
    """Where in the output a layer begins."""
    print(f"\n== {name} ".ljust(80, "="), flush=True)


def table(rows: list[Row]) -> str:
    """Counts per layer, then names: what failed, what could not run; last the sum."""
    lines = ["", f"{'layer':<10}{'passed':>8}{'failed':>8}{'skipped':>9}{'seconds':>9}"]
    lines += [f"{row.name:<10}{row.passed:>8}{row.failed:>8}{row.skips.total():>9}{row.seconds:>9.1f}" for row in rows]
    failures = [f"  {row.name}: {problem}" for row in rows for problem in row.problems]
    if failures:
        lines += ["", "Failed:", *failures]
    skips = [f"  {row.name}: {number} x {reason}" for row in rows for reason, number in row.skips.items()]
    if skips:
        lines += ["", "Could not run on this machine:", *skips]
    skipped = sum(row.skips.total() for row in rows)
    total = f"{sum(row.passed for row in rows)} passed, {sum(row.failed for row in rows)} failed"
    return "\n".join([*lines, "", total + (f", {skipped} skipped" if skipped else "")])


if __name__ == "__main__":
    sys.exit(main())
