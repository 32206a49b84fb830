"""What node a translates while b does not answer, from the objects of Kubernetes through the view's
file.
"""

import math
from ipaddress import ip_address

import pytest

from carp_agent.view.services import frontends, read_service_untrusted, read_slice_untrusted
from carp_common.documents.detour_view import API_SERVICE, View, decode_untrusted, encode, packed
from carp_detour.avoid.translation import PROXY_LAG_S, Plan, Planner
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, Silence
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, service

VIP, CLUSTER_IP = "192.0.2.1", "10.96.0.9"
A, B, C = (endpoint(f"10.0.0.{number}", node) for number, node in enumerate("abc", 1))
SILENT = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.MISSING)})
OVERDUE = HostSnapshot({"b": HostStatus(HostState.SILENT, Silence.OVERDUE)})
DEAD = HostSnapshot({"b": HostStatus(HostState.DEAD, Silence.EXPIRED)})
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


def reset(plan):
    return {str(ip_address(target.frontend[0])) for target in plan.reset}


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
def test_the_translation_uses_the_pods_that_kube_proxy_will_use_without_the_dead_ones(pods, hosts):
    plan = Planner().plan(view(*pods), SILENT, 0)
    assert (translated(plan).get(VIP), plan.skipped) == (hosts, ())


@pytest.mark.parametrize(
    "pods, spec, reason, others",
    [
        ([A, B], {"externalTrafficPolicy": "Local"}, "PolicyLocal", [CLUSTER_IP]),
        ([A, B], {"internalTrafficPolicy": "Local"}, "PolicyLocal", [VIP]),
        ([A, B], {"externalIPs": [VIP]}, "SharedPort", [CLUSTER_IP]),
        ([zoned(B, "east"), zoned(C, "west")], {}, "UnknownZone", []),
        ([A, B] * 1001, {}, "TooLarge", []),
        ([A, B] * 51, {"ports": [{"name": f"p{number}", "port": number} for number in range(1, 101)]}, "TooLarge", []),
    ],
)
def test_a_service_that_is_left_to_kube_proxy_still_has_its_dead_connections_reset(pods, spec, reason, others):
    plan = Planner().plan(view(*pods, **spec), DEAD, 0)
    assert plan.skipped == (("default/web", reason),)
    assert list(translated(plan)) == others
    assert reset(plan) == (set() if reason == "TooLarge" else {VIP, CLUSTER_IP})


@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_the_clients_of_the_only_pod_are_reset_when_there_is_another_one_or_after_a_minute(policy):
    def plan(snapshot, *pods):
        return planner.plan(view(*pods, externalTrafficPolicy=policy), snapshot, 0)

    planner = Planner()
    assert ("default/web", "NoOtherPod") in plan(DEAD, B).skipped
    assert not plan(DEAD, B).reset
    assert not plan(DEAD, B | NOT_READY, C | NOT_READY).reset
    assert reset(plan(DEAD, C)) == {VIP, CLUSTER_IP}
    assert reset(plan(HostSnapshot({"b": DEAD.hosts["b"]._replace(away_s=60)}), B)) == {VIP, CLUSTER_IP}


def test_a_frontend_matches_ports_by_name_and_pods_and_source_ranges_by_family():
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


def test_the_view_reads_an_ipv4_mapped_source_range_as_ipv4_and_refuses_endpoints_with_names():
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
    assert Planner().plan(view(B, C), given_up, 0).skipped == (("default/web", "NoOtherPod"),)


def test_the_plan_names_the_dead_api_servers():
    web = view(A, B)
    api = web._replace(frontends=tuple(frontend._replace(service=API_SERVICE) for frontend in web.frontends))
    assert not Planner().plan(web, DEAD, 0).watches
    assert not Planner().plan(api, OVERDUE, 0).watches
    assert Planner().plan(api, DEAD, 0).watches == Planner().plan(web, DEAD, 0).reset != set()


@pytest.mark.parametrize(
    "limit_s, by_default, host, expected",
    [
        (math.inf, True, DEAD.hosts["b"], {CLUSTER_IP}),
        (30, True, DEAD.hosts["b"], {CLUSTER_IP}),
        (30, True, DEAD.hosts["b"]._replace(gone_for_s=30), {VIP, CLUSTER_IP}),
        (30, False, DEAD.hosts["b"]._replace(gone_for_s=30), {VIP}),
        (0, True, SILENT.hosts["b"], set()),
        (0, True, SILENT.hosts["b"]._replace(gone_for_s=0.001), {VIP}),
        (1, True, OVERDUE.hosts["b"]._replace(gone_for_s=1), {VIP}),
    ],
)
def test_the_reset_after_of_a_group_governs_its_address_and_no_other(limit_s, by_default, host, expected):
    limited = decode_untrusted(encode(view(A, B)._replace(reset_after=((VIP, limit_s),))))
    plan = Planner().plan(limited._replace(resets_by_default=by_default), HostSnapshot({"b": host}), 0)
    assert reset(plan) == expected
    assert translated(plan)[VIP] == "a"


def test_a_pod_that_was_no_longer_ready_when_its_node_died_has_its_connections_reset():
    planner = Planner()
    planner.plan(view(A, B), HostSnapshot(), 0)
    planner.plan(view(A, B | NOT_READY), HostSnapshot(), 1)
    assert reset(planner.plan(view(A), DEAD, 2)) == {VIP, CLUSTER_IP}
    assert not planner.plan(View("a"), DEAD, 3).reset, "without the pods, another may have got the address"


def test_a_pod_that_starts_after_the_reboot_of_its_node_loses_no_connection():
    planner = Planner()
    rebooted = HostSnapshot({"b": HostStatus(HostState.RETURNING, has_rebooted=True)})
    lost = planner.plan(view(B), rebooted, 0).lost
    assert len(lost) == 2
    assert planner.plan(view(endpoint("10.0.0.22", "b")), rebooted, 1).lost == lost


def test_clients_with_affinity_wait_through_a_pause_and_then_keep_their_new_pods():
    planner = Planner()
    d = endpoint("10.0.0.4", "d")

    def pods(now, snapshot, *listed):
        return translated(planner.plan(view(*listed, sessionAffinity="ClientIP"), snapshot, now)).get(VIP)

    assert pods(0, SILENT, A, B, C) is None
    assert pods(1, OVERDUE, A, B, C) == "ac"
    assert pods(2, HostSnapshot({**DEAD.hosts, "c": SILENT.hosts["b"]}), A, B, C) == "ac"
    assert pods(2 * PROXY_LAG_S, DEAD, A, C, d) == "ac"
    assert pods(3 * PROXY_LAG_S, DEAD, C, d) == "dc"
    assert pods(4 * PROXY_LAG_S, HostSnapshot(), C, d) is None


def test_a_datagram_can_be_answered_until_the_host_is_dead_whatever_its_group_says():
    dns = view(A, B)._replace(reset_after=((VIP, math.inf),))
    dns = dns._replace(frontends=tuple(frontend._replace(protocol=17) for frontend in dns.frontends))
    assert Planner().plan(dns, OVERDUE, 0)[2:4] == (set(), set())
    assert len(Planner().plan(dns, DEAD, 0).reset) == 2


def test_a_living_pod_that_inherits_the_address_is_not_reset():
    planner = Planner()
    planner.plan(view(A, B), SILENT, 0)
    assert not planner.plan(view(A, B | {"nodeName": "c"}), DEAD, 1).reset


def test_only_changed_lines_of_the_view_are_parsed_and_cached():
    known = {}
    before = decode_untrusted(encode(view(A)), known)
    after = decode_untrusted(encode(view(A, externalTrafficPolicy="Local")), known)
    assert after.frontends[0] is before.frontends[0]
    assert set(known.values()) == set(after.frontends) != set(before.frontends)


@pytest.mark.parametrize(
    "good, bad, message",
    [(b"8080", b"80800", "<= 65535"), (b"10.0.0.1", b"fd00::1", "fd00::1"), (b"sources", b"x", "sources")],
)
def test_a_damaged_view_file_is_refused(good, bad, message):
    with pytest.raises(ValueError, match=message):
        decode_untrusted(encode(view(A)).replace(good, bad))
