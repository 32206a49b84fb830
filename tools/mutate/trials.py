"""Runs the tests against one break after the other.

pytest collects the tests once. Each break then gets a fork of that process, in which the broken
code replaces that of the loaded function. A program that a test starts does not have the break.
"""

import gc
import importlib
import json
import multiprocessing
import resource
import signal
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from pathlib import Path
from types import CodeType, FunctionType

import coverage
import pytest

from tools.mutate.breaks import Break

_MAX_MEMORY = 4 << 30
_CURRENT_TEST = Path("current-test")
"""In this file of the copy, a fork names the test that it is running."""


@dataclass(frozen=True)
class Result:
    """What the tests made of one break."""

    noticed_by: str
    """The test that failed or did not end. Empty for a survivor."""
    chosen: int
    reaching: int
    """How many tests reach the broken statement. Only ``chosen`` of them fitted into the time."""


@dataclass
class Trials:
    """A plugin that replaces the loop in which pytest runs the tests."""

    breaks: list[Break]
    paths: list[Path]
    seconds: float
    profile: Path
    """Caches how long each test takes, and which lines of ``paths`` it reaches."""
    report: Callable[[Break, Result], None]

    def pytest_report_teststatus(self) -> tuple[str, str, str]:
        """Print no dot for a test."""
        return "", "", ""

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Try all breaks."""
        if session.testsfailed or not session.items:
            pytest.exit("the tests cannot be collected")
        functions = _loaded_functions(self.paths)
        items = {item.nodeid: item for item in session.items}
        if not self.profile.exists():
            print(f"Finding out which lines each of {len(items)} tests reaches.", flush=True)
            if not _in_fork(partial(self._write_profile, session.items)):
                pytest.exit(f"{_CURRENT_TEST.read_text()} has ended the process")
        durations, reached = json.loads(self.profile.read_text())
        successes: defaultdict[Path, Counter[str]] = defaultdict(Counter)
        for one in self.breaks:
            by_line = reached.get(str(one.path), {})
            reaching = {
                test: durations[test]
                for line in one.statement_lines()
                for test in by_line.get(str(line), ())
                if test in durations and test in items
            }
            tests = [items[test] for test in _choose(reaching, successes[one.path], self.seconds)]
            noticed_by = _first_to_notice(one, functions, tests, durations)
            if noticed_by:
                successes[one.path][noticed_by] += 1
            self.report(one, Result(noticed_by, len(tests), len(reaching)))
        return True

    def _write_profile(self, items: list[pytest.Item]) -> None:
        tracer = coverage.Coverage(None, config_file=False, include=list(map(str, self.paths)))
        durations = {}
        with tracer.collect():
            for item, following in zip_longest(items, items[1:]):
                tracer.switch_context(item.nodeid)
                started = time.process_time()
                if _passes(item, following):
                    durations[item.nodeid] = time.process_time() - started
                else:
                    print(f"{item.nodeid} is left out, because it fails without a break.")
        data = tracer.get_data()
        reached = {str(path): data.contexts_by_lineno(str(path.resolve())) for path in self.paths}
        self.profile.write_text(json.dumps([durations, reached]))


def _choose(durations: dict[str, float], successes: Counter[str], seconds: float) -> list[str]:
    """Return the tests that fit into the time, beginning with those that noticed other breaks.

    The files share the time equally, and each runs its fastest tests first. Hundreds of similar
    unit tests would otherwise leave no time for any test of a whole group.
    """
    spent: defaultdict[str, float] = defaultdict(float)
    turn = {}
    for test in sorted(durations, key=lambda test: durations[test]):
        file = test.partition("::")[0]
        spent[file] += durations[test]
        turn[test] = spent[file] if test not in successes else durations[test] / 100
    chosen = []
    for test in sorted(turn, key=lambda test: turn[test]):
        if seconds > 0:
            chosen.append(test)
            seconds -= durations[test]
    return chosen


def _loaded_functions(paths: list[Path]) -> list[FunctionType]:
    """Import the modules, and return their functions, wherever a decorator has put them."""
    for path in paths:
        module = importlib.import_module(".".join(path.with_suffix("").parts[1:]))
        if module.__file__ != str(path.resolve()):
            pytest.exit(f"the tests import {module.__file__} instead of the copy")
    files = {str(path.resolve()) for path in paths}
    gc.unfreeze()  # The search does not find frozen objects.
    functions = [one for one in gc.get_objects() if type(one) is FunctionType]
    gc.freeze()
    return [function for function in functions if function.__code__.co_filename in files]


def _first_to_notice(
    one: Break, functions: list[FunctionType], items: list[pytest.Item], durations: dict[str, float]
) -> str:
    """Return the first test that fails with the break and passes without it, or ""."""
    _CURRENT_TEST.write_text("")
    if _in_fork(partial(_try, one, functions, items, durations)):
        return ""
    failed = _CURRENT_TEST.read_text()
    if not failed:
        pytest.exit(f"the break in {one.path}:{one.line} cannot be loaded")
    index = [item.nodeid for item in items].index(failed)
    if _in_fork(partial(_run, [items[index]], durations)):
        return failed
    print(f"{failed} is left out, because it fails without a break.")
    return _first_to_notice(one, functions, items[index + 1 :], durations)


def _try(
    one: Break, functions: list[FunctionType], items: list[pytest.Item], durations: dict[str, float]
) -> None:
    """Put the break in place, and run the tests."""
    module = compile(one.source(), one.path.resolve(), "exec", dont_inherit=True)
    broken = {_place(code): code for code in _nested(module) if code.co_firstlineno <= one.line}
    for function in functions:
        code = broken.get(_place(function.__code__), function.__code__)
        if code.co_freevars == function.__code__.co_freevars:  # A closure cannot lose a variable.
            function.__code__ = code
    _run(items, durations)


def _run(items: list[pytest.Item], durations: dict[str, float]) -> None:
    """Run the tests, and exit with an error at the first one that fails."""
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY, _MAX_MEMORY))
    for item, following in zip_longest(items, items[1:]):
        # This timer ends an endless loop. It counts processor time, so a busy machine is harmless.
        signal.setitimer(signal.ITIMER_PROF, 3 + 3 * durations[item.nodeid])
        if not _passes(item, following):
            sys.exit(1)


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)


def _place(code: CodeType) -> tuple[str, str, int]:
    return code.co_filename, code.co_qualname, code.co_firstlineno


def _passes(item: pytest.Item, following: pytest.Item | None) -> bool:
    _CURRENT_TEST.write_text(item.nodeid)
    failures = item.session.testsfailed
    item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
    return item.session.testsfailed == failures


def _in_fork(function: Callable[[], None]) -> bool:
    """Call a function in a fork of this process, and return whether it has returned."""
    process = multiprocessing.get_context("fork").Process(target=function)
    process.start()
    process.join()
    return process.exitcode == 0
