"""Runs the tests that have goals in milliseconds one by one, and compares their measurements with the goals.

Use a quiet machine.

Arguments go to pytest. Without any, it runs those of tests/netns and tests/interop. tests/api and tests/cluster have
goals too.
"""

import json
import sys
from pathlib import Path

import pytest

REPORT = Path(__file__).resolve().parents[2] / "build" / "bench" / "goals.json"


class Goals:
    """A plugin for pytest that selects the tests with the fixture ``goal``, and collects their figures."""

    def __init__(self):
        self.rows = []

    def pytest_collection_modifyitems(self, items):
        items[:] = [item for item in items if "goal" in item.fixturenames]

    def pytest_runtest_logreport(self, report):
        for name, value in report.user_properties:
            if name == "goal" and report.when == "call":
                what, took_ms, limit_ms = value
                self.rows.append(
                    {
                        "test": report.nodeid,
                        "what": what,
                        "ms": took_ms,
                        "limit_ms": limit_ms,
                        "met": took_ms <= limit_ms,
                    }
                )


def main():
    """0 if the tests passed and met every goal."""
    goals = Goals()
    failed = pytest.main(["-q", *(sys.argv[1:] or ["tests/netns", "tests/interop"])], plugins=[goals])
    print(f"\n{'ms':>8}{'limit':>8}")
    for row in goals.rows:
        outcome = "met   " if row["met"] else "MISSED"
        print(f"{row['ms']:8.1f}{row['limit_ms']:8.0f}  {outcome}  {row['what']}: {row['test']}")
    REPORT.parent.mkdir(parents=True, exist_ok=True)
    REPORT.write_text(json.dumps(goals.rows, indent=1))
    met = sum(row["met"] for row in goals.rows)
    print(f"\n{met} of {len(goals.rows)} goals met. The figures are in {REPORT}.")
    return int(bool(failed) or not goals.rows or met < len(goals.rows))


if __name__ == "__main__":
    sys.exit(main())
