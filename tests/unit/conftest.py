"""Keeps the machine out of the unit tests: its user's files, its systemd, its interfaces and its clock."""

import asyncio
import functools
import os
import sysconfig
from pathlib import Path

import pytest

_PROXIES = ("http_proxy", "https_proxy", "all_proxy", "no_proxy")
_FAKE_FOLDERS = (
    "etc",
    "home",
    "root",
    "run",
    "srv",
    "usr/bin",
    "usr/lib",
    "usr/share",
    "var/cache",
    "var/lib",
    "var/tmp",
)
_FAKE_FILES = {"etc/passwd": 0o644, "usr/bin/cat": 0o755, "usr/bin/sh": 0o755}


@pytest.fixture(autouse=True)
def _plain_machine(monkeypatch):
    """Hide ~/.kube, proxies and KUBECARP_ variables. `check` finds neither an installed unit nor interfaces."""
    monkeypatch.setenv("HOME", "/nonexistent")
    for name in _PROXIES:
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    for name in [name for name in os.environ if name.startswith("KUBECARP_")]:
        monkeypatch.delenv(name)
    monkeypatch.setattr("carp_sidecar.check.unit._unit_properties", dict)
    monkeypatch.setattr("carp_sidecar.check.command.read_links", lambda: None)


@pytest.fixture(autouse=True)
def _no_clients(monkeypatch):
    """The addresses of Services are made up, so `kubectl carp doctor` connects to none of them."""
    monkeypatch.setattr("carp_operator.cli.checks.client_checks.connect", lambda _address, _port: 0)
    monkeypatch.setattr("carp_operator.cli.checks.share_checks.connect_in_slots", lambda *_: 0)


@pytest.fixture
def fake_root(tmp_path_factory, monkeypatch):
    """A small system of its own for code that asks what is at a path. Returns the folder that stands for /.

    Only the test's temporary folder, /proc and the Python code stay as they are.
    """
    root = tmp_path_factory.mktemp("root")
    for folder in _FAKE_FOLDERS:
        (root / folder).mkdir(parents=True)
    for file, mode in _FAKE_FILES.items():
        (root / file).touch(mode)
    (root / "bin").symlink_to("usr/bin")
    temporary = tmp_path_factory.getbasetemp()
    real = (temporary, "/proc", Path(__file__).parents[2], sysconfig.get_path("stdlib"), sysconfig.get_path("purelib"))

    @functools.cache  # argparse alone asks hundreds of times for the same few translations.
    def resolve(path):
        is_real = temporary.is_relative_to(path) or any(Path(path).is_relative_to(folder) for folder in real)
        return path if is_real or not Path(path).is_absolute() else f"{root}{path}"

    def redirected(function):
        def call(path, *arguments, **options):
            if isinstance(path, str | Path):
                path = resolve(path)
            return function(path, *arguments, **options)

        return call

    for name in ("stat", "lstat", "readlink", "access"):
        monkeypatch.setattr(os, name, redirected(getattr(os, name)))
    return root


@pytest.fixture
async def virtual_time(monkeypatch):
    """The event loop jumps to its next timer instead of waiting. This is for tests without threads and processes."""
    loop = asyncio.get_running_loop()
    select = loop._selector.select
    now = loop.time()

    def jump(timeout):
        nonlocal now
        events = select(None if timeout is None else 0)
        if timeout and not events:
            now += timeout
        return events

    monkeypatch.setattr(loop, "time", lambda: now)
    monkeypatch.setattr(loop._selector, "select", jump)
