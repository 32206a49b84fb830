"""What the loop of the detour does with a part that fails, and with a view that nobody renews."""

import errno
import json
import os
from types import SimpleNamespace

import pytest

from carp_common.documents.detour_view import REWRITE_S, STATUS_FILE, VIEW_FILE, Frontend, View, encode, packed
from carp_common.objects.detour_report import NO_DETOUR
from carp_common.runtime.logs import Log
from carp_detour import loop
from carp_detour.liveness.snapshot import HostSnapshot


class Part:
    """Records its calls. The kernel refuses its first ``failures`` updates."""

    def __init__(self, failures=0):
        self.calls = []
        self.is_idle = False
        self._failures = failures

    def update(self, view, snapshot):
        self.calls.append("update")
        if self.calls.count("update") <= self._failures:
            raise OSError(errno.ENOBUFS, "No buffer space available")

    def tick(self):
        self.calls.append("tick")

    def status(self):
        return NO_DETOUR


@pytest.fixture(autouse=True)
def node_with_kube_proxy(monkeypatch):
    monkeypatch.setattr(loop.ProxyWatch, "_check", lambda *_: ("", ()))
    flag = SimpleNamespace(take=lambda: False, close=lambda: None)
    monkeypatch.setattr(loop, "LINUX", SimpleNamespace(watch=lambda: flag))
    monkeypatch.setattr(loop, "own_subnets", lambda _: ())
    monkeypatch.setattr(loop, "HostProber", lambda *_: SimpleNamespace(snapshot=HostSnapshot(), problem=""))


def status_after_a_renewal(detour, folder):
    detour._run_once(is_due=True)
    return json.loads((folder / STATUS_FILE).read_text())


def test_a_change_that_fails_is_repeated_and_reported_until_it_works_and_other_parts_go_on(tmp_path):
    (tmp_path / VIEW_FILE).write_bytes(encode(View("a")))
    failing = Part(failures=2)
    working = Part()
    detour = loop.DetourLoop(tmp_path, [failing, working], Log("error"))
    problems = [status_after_a_renewal(detour, tmp_path).get("problems") for _ in range(3)]
    assert problems == [["changing the rules failed: No buffer space available"], None, None]
    assert failing.calls == ["update", "update", "update", "tick"]
    assert working.calls == ["update", "tick", "tick", "tick"]


@pytest.mark.parametrize("missed_writes, is_active", [(2, True), (5, False)])
def test_the_detour_outlasts_a_late_agent_but_not_a_dead_one(tmp_path, monkeypatch, missed_writes, is_active):
    clock = SimpleNamespace(monotonic=lambda: 0.0, time=lambda: 0.0)
    monkeypatch.setattr(loop, "time", clock)
    web = Frontend("default/web", packed("192.0.2.1"), 6, 80, ())
    (tmp_path / VIEW_FILE).write_bytes(encode(View("a", frontends=(web,))))
    detour = loop.DetourLoop(tmp_path, [], Log("error"))
    assert status_after_a_renewal(detour, tmp_path)["active"]
    clock.monotonic = lambda: missed_writes * REWRITE_S
    assert status_after_a_renewal(detour, tmp_path)["active"] is is_active


def test_an_idle_part_is_renewed_only_after_a_change_in_the_kernel(tmp_path):
    (tmp_path / VIEW_FILE).write_bytes(encode(View("a")))
    part = Part()
    part.is_idle = True
    detour = loop.DetourLoop(tmp_path, [part], Log("error"))
    for _ in range(3):
        status_after_a_renewal(detour, tmp_path)
    assert part.calls == ["update"]
    loop.LINUX.watch().take = lambda: True
    status_after_a_renewal(detour, tmp_path)
    assert part.calls == ["update", "tick"]


def test_an_unchanged_status_gets_a_new_time_and_a_deleted_one_is_written_again(tmp_path):
    detour = loop.DetourLoop(tmp_path, [], Log("error"))
    status = status_after_a_renewal(detour, tmp_path)
    path = tmp_path / STATUS_FILE
    os.utime(path, (0, 0))
    inode = path.stat().st_ino
    status_after_a_renewal(detour, tmp_path)
    assert (path.stat().st_ino, path.stat().st_mtime > 0) == (inode, True)
    path.unlink()
    assert status_after_a_renewal(detour, tmp_path) == status
