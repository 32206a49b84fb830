"""From the objects of Kubernetes, through the file, to what node a translates while b is dead."""

from ipaddress import ip_address

import pytest

from carp_agent.services import frontends, read_service_untrusted, read_slice_untrusted
from carp_common.detour_view import View, decode_untrusted, encode
from carp_detour.plan.translation import PROXY_LAG_S, Plan, Planner
from carp_detour.plan.verdicts import Silences, Verdicts
from lab.endpoint_slices import endpoint, endpoint_slice, service

VIP, CLUSTER_IP = "192.0.2.1", "10.96.0.9"
A, B, C = (endpoint(f"10.0.0.{number}", node) for number, node in enumerate("abc", 1))
DEAD = Verdicts(dead=frozenset("b"))
OVERDUE = DEAD._replace(silences=Silences(DEAD.dead, DEAD.dead))
CERTAIN = OVERDUE._replace(certain=DEAD.dead)
NOT_READY = {"conditions": {"ready": False, "serving": False}}
TERMINATING = {"conditions": {"ready": False, "serving": True, "terminating": True}}


def zoned(pod, zone):
    return pod | {"zone": zone, "hints": {"forZones": [{"name": zone}]}}


def view(*pods, more=(), **spec):
    slices = [read_slice_untrusted("a", body) for body in (endpoint_slice("web", *pods), *more)]
    read = read_service_untrusted(service("web", VIP, "2001:db8::1", **{"clusterIPs": [CLUSTER_IP]} | spec))
    return decode_untrusted(encode(View("a", frontends=tuple(frontends("default/web", read, slices, "a", slices[0].own_zone)))))


def translated(plan):
    return {str(ip_address(frontend.address)): "".join(pod.host for pod in frontend.endpoints) for frontend in plan.translated}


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
    plan = Planner().plan(view(*pods), DEAD, 0)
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
    plan = Planner().plan(view(*pods, **spec), CERTAIN, 0)
    assert plan.skipped == (("default/web", reason),)
    assert list(translated(plan)) == [str(ip_address(target.frontend[0])) for target in plan.reset] == others


def test_ports_go_by_name_and_pods_and_ranges_by_family():
    more = endpoint_slice("web", C, port=9090), endpoint_slice("web", B, port_name="admin"), endpoint_slice("web", endpoint("fd00::1", "b"))
    listed = view(A, more=more, clusterIPs=[CLUSTER_IP, "fd96::9"], loadBalancerSourceRanges=[" 10.1.2.3/8"]).frontends
    assert [[(pod.host, pod.port) for pod in frontend.endpoints] for frontend in listed[2:]] == [[("a", 8080), ("c", 9090)], [("b", 8080)]]
    assert [list(map(str, frontend.sources)) for frontend in listed] == [[], [], ["10.0.0.0/8"], []]


def test_what_only_looks_like_another_type_of_address_opens_nothing():
    assert list(map(str, view(A, loadBalancerSourceRanges=["::ffff:10.0.0.0/104"]).frontends[1].sources)) == ["10.0.0.0/8"]
    with pytest.raises(ValueError, match="ignores names"):
        read_slice_untrusted("a", endpoint_slice("web", C) | {"addressType": "FQDN"})


def test_the_rules_wait_for_kube_proxy_and_the_reset_for_certainty():
    planner = Planner()
    assert not planner.plan(view(A, B), DEAD, 0).retried, "the host may only stall"
    first = planner.plan(view(A, B), OVERDUE, 0)
    assert (len(first.retried), len(first.reset)) == (2, 0)
    assert translated(planner.plan(view(A, C), DEAD, 1))[VIP] == "ac"
    assert planner.plan(view(A, C), CERTAIN, PROXY_LAG_S) == Plan(retried=first.retried, reset=first.retried)
    assert planner.plan(view(A, B), Verdicts(), 9) == Plan()


def test_nothing_is_reset_unless_the_view_shows_another_pod():
    planner = Planner()
    planner.plan(view(B), DEAD, 0)
    for now, later in enumerate((View("a"), view(B | NOT_READY)), 10):
        assert not planner.plan(later, CERTAIN, now).reset
    assert planner.plan(view(C), CERTAIN, 12).reset


def test_a_datagram_can_be_answered_until_the_death_is_certain():
    dns = view(A, B)
    dns = dns._replace(frontends=tuple(frontend._replace(protocol=17) for frontend in dns.frontends))
    assert Planner().plan(dns, OVERDUE, 0)[2:4] == (set(), set())
    assert len(Planner().plan(dns, CERTAIN, 0).reset) == 2


def test_a_living_pod_that_inherits_the_address_is_not_reset():
    planner = Planner()
    planner.plan(view(A, B), DEAD, 0)
    assert not planner.plan(view(A, B | {"nodeName": "c"}), CERTAIN, 1).reset


def test_only_changed_lines_are_parsed_and_kept():
    known = {}
    before = decode_untrusted(encode(view(A)), known)
    after = decode_untrusted(encode(view(A, externalTrafficPolicy="Local")), known)
    assert after.frontends[0] is before.frontends[0]
    assert set(known.values()) == set(after.frontends) != set(before.frontends)


@pytest.mark.parametrize(
    "good, bad, sentence", [(b"8080", b"80800", "not a port"), (b"10.0.0.1", b"fd00::1", "fd00::1"), (b"sources", b"x", "sources")]
)
def test_a_damaged_file_is_refused(good, bad, sentence):
    with pytest.raises(ValueError, match=sentence):
        decode_untrusted(encode(view(A)).replace(good, bad))
