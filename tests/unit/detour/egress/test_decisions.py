"""Which pods a node translates, what it reports, and when an address is proven."""

import random

import pytest

from carp_common.documents.detour_view import Host, View, decode_untrusted, encode, packed
from carp_common.documents.egress import Block, Egress
from carp_common.family import Family
from carp_detour.egress.outdated import Flow, is_outdated
from carp_detour.egress.plan import Observations, Ports, plan_egress, plan_families, report
from carp_detour.egress.ports import Peak, Shares, Usage, desired_ports, has_changed, percent_of
from carp_detour.egress.probes import Answer, Way, missing_answers
from carp_detour.egress.proofs import Proofs

HOSTS = Host("a", ("10.0.0.1",)), Host("b", ("10.0.0.2",))
BLOCKS = Block("a", 2000, 2009), Block("b", 3000, 3009)
WEB = Egress("default/web", "10.0.0.100", BLOCKS, ("10.244.0.2",), ("a", "b"), ("0.0.0.0/0",))
ADDRESS = frozenset([packed(WEB.address)])
NONE = frozenset()


def plan(*entries, size=4):
    return plan_egress(View("a", HOSTS, egress=entries), size)


def test_egress_survives_the_view_file():
    view = View("a", HOSTS, reset_after=(("10.0.0.100", 5.0),), egress=(WEB,), inside=("10.244.0.0/24",))
    assert decode_untrusted(encode(view)) == view
    with pytest.raises(ValueError, match="not a range of ports"):
        decode_untrusted(encode(view).replace(b"3009", b"70000"))


@pytest.mark.parametrize("taken, ports", [((80,), (2000, 2009)), ((2000, 2007), (2001, 2006)), ((2002,), (2003, 2009))])
def test_pods_get_the_longest_part_of_the_block_without_a_port_of_a_service(taken, ports):
    assert list(plan(WEB._replace(service_ports=taken)).translations[0].ports.values()) == [ports]


@pytest.mark.parametrize(
    "fields, reason",
    [
        ({"pods": ("10.0.0.1",)}, "HostNetwork"),
        ({"blocks": BLOCKS[1:]}, "Pending"),
        ({"service_ports": tuple(range(2000, 2010))}, "NoFreePorts"),
        ({"address": "fd00::100", "pods": ("fd44::2",)}, "Unsupported"),
    ],
)
def test_a_pod_that_cannot_be_translated_is_reported(fields, reason):
    entry = WEB._replace(**fields)
    planned = plan(entry, size=len(packed(entry.address)))
    assert (planned.translations, report(entry, planned, Observations()).reason) == ([], reason)


def test_the_pod_of_an_older_service_without_an_address_does_not_leave_with_that_of_another():
    waiting = WEB._replace(service="default/older", address="0.0.0.0", blocks=())
    planned = plan(waiting, WEB)
    assert (planned.translations, [one.service for one in planned.guards]) == ([], [waiting.service])


def test_the_older_service_wins_a_pod_unless_both_have_the_same_address():
    younger = WEB._replace(service="default/mail", address="10.0.0.101", pods=("10.244.0.2", "10.244.0.3"))
    planned = plan(WEB, younger)
    assert [one.pods for one in planned.translations] == [{packed("10.244.0.2")}, {packed("10.244.0.3")}]
    assert "older Service default/web" in report(younger, planned, Observations()).message
    assert not plan(WEB, younger._replace(address=WEB.address)).findings


@pytest.mark.parametrize("inside, sizes", [((), {4}), (("fd44::/64",), {4, 16})])
def test_the_family_that_a_service_lacks_is_guarded_only_in_a_cluster_that_has_it(inside, sizes):
    lacking = Egress(WEB.service, "::", (), (), (), ("::/0",))
    on_the_node = WEB._replace(pods=(*WEB.pods, "10.0.0.1"))
    plans = plan_families(View("a", HOSTS, egress=(on_the_node, lacking), inside=inside))
    assert plans.keys() == sizes
    assert not inside or [guard.other_pods for guard in plans[Family.IPV6].guards] == [{packed("10.244.0.2")}]


def test_a_node_without_pods_passes_replies_and_reports_only_as_master():
    entry = WEB._replace(pods=(), nodes=("b",), blocks=(BLOCKS[1], Block("deleted", 4000, 4009)))
    planned = plan(entry)
    assert planned.owners == {(3000, 3009): {packed(WEB.address): packed("10.0.0.2")}}
    assert report(entry, planned, Observations()) is None
    assert report(entry, planned, Observations(held=ADDRESS)).nodes == ("b",)


def test_one_answer_proves_an_address_and_only_10_s_of_silence_end_the_proof():
    proofs = Proofs()
    proofs.step(ADDRESS, NONE, 0)
    assert (proofs.proven, proofs.interval_s) == (NONE, 0.1)
    proofs.step(ADDRESS, ADDRESS, 1)
    for now in range(2, 12):
        proofs.step(ADDRESS, NONE, now)
        assert proofs.proven == ADDRESS
    proofs.step(ADDRESS, NONE, 12)
    assert (proofs.proven, proofs.failed, proofs.interval_s) == (NONE, ADDRESS, 1)


def test_a_node_that_reads_its_answers_only_after_they_have_expired_keeps_the_proof():
    proofs = Proofs(ADDRESS)
    for now in range(0, 120, 3):
        proofs.step(ADDRESS, NONE, now)
    assert (proofs.proven, proofs.failed) == (ADDRESS, NONE)


def test_a_proof_outlasts_a_restart_and_a_stall_but_not_its_block():
    proofs = Proofs(ADDRESS)
    for now in (100, 200):
        proofs.step(ADDRESS, NONE, now)
    assert proofs.proven == ADDRESS
    proofs.step(NONE, NONE, 201)
    proofs.step(ADDRESS, NONE, 202)
    assert proofs.proven == NONE


@pytest.mark.parametrize(
    "source, destination, is_established, is_deleted",
    [
        ("10.0.0.1", "198.51.100.1", False, True),
        ("10.0.0.1", "198.51.100.1", True, False),
        ("10.0.0.1", "10.0.0.2", False, False),
        ("10.0.0.100", "198.51.100.1", False, False),
        ("10.0.0.100", "10.0.0.2", False, True),
        ("10.0.0.100", "10.0.0.2", True, False),
    ],
)
def test_only_an_established_connection_keeps_a_source_that_the_rules_would_not_give_it(
    source, destination, is_established, is_deleted
):
    planned = plan(WEB)
    flow = Flow(packed("10.244.0.2"), packed(destination), packed(source), 2000, is_established)
    assert is_outdated(flow, planned, Proofs(planned.translations[0].ports), ADDRESS, lambda *_: True) == is_deleted


@pytest.mark.parametrize(
    "way, answers, missing",
    [
        (Way((b"master",)), "", "TCP UDP ICMP"),
        (Way((b"master",)), "ICMP UDP", "TCP"),
        (Way((b"master",)), "ICMP UDP TCP", ""),
        (Way(router=b"router"), "", "ROUTER"),
        (Way(router=b"router"), "ROUTER", ""),
        (Way((b"peer",), b"router"), "ROUTER", ""),
        (Way((b"peer",), b"router"), "ROUTER ICMP TCP", "UDP"),
        (Way(), "", ""),
    ],
)
def test_a_proof_needs_each_protocol_that_the_other_end_can_answer(way, answers, missing):
    assert [one.name for one in missing_answers(way, [Answer[name] for name in answers.split()])] == missing.split()


def test_a_draining_block_serves_until_its_successor_is_proven():
    (translation,) = plan(WEB._replace(blocks=(Block("a", 2000, 2009, True), Block("a", 4000, 4999)))).translations
    old, new = translation.ports
    assert [list(translation.usable(proven)) for proven in ([], [old], [old, new])] == [[], [old], [new]]


@pytest.mark.slow
def test_no_range_fills_up_while_a_node_grows_to_150_connections_a_second():
    """Each port stays taken for 120 s, and the operator needs 10 s to add blocks."""
    spare = [Ports(first, first + 1023) for first in (*range(57344, 65536, 1024), *range(5120, 29696, 1024))]
    ranges, taken, asked = [Ports(40960, 49151)], [], [0] * 10
    shares, chance, tables = Shares(), random.Random(1), set()
    for second in range(300):
        usage = Usage([taken])
        asked.append(desired_ports(usage.busiest(ranges)))
        while spare and sum(one.size for one in ranges) < asked[second]:
            ranges.append(spare.pop(0))
        current = shares.update(ranges, usage)
        tables.add(current)
        assert all(percent_of([share.ports], usage) < 80 for share in current)
        drawn = chance.choices(current, [share.weight for share in current], k=150)
        taken = [*taken, *(share.ports.first for share in drawn)][-150 * 120 :]
    assert len(tables) < 75, "most counts change no rule"


def test_a_node_asks_for_twice_its_peak_until_that_is_old():
    peak = Peak(600)
    asked = [peak.update(desired_ports(taken), now) for now, taken in [(0, 0), (1, 4100), (600, 200), (601, 200)]]
    assert asked == [256, 9216, 9216, 512]


@pytest.mark.parametrize("taken, is_changing", [(4000, False), (4100, False), (4600, True), (3400, True)])
def test_a_node_counts_more_often_only_while_a_range_fills_or_empties(taken, is_changing):
    assert has_changed([Ports(0, 8191)], Usage([range(4000)]), Usage([range(taken)])) == is_changing
