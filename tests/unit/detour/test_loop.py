"""What the loop of the detour does with a part that fails."""

import errno
import json
from types import SimpleNamespace

from carp_common.detour_view import VIEW_FILE, View, encode
from carp_common.logs import Log
from carp_detour import STATUS_FILE, loop
from carp_detour.plan.hosts import Findings


class Part:
    """Records its calls. The kernel refuses its first ``failures`` updates."""

    def __init__(self, failures=0):
        self.calls = []
        self._failures = failures

    def update(self, view, verdicts):
        self.calls.append("update")
        if self.calls.count("update") <= self._failures:
            raise OSError(errno.ENOBUFS, "No buffer space available")

    def renew(self):
        self.calls.append("renew")

    def status(self):
        return {}


def test_a_change_that_fails_is_repeated_and_reported_until_it_works_and_other_parts_go_on(tmp_path, monkeypatch):
    monkeypatch.setattr(loop, "find_obstacle", lambda _: "")
    monkeypatch.setattr(loop, "own_subnets", lambda _: ())
    monkeypatch.setattr(loop, "Prober", lambda *_: SimpleNamespace(findings=Findings({}), problem=""))
    (tmp_path / VIEW_FILE).write_bytes(encode(View("a")))
    failing = Part(failures=2)
    working = Part()
    detour = loop.Loop(tmp_path, [failing, working], Log("error"))

    def problems_after_a_renewal():
        detour._turn(is_due=True)
        return json.loads((tmp_path / STATUS_FILE).read_text()).get("problems")

    assert problems_after_a_renewal() == ["changing the rules failed: No buffer space available"]
    assert problems_after_a_renewal() is None
    assert problems_after_a_renewal() is None
    assert failing.calls == ["update", "update", "update", "renew"]
    assert working.calls == ["update", "renew", "renew", "renew"]
