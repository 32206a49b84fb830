"""When the detour names a kube-proxy that lacks a pod."""

import pytest

from carp_common.documents.detour_view import (
    Endpoint,
    Frontend,
    Rank,
    SkipReason,
    View,
    decode_untrusted,
    encode,
    packed,
)
from carp_common.documents.schema import write
from carp_detour.avoid import proxy_pods
from carp_detour.avoid.proxy_lag import ProxyLag
from carp_detour.avoid.proxy_pods import ProxyReader
from unit.detour.fake_node import Node, alive, search

KNOWN, NEW = Endpoint(packed("10.244.1.2"), 80, "a"), Endpoint(packed("10.244.2.2"), 80, "b")
WEB = Frontend("default/web", packed("10.0.0.100"), 6, 80, (KNOWN, NEW))


class Proxy(Node):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.pods = {KNOWN.address}
        self.is_complete = True
        self.part = ProxyLag(self.kernel)
        monkeypatch.setattr(ProxyReader, "poll", self._poll)

    def _poll(self, pods, _now):
        self.sought = pods
        return search(pods, self.pods, self.is_complete) if pods else None

    def message_after(self, seconds, web=WEB, draining_families=(), **fields):
        view = decode_untrusted(encode(View("a", frontends=(web,), **fields)))
        self.part.update(view._replace(draining_families=draining_families), alive())
        self.run(seconds)
        self.part.tick()
        return write(self.part.status()).get("outdatedProxy", "")


@pytest.fixture
def proxy(monkeypatch):
    return Proxy(monkeypatch)


def test_a_pod_is_named_after_twenty_seconds_and_no_longer_sought_once_it_is_there(proxy):
    assert proxy.message_after(19) == ""
    assert "10.244.2.2 of default/web" in proxy.message_after(1)
    proxy.pods.add(NEW.address)
    assert proxy.message_after(1) == proxy.message_after(1) == ""
    assert not proxy.sought


@pytest.mark.parametrize(
    "fields",
    [
        {"draining_families": (4,)},
        {"web": WEB._replace(policy_local=True)},
        {"web": WEB._replace(skip_reason=SkipReason.UNKNOWN_ZONE)},
        {"web": WEB._replace(endpoints=(KNOWN._replace(rank=Rank.SAME_ZONE), NEW))},
        {"web": WEB._replace(endpoints=(NEW._replace(rank=Rank.TERMINATING),))},
    ],
)
def test_kube_proxy_is_not_blamed_if_it_may_be_right(proxy, fields):
    assert proxy.message_after(30)
    assert proxy.message_after(30, **fields) == ""
    assert proxy.message_after(19) == ""


def test_an_outage_of_the_api_server_neither_begins_nor_ends_the_warning(proxy):
    assert proxy.message_after(30, is_current=False) == proxy.message_after(19) == ""
    assert proxy.message_after(1)
    assert proxy.message_after(30, is_current=False)
    assert proxy.sought == {NEW.address}


def test_an_interrupted_search_proves_only_what_it_finds(proxy):
    proxy.is_complete = False
    assert proxy.message_after(100) == ""
    proxy.is_complete = True
    assert proxy.message_after(1)
    proxy.is_complete = False
    assert proxy.message_after(1)
    proxy.pods.add(NEW.address)
    assert proxy.message_after(1) == ""


def test_three_interrupted_searches_in_a_row_prove_that_a_pod_is_missing(monkeypatch):
    reader = ProxyReader(Node(monkeypatch).kernel, 0)
    pods = frozenset([NEW.address])

    def is_missing(found):
        monkeypatch.setattr(proxy_pods, "search_rules", lambda *_: search(pods, found, is_complete=False))
        reader._search(pods, 0)
        return bool(reader.poll(frozenset(), 0).missing)

    findings = [set(), set(), pods, set(), set(), set(), set(), pods]
    assert [number for number, found in enumerate(findings) if is_missing(found)] == [5, 6]
