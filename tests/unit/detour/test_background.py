"""What reads conntrack or the rules of kube-proxy does not hold up the main loop."""

import itertools
import threading
from unittest.mock import Mock

import pytest

from carp_common.documents.detour_view import Endpoint, Frontend, View, packed
from carp_common.family import Family
from carp_common.kernel import conntrack
from carp_common.kernel import nft_encoding as nft
from carp_common.runtime.logs import Log
from carp_detour import proxy_watch
from carp_detour.avoid.translator import Translator
from carp_detour.background import BackgroundParts
from carp_detour.kernel.access import Kernel
from carp_detour.kernel.proxy import ProxyState
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, Silence
from lab.hosts.namespace import wait_until
from unit.fake_netfilter import FakeNetfilter

PODS = tuple(Endpoint(packed(f"10.1.0.{number}"), 80, host) for number, host in enumerate("abc", 1))
VIEW = View("a", frontends=(Frontend("default/web", packed("10.0.0.100"), 6, 80, PODS),))


def silent(hosts):
    return HostSnapshot(dict.fromkeys(hosts, HostStatus(HostState.SILENT, Silence.OVERDUE)))


def test_a_second_death_is_followed_while_conntrack_is_read_for_the_first(monkeypatch):
    scans = []
    may_end = threading.Event()

    def scan(_netfilter, *, hints, **_):
        scans.append(hints)
        assert may_end.wait(20)
        return []

    monkeypatch.setattr(conntrack, "connections", scan)
    monkeypatch.setattr("carp_detour.kernel.forward_mark.legacy_table", lambda *_: b"")
    netfilter = FakeNetfilter()
    translator = Translator(Kernel(lambda: netfilter), cleans=False)
    background = BackgroundParts("test", [translator.cleaner])
    for hosts in ("b", "bc"):
        for part in (translator, background):
            part.update(VIEW, silent(hosts))
        wait_until(lambda: scans, 10, "the scan has begun")
    assert "pod4-2" not in netfilter.table("pods", nft.INET).sets
    may_end.set()
    wait_until(lambda: len(scans) == 2, 10, "the second scan has begun")
    background.close(None)
    assert scans == [{PODS[1].address}, {PODS[2].address}]


def test_the_loop_gets_the_error_of_a_part_until_it_ends_and_the_next_part_runs():
    failing = Mock(update=Mock(side_effect=OSError("refused")))
    following = Mock()
    background = BackgroundParts("test", [failing, following])

    def error():
        try:
            background.tick()
        except OSError as error:
            return str(error)

    assert wait_until(error, 10, "the error arrives") == "refused"
    assert following.update.called
    failing.update.side_effect = None
    wait_until(lambda: not error(), 10, "the error ends")
    background.close(None)
    assert failing.close.called


@pytest.mark.parametrize("generations, without_rules", [(itertools.count, ()), (lambda: itertools.repeat(0), (4,))])
def test_rules_that_changed_during_the_check_do_not_count_as_missing(monkeypatch, generations, without_rules):
    states = iter([ProxyState(), ProxyState("no rules", (Family.IPV4,))])
    monkeypatch.setattr(proxy_watch, "check_proxy", lambda *_: next(states))
    monkeypatch.setattr(proxy_watch, "_CHECK_S", 0)
    watch = proxy_watch.ProxyWatch(Mock(generation=Mock(side_effect=generations())), Log("error"))
    watch.refresh(VIEW)
    watch.refresh(VIEW)
    assert (watch.support.without_rules, watch.support.is_on) == (without_rules, True)
