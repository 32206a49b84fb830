"""Records how long each test takes and which lines it reaches, and caches that for each test file.

A profile only chooses the tests for a break. An outdated one can let a break survive, but it
cannot make a test notice one. So an edit of the tests' helpers keeps the cache.
"""

import hashlib
import json
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from itertools import compress, zip_longest
from pathlib import Path
from typing import Any
from unittest.mock import patch

import coverage
import pytest

SOURCE_FOLDERS = ("operator", "sidecar")
_SETTRACE = sys.settrace


@dataclass(frozen=True)
class Profile:
    """What the tests of one file do without a break."""

    durations: dict[str, float]
    """The processor time of each test that passes."""
    reached: dict[str, dict[str, str]]
    """For each path and line, a hexadecimal number with one bit for each entry of ``durations``."""


def tests_by_line(profiles: Iterable[Profile], path: Path) -> dict[int, list[str]]:
    """Return the tests that reach each line of a module."""
    tests = defaultdict(list)
    for profile in profiles:
        for line, number in profile.reached.get(str(path), {}).items():
            bits = map(int, reversed(f"{int(number, 16):b}"))
            tests[int(line)] += compress(profile.durations, bits)
    return dict(tests)


def source_digest() -> str:
    """Return a digest that changes with the code."""
    digest = hashlib.sha256()
    for folder in SOURCE_FOLDERS:
        for path in sorted(Path(folder).rglob("*.py")):
            digest.update(path.read_bytes())
    return digest.hexdigest()


def file_name(source: str, items: list[pytest.Item]) -> str:
    """Return the name in the cache for the tests of one file, given the digest of the code."""
    text = " ".join([source, items[0].path.read_text(), *(item.nodeid for item in items)])
    return f"{items[0].path.stem}-{hashlib.sha256(text.encode()).hexdigest()[:10]}.json"


def read(path: Path) -> Profile:
    """Return the profile that ``record`` has written."""
    return Profile(**json.loads(path.read_text()))


def record(
    path: Path, items: list[pytest.Item], passes: Callable[[pytest.Item, pytest.Item | None], bool]
) -> None:
    """Run the tests with ``passes``, and write their profile."""
    patterns = [f"{Path(folder).resolve()}/*" for folder in SOURCE_FOLDERS]
    tracer = coverage.Coverage(None, config_file=False, include=patterns)
    tracer.set_option("run:disable_warnings", ["no-data-collected"])
    tracer.set_option("run:core", "ctrace")  # The default core records no contexts.
    durations = {}
    # The tests of ``in_slices`` fail without its trace function, and would be left out.
    tests_slices = items[0].path.name == "test_timers.py"
    with tracer.collect(), patch("sys.settrace", _SETTRACE if tests_slices else _set_trace):
        for item, following in zip_longest(items, items[1:]):
            tracer.switch_context(item.nodeid)
            started = time.process_time()
            if passes(item, following):
                durations[item.nodeid] = time.process_time() - started
            else:
                print(f"{item.nodeid} is left out, because it fails without a break.")
    bits = {test: 1 << index for index, test in enumerate(durations)}
    data = tracer.get_data()
    reached = {
        str(Path(file).relative_to(Path.cwd())): {
            str(line): f"{sum(bits.get(test, 0) for test in tests):x}"
            for line, tests in data.contexts_by_lineno(file).items()
        }
        for file in data.measured_files()
    }
    path.write_text(json.dumps(asdict(Profile(durations, reached))))


def _set_trace(function: Any) -> None:
    """Ignore the trace function of ``in_slices``, which would hide its lines from coverage."""
    if not getattr(function, "__module__", "").startswith("carp_"):
        _SETTRACE(function)
