"""Runs Kubernetes' own end-to-end tests against the test cluster. Results and logs go to build/upstream."""

import argparse
import json
import math
import re
import shutil
import sys
import time

from lab.clusters.image import ROOT, ImageError
from lab.hosts.namespace import LabError
from tools.programs import FOR_CI, ProgramError, build
from upstream.e2e import list_tests, log_path, run_tests
from upstream.expectations import problem, reason
from upstream.images import BAD_PACKETS
from upstream.setups import PARTS, cluster_for

OUTPUT = ROOT / "build" / "upstream"


class Results:
    """The states of all attempts at the tests of one part, kept in a file."""

    def __init__(self, part):
        self.part = part
        self.folder = OUTPUT / part
        self.folder.mkdir(parents=True, exist_ok=True)
        self._path = self.folder / "results.json"
        self._attempts = json.loads(self._path.read_text()) if self._path.exists() else {}

    def add(self, test, state):
        self._attempts.setdefault(test, []).append(state)
        self._path.write_text(json.dumps(self._attempts, indent=1))

    def state(self, test):
        return self._attempts.get(test, [None])[-1]

    def unsettled(self, tests):
        """Return the tests that have no result, or an unexpected one."""
        return [test for test in tests if problem(self.part, test, self.state(test))]

    def summary(self, tests):
        """Yield the count, and a note about each test that did not pass at once."""
        passed = sum(self.state(test) == "passed" for test in tests)
        yield f"{self.part}: {passed} of {len(tests)} passed"
        for test in tests:
            if wrong := problem(self.part, test, self.state(test)):
                yield f"  ERROR, {wrong}: {test}\n    {log_path(self.folder, test)}"
            elif why := reason(self.part, test):
                yield f"  cannot pass: {test}\n    {why}"
            elif len(self._attempts[test]) > 1:
                yield f"  passed in attempt {len(self._attempts[test])}: {test}"


def run_part(name, options, deadline):
    """Run the selected tests of a part, print a summary, and return whether all results are as expected."""
    part = PARTS[name]
    build(*FOR_CI, "e2e", "agnhost", BAD_PACKETS, *part.programs)
    tests = [test for test in list_tests(part.focus) if options.only.search(test)]
    if not tests:
        raise LabError(f"no test matches {options.only.pattern!r}; change --only or --parts")
    if not options.resume:
        shutil.rmtree(OUTPUT / name, ignore_errors=True)
    results = Results(name)
    # The longest tests start first: the rolling updates, and those that wait in vain.
    todo = sorted(results.unsettled(tests), key=lambda test: not ("rolling update" in test or reason(name, test)))
    if todo and time.monotonic() < deadline:
        print(f"{name}: starting a cluster for {len(todo)} tests", flush=True)
        with cluster_for(part) as (cluster, tester):
            ends = run_tests(cluster, tester, todo, results.folder, processes=options.processes, deadline=deadline)
            for test, state in ends:
                results.add(test, state)
                print(f"{time.strftime('%X')} {state}: {test}", flush=True)
    print(*results.summary(tests), sep="\n", flush=True)
    return not results.unsettled(tests)


def _pattern(text):
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}") from None


def main():
    parser = argparse.ArgumentParser(prog="make test-upstream", description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="default: all")
    parser.add_argument("--only", type=_pattern, default="", metavar="REGEX", help="select tests by name")
    parser.add_argument("--resume", action="store_true", help="keep the expected results of earlier runs")
    parser.add_argument("--minutes", type=float, default=math.inf, help="stop after this time")
    parser.add_argument("--processes", type=int, default=8, help="how many tests run at once (default: 8)")
    options = parser.parse_args()
    if options.processes < 1:
        parser.error("--processes must be at least 1")
    deadline = time.monotonic() + 60 * options.minutes
    failed = []
    for name in options.parts:
        try:
            if not run_part(name, options, deadline):
                failed.append(name)
        except (LabError, ImageError, ProgramError) as error:
            print(f"{name}: {error}", file=sys.stderr)
            failed.append(name)
    if failed:
        sys.exit(f"These parts failed or are incomplete: {', '.join(failed)}")


if __name__ == "__main__":
    main()
