"""The records for hosts of versions 0.2 and 0.3 work with today's detour, under their old names."""

from types import SimpleNamespace

from carp_detour.plan.hosts import Findings, Hosts, HostState
from carp_detour.plan.report import HostReport
from carp_detour.plan.snapshot import HostSnapshot, HostStatus, Silence
from carp_detour.plan.translation import Planner
from carp_detour.plan.verdicts import Silences, Verdicts
from carp_detour.prober import Prober

from carp_common.detour_view import VIEW_FILE, Endpoint, Frontend, Host, View, encode
from carp_common.logs import Log
from carp_detour import loop

B = frozenset("b")
SILENT = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.OVERDUE)})


def test_old_verdicts_avoid_a_dead_host_and_reset_only_a_certain_one():
    pods = tuple(Endpoint(name.encode(), 80, name) for name in "ab")
    view = View("a", frontends=(Frontend("default/web", bytes(4), 6, 80, pods),))
    silent = Planner().plan(view, Verdicts(dead=B, silences=Silences(B, B)), 0)
    assert silent == Planner().plan(view, SILENT, 0)
    assert (silent.translated[0].endpoints, len(silent.retried), silent.reset) == (pods[:1], 1, set())
    assert Planner().plan(view, Verdicts(dead=B, certain=B), 0).reset == silent.retried


def test_old_findings_are_reported():
    assert "b is dead" in HostReport().follow(Findings({"b": HostState.DEAD}), "now")["b"]


def test_the_old_monitor_and_prober_offer_findings():
    hosts = Hosts()
    hosts.follow(View("a", (Host("b", ("b",)),)), 0)
    hosts.receive_echo("b", 0)
    hosts.step(0)
    assert hosts.findings.verdicts == Verdicts(alive=B)
    prober = Prober(lambda: None)
    assert prober.findings is None
    prober.snapshot = SILENT
    assert prober.findings == Findings({"b": HostState.SILENT}, silences=Silences(B, B))


def test_the_old_loop_passes_verdicts_to_its_parts(tmp_path, monkeypatch):
    monkeypatch.setattr(loop.ProxyWatch, "_check", lambda *_: ("", ()))
    monkeypatch.setattr(loop, "own_subnets", lambda _: ())
    monkeypatch.setattr(loop, "HostProber", lambda *_: SimpleNamespace(snapshot=SILENT, problem=""))
    (tmp_path / VIEW_FILE).write_bytes(encode(View("a")))
    received = []

    class Part:
        def update(self, view, verdicts):
            received.append(verdicts)

        def renew(self):
            pass

        def status(self):
            return {}

    loop.Loop(tmp_path, [Part()], Log("error"))._run_once(is_due=True)
    assert received == [Verdicts(dead=B, silences=Silences(B, B))]
