"""Runs the tests against one break after the other.

pytest collects the tests once. Each break then gets a fork of that process, in which the broken
code replaces the loaded function or table. A program that a test starts does not have the break.
"""

import ast
import contextlib
import gc
import importlib
import multiprocessing
import resource
import signal
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from itertools import zip_longest
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

import pytest

from tools.mutate import profiles
from tools.mutate.breaks import Break
from tools.mutate.choice import choose, relevance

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
    cache_folder: Path
    """Where the profiles stay between runs."""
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
        known = list(self._profiles(session.items))
        durations = {test: time_s for one in known for test, time_s in one.durations.items()}
        tests_by_line = cache(partial(profiles.tests_by_line, known))
        successes: defaultdict[Path, Counter[str]] = defaultdict(Counter)
        for one in self.breaks:
            by_line = tests_by_line(one.path)
            lines = one.reached_lines()
            reaching = {test: durations[test] for line in lines for test in by_line.get(line, ())}
            chosen = choose(
                reaching, relevance(by_line, one.line), successes[one.path], self.seconds
            )
            tests = [items[test] for test in chosen]
            noticed_by = _first_to_notice(one, functions, tests, durations)
            if noticed_by:
                successes[one.path][noticed_by] += 1
            self.report(one, Result(noticed_by, len(tests), len(reaching)))
        return True

    def _profiles(self, items: list[pytest.Item]) -> Iterator[profiles.Profile]:
        """Yield the profile of each test file, and record those that the cache lacks."""
        by_file = defaultdict(list)
        for item in items:
            by_file[item.nodeid.partition("::")[0]].append(item)
        source = profiles.source_digest()
        for file, its_items in by_file.items():
            path = self.cache_folder / profiles.file_name(source, its_items)
            if not path.exists():
                print(f"Finding out which lines {file} reaches.", flush=True)
                if not _in_fork(partial(profiles.record, path, its_items, _passes)):
                    pytest.exit(f"{_CURRENT_TEST.read_text()} has ended the process")
            yield profiles.read(path)


def _import(path: Path) -> ModuleType:
    return importlib.import_module(".".join(path.with_suffix("").parts[1:]))


def _loaded_functions(paths: list[Path]) -> list[FunctionType]:
    """Import the modules, and return their functions, wherever a decorator has put them."""
    for path in paths:
        module = _import(path)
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
    """Return the first test that fails twice with the break and passes without it, or "".

    The second failure shows that the break is the cause, and not a busy machine.
    """
    if not items:
        return ""
    _CURRENT_TEST.write_text("")
    run_broken = partial(_try, one, functions, durations)
    while not _in_fork(partial(run_broken, items)):
        failed = _CURRENT_TEST.read_text()
        if not failed:
            pytest.exit(f"the break in {one.path}:{one.line} cannot be loaded")
        index = [item.nodeid for item in items].index(failed)
        if not _in_fork(partial(_run, [items[index]], durations)):
            print(f"{failed} is left out, because it fails without a break.")
        elif _in_fork(partial(run_broken, [items[index]])):
            print(f"{failed} is left out, because it has failed only once.")
        else:
            return failed
        items = items[index + 1 :]
    return ""


def _try(
    one: Break, functions: list[FunctionType], durations: dict[str, float], items: list[pytest.Item]
) -> None:
    """Put a break in place, and run the tests."""
    if one.table:
        _replace_table(one)
    else:
        _replace_functions(one, functions)
    _run(items, durations)


def _replace_functions(one: Break, functions: list[FunctionType]) -> None:
    module = compile(one.source(), one.path.resolve(), "exec", dont_inherit=True)
    broken = {_place(code): code for code in _nested(module) if code.co_firstlineno <= one.line}
    for function in functions:
        code = broken.get(_place(function.__code__), function.__code__)
        if code.co_freevars == function.__code__.co_freevars:  # A closure cannot lose a variable.
            function.__code__ = code


def _replace_table(one: Break) -> None:
    """Build the broken table, and give it to every module that has imported the sound one."""
    names = vars(_import(one.path))
    sound = names[one.table]
    statement = [node for node in ast.parse(one.source()).body if node.lineno <= one.line][-1]
    with contextlib.suppress(Exception):  # If it cannot be built, the tests have to miss it.
        del names[one.table]
        exec(compile(ast.Module([statement], []), one.path, "exec"), names)  # noqa: S102
    for module in list(sys.modules.values()):
        if getattr(module, "__dict__", {}).get(one.table) is sound:
            setattr(module, one.table, names.get(one.table))


def _run(items: list[pytest.Item], durations: dict[str, float]) -> None:
    """Run the tests, and exit with an error at the first one that fails."""
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY, _MAX_MEMORY))
    for item, following in zip_longest(items, items[1:]):
        # This timer ends an endless loop. It counts processor time, so a busy machine is harmless.
        signal.setitimer(signal.ITIMER_PROF, 3 + 3 * durations[item.nodeid])
        # This one ends a test that waits forever. It is the only limit on the real clock.
        item.add_marker(pytest.mark.timeout(20 + 20 * durations[item.nodeid]), append=False)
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
