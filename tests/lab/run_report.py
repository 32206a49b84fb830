"""Counts the results of test layers, keeps them between runs, and writes the report that ends a run."""

import json
import xml.etree.ElementTree as ET
from dataclasses import asdict, dataclass, field
from pathlib import Path


@dataclass(slots=True)
class Row:
    """The results of one part of one layer."""

    name: str
    passed: int = 0
    expected_failures: int = 0
    seconds: float = 0.0
    failures: list[str] = field(default_factory=list)
    skips: list[str] = field(default_factory=list)
    """The reason of each test that could not run."""
    slow_cases: int = 0
    acceptance_cases: int = 0
    """How many cases the other two parts of the layer have, whether they ran or not."""
    durations: dict[str, float] = field(default_factory=dict)

    def add_cases(self, junit_report: Path) -> None:
        """Count the cases of a JUnit report. A test that fails in its body and in its teardown is one failure."""
        failed = set()
        passed = set()
        for case in ET.parse(junit_report).iter("testcase"):  # noqa: S314 - pytest has just written it
            name = f"{case.get('file') or case.get('classname')}::{case.get('name')}"
            self.durations[name] = float(case.get("time", 0))
            skip = case.find("skipped")
            if case.find("failure") is not None or case.find("error") is not None:
                failed.add(name)
            elif skip is None:
                self.passed += 1
                passed.add(name)
            elif skip.get("type") == "pytest.xfail":
                self.expected_failures += 1
            else:
                self.skips.append(_skip_reason(skip))
        self.passed -= len(passed & failed)
        self.failures += sorted(failed)


def _skip_reason(skip: ET.Element) -> str:
    """A module that skips itself gives its reason in the text, as a tuple of file, line and reason."""
    if skip.get("message") != "collection skipped":
        return skip.get("message") or "no reason given"
    return (skip.text or "").rpartition("Skipped: ")[2].rstrip("')\"")


def save_rows(rows: list[Row], path: Path) -> None:
    """Append rows to a file of results."""
    with path.open("a") as file:
        file.writelines(json.dumps(asdict(row)) + "\n" for row in rows)


def load_rows(path: Path) -> list[Row]:
    """Read all rows of a file of results."""
    return [Row(**json.loads(line)) for line in path.read_text().splitlines()]


def left_out(rows: list[Row]) -> str:
    """Say what the quick part of these layers has not run."""
    slow = [f"{row.slow_cases} in {row.name}" for row in rows if row.slow_cases]
    long = [f"{row.acceptance_cases} in {row.name}" for row in rows if row.acceptance_cases]
    parts = {"`make test-slow` and CI": slow, "`make acceptance`": long}
    return _listing("Cases left out:", [f"for {who}: {', '.join(counts)}" for who, counts in parts.items() if counts])


def report(rows: list[Row], *, slowest: int = 0, note: str = "") -> str:
    """Return the failures, the skips, a table of the layers, the slowest cases, the note, and the sum."""
    failures = [f"{row.name}: {failure}" for row in rows for failure in row.failures]
    skips = [f"{row.name}: {row.skips.count(why)} x {why}" for row in rows for why in sorted(set(row.skips))]
    durations = [(seconds, name) for row in rows for name, seconds in row.durations.items()]
    slow = [f"{seconds:6.1f} s  {name}" for seconds, name in sorted(durations, reverse=True)[:slowest]]
    total = f"{sum(row.passed for row in rows)} passed, {len(failures)} failed"
    if skips:
        total += f", {sum(len(row.skips) for row in rows)} skipped"
    paragraphs = [
        _listing("Failed:", failures),
        _listing("Could not run on this machine:", skips),
        _table(rows),
        _listing("The slowest cases:", slow),
        note,
        total,
    ]
    return "\n" + "\n\n".join(filter(None, paragraphs))


def _listing(title: str, lines: list[str]) -> str:
    return "\n  ".join([title, *lines]) if lines else ""


def _table(rows: list[Row]) -> str:
    line = "{:<24}{:>8}{:>8}{:>18}{:>9}{:>9}".format
    lines = [line("layer", "passed", "failed", "expected to fail", "skipped", "seconds")]
    for row in rows:
        counts = (row.passed, len(row.failures), row.expected_failures, len(row.skips))
        lines.append(line(row.name, *counts, f"{row.seconds:.1f}"))
    return "\n".join(lines)
