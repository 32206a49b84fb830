"""Runs the program with Kubernetes' tests, always in a network namespace of the lab.

Each test gets a process of its own, so the results of finished tests survive an interrupted run.
"""

import contextlib
import json
import re
import tempfile
import time
from pathlib import Path

from lab.hosts.namespace import Namespace
from tools.programs import find

TEST_LIMIT = "30m"
"""The longest tests replace 15 pods, and give each a minute to end."""


def list_tests(focus):
    """Return the full names of the tests that match a regular expression."""
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Namespace("e2e")) as empty:
        report = Path(folder, "report.json")
        empty.run(*_command(folder, focus, report), "--ginkgo.dry-run", "--kubeconfig=/dev/null", timeout_s=120)
        return sorted(test for test, state in _states(report).items() if state == "passed")


def run_tests(cluster, host, tests, folder, *, processes, deadline):
    """Yield the name and state of each test when it ends. Tests that still run at ``deadline`` end with the lab."""
    waiting = sorted(tests, key=_is_serial)
    running = {}
    while (waiting or running) and time.monotonic() < deadline:
        if waiting and len(running) < (1 if _is_serial(waiting[0]) else processes):
            test = waiting.pop(0)
            running[test] = _start(cluster, host, test, folder)
        time.sleep(1)
        for test, (process, report) in list(running.items()):
            if process.poll() is not None:
                del running[test]
                yield test, _states(report)[test] if report.exists() else "crashed"


def log_path(folder, test):
    """Return the file with the output of a test."""
    words = re.findall(r"\w+", re.sub(r"\[.*?\]", "", test))
    return folder / f"{'-'.join(words)}.log"


def _is_serial(test):
    return "[Serial]" in test or "[Disruptive]" in test


def _start(cluster, host, test, folder):
    home = tempfile.mkdtemp(dir=cluster.lab.directory)
    report = Path(home, "report.json")
    command = [
        *_command(home, f"{re.escape(test)}$", report),
        f"--kubeconfig={cluster.plane.admin}",
        f"--kubectl-path={find('kubectl')}",
        f"--num-nodes={len(cluster.nodes)}",
        f"--ginkgo.timeout={TEST_LIMIT}",
        "--ginkgo.v",
    ]
    return host.namespace.start(command, log_path(folder, test)), report


def _command(home, focus, report):
    """The environment is empty, because it could name a proxy, a registry or another cluster."""
    options = [f"--ginkgo.focus={focus}", f"--ginkgo.json-report={report}", "--ginkgo.no-color"]
    return ["env", "-i", f"HOME={home}", str(find("e2e")), "--provider=skeleton", "--ginkgo.silence-skips", *options]


def _states(report):
    """Return the state of each test in a report of Ginkgo."""
    (suite,) = json.loads(report.read_text())
    return {
        " ".join(filter(None, [*spec["ContainerHierarchyTexts"], spec["LeafNodeText"]])): spec["State"]
        for spec in suite["SpecReports"]
        if spec["LeafNodeType"] == "It"
    }
