"""What node a translates while b does not answer, from the objects of Kubernetes through the view's
file.
"""

from ipaddress import ip_address

import pytest

from carp_agent.services import frontends, read_service_untrusted, read_slice_untrusted
from carp_common.detour_view import API_SERVICE, Host, Spread, View, decode_untrusted, encode, packed
from carp_detour.plan import claims
from carp_detour.plan.snapshot import HostSnapshot, HostState, HostStatus, ProbeResults, Silence
from carp_detour.plan.translation import PROXY_LAG_S, Plan, Planner
from lab.endpoint_slices import endpoint, endpoint_slice, service

VIP, CLUSTER_IP = "192.0.2.1", "10.96.0.9"
A, B, C = (endpoint(f"10.0.0.{number}", node) for number, node in enumerate("abc", 1))
SILENT = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.MISSING)})
OVERDUE = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.OVERDUE)})
DEAD = HostSnapshot({"b": HostStatus(HostState.DEAD, Silence.EXPIRED)})
ALL_OVERDUE = HostSnapshot({**OVERDUE.hosts, "c": HostStatus(HostState.ALIVE, Silence.OVERDUE)})
NOT_READY = {"conditions": {"ready": False, "serving": False}}
TERMINATING = {"conditions": {"ready": False, "serving": True, "terminating": True}}


def zoned(pod, zone):
    return pod | {"zone": zone, "hints": {"forZones": [{"name": zone}]}}


def view(*pods, more=(), **spec):
    slices = [read_slice_untrusted("a", body) for body in (endpoint_slice("web", *pods), *more)]
    read = read_service_untrusted(service("web", VIP, "2001:db8::1", **{"clusterIPs": [CLUSTER_IP]} | spec))
    return decode_untrusted(
        encode(View("a", frontends=tuple(frontends("default/web", read, slices, "a", slices[0].own_zone))))
    )


def translated(plan):
    return {
        str(ip_address(frontend.address)): "".join(pod.host for pod in frontend.endpoints)
        for frontend in plan.translated
    }


@pytest.mark.parametrize(
    "pods, hosts",
    [
        ([A, B, C], "ac"),
        ([A, C], None),
        ([A, B | NOT_READY], None),
        ([A, B | TERMINATING], None),
        ([A | TERMINATING, B, C], "c"),
        ([A | TERMINATING, B, C | NOT_READY], "a"),
        ([A, A | TERMINATING, B, C, C], "ac"),
        ([zoned(A, "east"), zoned(B, "east"), zoned(C, "west")], "a"),
        ([zoned(A, "east"), zoned(B, "west")], None),
        ([zoned(A, "east") | NOT_READY, zoned(B, "east"), zoned(C, "west")], "c"),
        ([zoned(A, "east"), zoned(B, "west"), C], "ac"),
        ([pod | {"hints": {"forNodes": [{"name": pod["nodeName"]}]}} for pod in (A, B)], None),
    ],
)
def test_we_choose_what_kube_proxy_will_choose_without_the_dead_pods(pods, hosts):
    plan = Planner().plan(view(*pods), SILENT, 0)
    assert (translated(plan).get(VIP), plan.skipped) == (hosts, ())


@pytest.mark.parametrize(
    "pods, spec, reason, others",
    [
        ([B], {}, "NoOtherPod", []),
        ([A, B], {"sessionAffinity": "ClientIP"}, "SessionAffinity", []),
        ([A, B], {"externalTrafficPolicy": "Local"}, "PolicyLocal", [CLUSTER_IP]),
        ([A, B], {"internalTrafficPolicy": "Local"}, "PolicyLocal", [VIP]),
        ([A, B], {"externalIPs": [VIP]}, "SharedPort", [CLUSTER_IP]),
        ([zoned(B, "east"), zoned(C, "west")], {}, "UnknownZone", []),
        ([A, B] * 1001, {}, "TooLarge", []),
        ([A, B] * 51, {"ports": [{"name": f"p{number}", "port": number} for number in range(1, 101)]}, "TooLarge", []),
    ],
)
def test_what_is_left_to_kube_proxy_keeps_its_connections(pods, spec, reason, others):
    plan = Planner().plan(view(*pods, **spec), DEAD, 0)
    assert plan.skipped == (("default/web", reason),)
    assert list(translated(plan)) == [str(ip_address(target.frontend[0])) for target in plan.reset] == others


def test_ports_go_by_name_and_pods_and_ranges_by_family():
    more = (
        endpoint_slice("web", C, port=9090),
        endpoint_slice("web", B, port_name="admin"),
        endpoint_slice("web", endpoint("fd00::1", "b")),
    )
    listed = view(A, more=more, clusterIPs=[CLUSTER_IP, "fd96::9"], loadBalancerSourceRanges=[" 10.1.2.3/8"]).frontends
    assert [[(pod.host, pod.port) for pod in frontend.endpoints] for frontend in listed[2:]] == [
        [("a", 8080), ("c", 9090)],
        [("b", 8080)],
    ]
    assert [list(map(str, frontend.sources)) for frontend in listed] == [[], [], ["10.0.0.0/8"], []]


def test_what_only_looks_like_another_type_of_address_opens_nothing():
    assert list(map(str, view(A, loadBalancerSourceRanges=["::ffff:10.0.0.0/104"]).frontends[1].sources)) == [
        "10.0.0.0/8"
    ]
    with pytest.raises(ValueError, match="ignores names"):
        read_slice_untrusted("a", endpoint_slice("web", C) | {"addressType": "FQDN"})


def test_the_rules_wait_for_kube_proxy_and_the_reset_until_the_host_is_dead():
    planner = Planner()
    assert not planner.plan(view(A, B), SILENT, 0).retried, "the host may only stall"
    first = planner.plan(view(A, B), OVERDUE, 0)
    assert (len(first.retried), len(first.reset)) == (2, 0)
    assert translated(planner.plan(view(A, C), SILENT, 1))[VIP] == "ac"
    assert planner.plan(view(A, C), DEAD, PROXY_LAG_S) == Plan(retried=first.retried, reset=first.retried)
    assert planner.plan(view(A, B), HostSnapshot(), 9) == Plan()


def test_the_translation_outlasts_a_frozen_watch_and_then_lasts_while_kube_proxy_has_the_pod():
    planner, pod = Planner(), frozenset([packed("10.0.0.2")])
    assert not planner.plan(view(A, B), DEAD, 0).dropped
    assert planner.plan(view(A), DEAD, 50).dropped == pod
    planner.proxy_still_uses(pod, 50)
    planner.proxy_still_uses(frozenset([packed("10.0.0.3")]), 60)
    assert translated(planner.plan(view(A), DEAD, 49 + PROXY_LAG_S))[VIP] == "a"
    caught_up = planner.plan(view(A), DEAD, 50 + PROXY_LAG_S)
    assert (caught_up.translated, caught_up.dropped) == ((), set())


def test_a_node_that_hears_no_other_uses_its_own_pods_if_it_has_any():
    alone = HostSnapshot(dict.fromkeys("bc", HostStatus(HostState.OUT_OF_REACH)))
    plan = Planner().plan(view(A, B, C), alone, 0)
    assert (translated(plan)[VIP], plan.reset) == ("a", set())
    given_up = HostSnapshot(dict.fromkeys("bc", HostStatus(HostState.OUT_OF_REACH, is_given_up=True)))
    assert len(Planner().plan(view(A, B, C), given_up, 0).reset) == 4
    assert Planner().plan(view(B, C), given_up, 0) == Plan(skipped=(("default/web", "NoOtherPod"),))


def test_only_the_silent_clients_of_the_kubernetes_api_are_woken():
    web = view(A, B)
    api = web._replace(frontends=tuple(frontend._replace(service=API_SERVICE) for frontend in web.frontends))
    assert not Planner().plan(web, DEAD, 0).watches
    assert not Planner().plan(api, OVERDUE, 0).watches
    assert Planner().plan(api, DEAD, 0).watches == Planner().plan(web, DEAD, 0).reset != set()


@pytest.mark.parametrize(
    "masters, snapshot, changes, is_reset",
    [
        pytest.param("bc", OVERDUE, {}, True, id="another node has taken over"),
        pytest.param("ba", OVERDUE, {}, True, id="this node has taken over"),
        pytest.param("b", OVERDUE, {}, False, id="no takeover"),
        pytest.param("ba", ALL_OVERDUE, {}, False, id="this node is cut off"),
        pytest.param("c", OVERDUE, {}, False, id="it was no master"),
        pytest.param("bc", SILENT, {}, False, id="a stall"),
        pytest.param("bc", OVERDUE, {"spread": (Spread(("192.0.2.7",), ()),)}, False, id="not spread"),
        pytest.param("ba", OVERDUE, {"addresses": (VIP, "192.0.4.1")}, False, id="two addresses share the bit"),
    ],
)
def test_the_pods_of_a_replaced_master_of_a_spread_address_are_reset_early(masters, snapshot, changes, is_reset):
    hosts = tuple(Host(name, (f"10.1.0.{number}",)) for number, name in enumerate("abc", 1))
    spread = (
        view(A, B, C)
        ._replace(hosts=hosts, addresses=(VIP,), spread=(Spread((VIP,), tuple("abc")),))
        ._replace(**changes)
    )
    held = {host.name: frozenset([packed(VIP)] if host.name in masters else ()) for host in hosts}
    claimed = {host.addresses[0]: claims.of_addresses((), held[host.name]) for host in hosts[1:]}
    plan = Planner().plan(
        spread,
        HostSnapshot({"c": HostStatus(HostState.ALIVE), **snapshot.hosts}, probes=ProbeResults(claims=claimed)),
        0,
        held["a"],
    )
    assert [target.frontend[0] for target in plan.reset] == ([packed(VIP)] if is_reset else [])


def test_nothing_is_reset_unless_the_view_shows_another_pod():
    planner = Planner()
    planner.plan(view(B), SILENT, 0)
    for now, later in enumerate((View("a"), view(B | NOT_READY)), 10):
        assert not planner.plan(later, DEAD, now).reset
    assert planner.plan(view(C), DEAD, 12).reset


def test_a_datagram_can_be_answered_until_the_host_is_dead():
    dns = view(A, B)
    dns = dns._replace(frontends=tuple(frontend._replace(protocol=17) for frontend in dns.frontends))
    assert Planner().plan(dns, OVERDUE, 0)[2:4] == (set(), set())
    assert len(Planner().plan(dns, DEAD, 0).reset) == 2


def test_a_living_pod_that_inherits_the_address_is_not_reset():
    planner = Planner()
    planner.plan(view(A, B), SILENT, 0)
    assert not planner.plan(view(A, B | {"nodeName": "c"}), DEAD, 1).reset


def test_only_changed_lines_are_parsed_and_kept():
    known = {}
    before = decode_untrusted(encode(view(A)), known)
    after = decode_untrusted(encode(view(A, externalTrafficPolicy="Local")), known)
    assert after.frontends[0] is before.frontends[0]
    assert set(known.values()) == set(after.frontends) != set(before.frontends)


@pytest.mark.parametrize(
    "good, bad, message",
    [(b"8080", b"80800", "not a port"), (b"10.0.0.1", b"fd00::1", "fd00::1"), (b"sources", b"x", "sources")],
)
def test_a_damaged_file_is_refused(good, bad, message):
    with pytest.raises(ValueError, match=message):
        decode_untrusted(encode(view(A)).replace(good, bad))
