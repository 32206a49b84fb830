"""Shared by every layer: hypothesis profiles, goals in milliseconds, and skipping tests that cannot run here."""

import ctypes.util
import functools
import gc
import json
import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from lab.machines.machine import NEW as NEW_MACHINE
from lab.sampling import LEFT_OUT, count_left_out, mark_repetitions_for_acceptance, mark_the_rest_slow
from tools.programs import CONTROL_PLANE, NO_TRAEFIK, PROGRAMS, find, provide_traefik

# Deadlines and the check for slow generators look at the wall clock, so a busy machine would fail them.
_UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.register_profile("default", _UNTIMED, derandomize=True, database=None, max_examples=100)
settings.register_profile("fuzz", _UNTIMED, derandomize=False, max_examples=10_000, stateful_step_count=100)
settings.load_profile("default")

# Debian leaves the sbin folders, where ucarp, keepalived and nft are, out of the PATH of an ordinary user.
os.environ["PATH"] = os.pathsep.join((os.environ.get("PATH", os.defpath), "/usr/local/sbin", "/usr/sbin", "/sbin"))

# The background of a shell ignores it, and every program that a test starts would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

SETTINGS_OF_THE_USER = (
    "COLUMNS", "LINES", "NO_COLOR", "FORCE_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE", "KUBECONFIG",
    "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "NODE_NAME", "NODE_IP", "NOTIFY_SOCKET", "JOURNAL_STREAM",
)  # fmt: skip
"""Variables that change what our programs do. A test that needs one sets it."""

NEW_NETWORK = ["unshare", "--net", "--uts", "sh", "-c", "echo 64 >/proc/sys/net/ipv4/ip_default_ttl"]
"""Some containers may create network namespaces, but not change their settings."""


@pytest.fixture
def goal(record_property):
    """Records how long something took, and how long it should take at most.

    A busy machine can miss any limit in milliseconds, so a miss fails no test. `make bench-goals` runs the same tests
    alone and judges.
    """

    def record(what, took_ms, *, limit_ms):
        record_property("goal", (what, took_ms, limit_ms))

    return record


@functools.cache
def missing(what: str) -> str:
    """Why this machine cannot offer ``what``; empty when it can."""
    if what == "kubernetes" or what in PROGRAMS:
        absent = [name for name in (CONTROL_PLANE if what == "kubernetes" else (what,)) if find(name) is None]
        return f"not built: {', '.join(absent)}; run `make kubernetes`" if absent else ""
    if what == "machines":
        return _no_machines()
    if what == "ipv6":
        return _no_ipv6()
    if what == "traefik":
        return "" if provide_traefik() else NO_TRAEFIK
    if what == "libseccomp":
        return "" if ctypes.util.find_library("seccomp") else "the library libseccomp is not installed"
    if what != "netns":
        return "" if shutil.which(what) else f"the program {what} is not installed"
    try:
        allowed = subprocess.run(NEW_NETWORK, capture_output=True, timeout=10, check=False).returncode == 0
    except OSError:
        return "the program unshare is not installed"
    if allowed:
        return ""
    return "this machine does not allow network namespaces" + (
        "; start the container with --privileged" if os.geteuid() == 0 else " without root"
    )


def _no_ipv6() -> str:
    """Why a test cannot listen at ::1."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return "IPv6 is switched off on the loopback interface"
    return ""


def _no_machines() -> str:
    """Why no machine of its own (lab.machines.machine) can be made here."""
    try:
        done = subprocess.run(
            [*NEW_MACHINE, "mount", "-t", "proc", "proc", "/proc"], capture_output=True, timeout=10, check=False
        )
    except OSError:
        return "the program unshare is not installed"
    return "machines with mounts of their own need root" if done.returncode or os.geteuid() else ""


def pytest_sessionstart():
    """Give the tests the same environment, time zone, umask and examples on every machine."""
    for name in SETTINGS_OF_THE_USER:
        os.environ.pop(name, None)
    os.environ["TZ"] = "UTC"
    time.tzset()
    os.umask(0o022)
    if settings().derandomize:
        # hypothesis also draws the constants that it finds in all loaded modules. Its examples would then
        # depend on which tests a worker has run before, and each worker would parse the whole project.
        providers._get_local_constants = lambda: providers._local_constants


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Modules and tests stay to the end, so the garbage collector need not search them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the cases outside the samples, before pytest selects tests by their marks."""
    mark_the_rest_slow(items)
    mark_repetitions_for_acceptance(items)
    if path := os.environ.pop(LEFT_OUT, ""):
        Path(path).write_text(json.dumps(count_left_out(items)))


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skips a test whose ``needs`` this machine does not meet."""
    reasons = [missing(what) for mark in item.iter_markers("needs") for what in mark.args]
    if any(reasons):
        pytest.skip("; ".join(sorted({reason for reason in reasons if reason})))


def _reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    """The reason of a skip, without file and line."""
    text = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
    return text.removeprefix("Skipped: ")


def _fail_skip_under_ci(report: pytest.TestReport | pytest.CollectReport) -> None:
    """With CI=true nothing may pass by not running."""
    if report.skipped and os.environ.get("CI") == "true" and not hasattr(report, "wasxfail"):
        report.longrepr = f"cannot run here, and CI=true allows no skip: {_reason(report)}"
        report.outcome = "failed"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """A skipped test."""
    report = yield
    _fail_skip_under_ci(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """A module that skips itself."""
    report = yield
    _fail_skip_under_ci(report)
    return report
