"""IPv6 addresses that are written without a prefix follow that of the nodes, and IPv4 is never disturbed."""

from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from carp_operator.controller.cache import Kind
from carp_operator.services.renumbering import FormerAddresses
from lab.fakes.service_world import ServiceWorld

A, B, C, ULA = "2001:db8:a::", "2001:db8:b::", "2001:db8:1::", "fd77::"
WEB = "10.77.0.108"
"""The address that the name "web" leads to. Its suffix is ::10c7."""
DUAL = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"}
IPV6 = {"ipFamilies": ["IPv6"], "ipFamilyPolicy": "SingleStack"}


def advertise(world, *preferred, deprecated=(), to="abc"):
    for name in to:
        world.agents[name].use_prefixes(*preferred, deprecated=deprecated)
    world.settle()
    world.rest()


def prefix_of(world, kind=Kind.POOL, name="lan"):
    return world.objects[kind][name]["status"]["prefix"]


@pytest.fixture
def world():
    made = ServiceWorld()
    advertise(made, A, ULA)
    made.pool("lan", "10.77.0.100-10.77.0.119", "::1000-::10ff")
    made.service("web", **DUAL)
    made.service("fixed", annotations={"kubecarp.io/addresses": "::1053"}, **IPV6)
    made.apply_group("dns", "::53", "10.77.0.53")
    made.rest()
    return made


def test_a_global_prefix_is_used_and_the_status_says_why_a_unique_local_one_is_not(world):
    assert world.addresses("web") == [WEB, f"{A}10c7"]
    assert world.addresses("fixed") == [f"{A}1053"]
    assert world.status("dns")["addresses"] == ["10.77.0.53", f"{A}53"]
    assert prefix_of(world) == prefix_of(world, Kind.GROUP, "dns")
    assert prefix_of(world)["message"] == f"{A}/64 is used, which 3 of 3 nodes prefer; {ULA}/64 is not global"


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("new, is_deprecated", [(B, True), (B, False), (C, False)])
@pytest.mark.sampled(2)
def test_each_address_keeps_its_suffix_and_the_old_one_answers_while_its_prefix_is_valid(
    world, new, is_deprecated, restarts
):
    ipv4_group = next(name for name, addresses in world.groups().items() if WEB in addresses)
    before = world.entries(ipv4_group), world.status("dns")["master"]
    advertise(world, new, ULA, *[A] * (not is_deprecated), deprecated=[A] * is_deprecated)
    if restarts:
        world.begin()
        world.rest()
    assert world.addresses("web") == [WEB, f"{new}10c7", f"{A}10c7"]
    assert world.addresses("fixed") == [f"{new}1053", f"{A}1053"]
    assert world.said("web")[0] == world.said("fixed")[0] == "Assigned"
    for suffix in ("10c7", "1053", "53"):
        assert world.serving(new + suffix) == world.serving(A + suffix) == list("abc")
    advertise(world, new, ULA)
    assert world.addresses("web") == [WEB, f"{new}10c7"]
    assert world.status("dns")["addresses"] == ["10.77.0.53", f"{new}53"]
    assert not any(world.serving(A + suffix) for suffix in ("10c7", "1053", "53"))
    assert (world.entries(ipv4_group), world.status("dns")["master"]) == before
    assert world.objects[Kind.POOL]["lan"]["status"]["outsideCount"] == 0


def wait(world, seconds):
    world.now += seconds
    world.rest()


@pytest.mark.parametrize("preferred, deprecated", [([B], [A]), ([A, B], [])])
def test_a_former_address_leaves_the_status_within_five_minutes_although_the_nodes_keep_its_prefix(
    world, preferred, deprecated
):
    advertise(world, *preferred, deprecated=deprecated)
    wait(world, 200)
    assert world.addresses("web") == [WEB, f"{B}10c7", f"{A}10c7"]
    assert 0 < world.plan_services().again_in_s <= 40
    wait(world, 40)
    for _ in range(2):
        assert (world.addresses("web"), world.addresses("fixed")) == ([WEB, f"{B}10c7"], [f"{B}1053"])
        assert (world.serving(f"{A}10c7"), world.serving(f"{B}10c7")) == ([], list("abc"))
        world.begin()
        wait(world, 1)


def test_further_changes_do_not_keep_a_former_address(world):
    advertise(world, A, B)
    wait(world, 200)
    advertise(world, A, B, C)
    wait(world, 40)
    assert world.addresses("fixed") == [f"{C}1053", f"{B}1053"]
    wait(world, 200)
    assert world.addresses("fixed") == [f"{C}1053"]


def test_the_former_address_stays_while_its_successor_does_not_work(world):
    for agent in world.agents.values():
        agent.use_prefixes(B, deprecated=[A])
    world.settle()
    for write in world.service_writes():
        write()
    world.plan_services()
    world.now += 600  # No node has learned of the new groups in this time.
    world.rest()
    assert world.addresses("fixed") == [f"{B}1053", f"{A}1053"]


def test_the_address_in_a_prefix_that_has_returned_does_not_expire(world):
    advertise(world, B, deprecated=[A])
    wait(world, 200)
    advertise(world, A, deprecated=[B])
    wait(world, 100)
    assert world.addresses("fixed") == [f"{A}1053", f"{B}1053"]
    wait(world, 140)
    assert world.addresses("fixed") == [f"{A}1053"]


@pytest.mark.parametrize("order", ["abc", "bca"])
def test_a_node_that_has_rebooted_is_no_longer_expected_to_serve_the_former_prefix(world, order):
    for name in order:
        advertise(world, B, deprecated=[A] * (name != "a"), to=name)
    assert (world.serving(f"{A}1053"), world.serving(f"{B}1053")) == (list("bc"), list("abc"))


def test_a_prefix_that_is_replaced_at_once_is_followed(world):
    advertise(world, B)
    assert (world.addresses("web"), world.addresses("fixed")) == ([WEB, f"{B}10c7"], [f"{B}1053"])
    assert world.serving(f"{B}53") == list("abc")


def test_a_prefix_that_returns_is_followed_back(world):
    advertise(world, B, deprecated=[A])
    advertise(world, A, deprecated=[B])
    assert world.addresses("web") == [WEB, f"{A}10c7", f"{B}10c7"]


def test_nodes_that_disagree_are_outvoted(world):
    advertise(world, B, deprecated=[A], to="a")
    assert world.addresses("fixed") == [f"{A}1053"]
    assert f"only 1 of 3 nodes prefer {B}/64" in prefix_of(world)["message"]
    advertise(world, B, deprecated=[A], to="b")
    assert world.addresses("fixed") == [f"{B}1053", f"{A}1053"]
    assert world.serving(f"{B}1053") == list("ab")
    assert world.serving("10.77.0.53") == list("abc")


@pytest.mark.parametrize("left", [[], [ULA]])
def test_the_addresses_stay_while_the_provider_is_away_and_follow_when_it_is_back(world, left):
    advertise(world, *left)
    assert world.addresses("web") == [WEB, f"{A}10c7"]
    assert world.status("dns")["addresses"] == ["10.77.0.53", f"{A}53"]
    assert prefix_of(world)["message"].startswith(f"{A}/64 stays")
    world.service("new")
    world.rest()
    assert world.serving(*world.addresses("new")) == list("abc")
    advertise(world, B, *left)
    assert world.addresses("web") == [WEB, f"{B}10c7"]


def test_a_new_service_does_not_take_the_suffix_of_one_that_moves(world):
    world.service("aaa", **IPV6)
    advertise(world, B, deprecated=[A])
    assert (world.addresses("web")[1], world.addresses("aaa")) == (f"{B}10c7", [f"{B}108d"])


def test_services_that_share_an_address_move_together(world):
    for name, port in (("one", 1), ("two", 2)):
        world.service(name, annotations={"kubecarp.io/share": "key"}, ports=[{"port": port}], **IPV6)
    world.rest()
    advertise(world, B, deprecated=[A])
    assert world.addresses("one") == world.addresses("two") == [f"{B}105c", f"{A}105c"]


def test_reassign_drops_the_former_address(world):
    advertise(world, B, A)
    world.reassign("web")
    world.rest()
    assert world.addresses("web") == [WEB, f"{B}10c7"]


def test_a_pool_with_a_whole_range_can_begin_to_follow_and_does_not_before(world):
    world.pool("other", f"{A}2000-{A}20ff", autoAssign=False)
    world.service("kept", annotations={"kubecarp.io/pool": "other"}, **IPV6)
    world.rest()
    advertise(world, B, deprecated=[A])
    assert world.addresses("kept") == [f"{A}201c"]
    world.pool("other", "::2000-::20ff", autoAssign=False)
    world.rest()
    assert world.addresses("kept")[0] == f"{B}201c"


def test_a_backup_that_is_restored_in_another_prefix_keeps_the_suffixes(world):
    world.service("late", annotations={"kubecarp.io/addresses": "::1077"}, **IPV6)
    world.rest()
    world.service("late", **IPV6)
    world.rest()
    restored = ServiceWorld()
    advertise(restored, B)
    for kind, body in world.backup(Kind.POOL, Kind.GROUP, Kind.SERVICE):
        restored.restore(kind, body)
    restored.rest()
    assert (restored.addresses("late"), restored.addresses("web")) == ([f"{B}1077"], [WEB, f"{B}10c7"])
    assert restored.status("dns")["addresses"] == ["10.77.0.53", f"{B}53"]


def test_whoever_waits_for_a_first_prefix_is_told_and_ipv4_runs_meanwhile():
    world = ServiceWorld()
    advertise(world)
    world.pool("lan", "10.77.0.100-10.77.0.119", "::1000-::10ff")
    world.pool("only", "::2000-::20ff", autoAssign=False)
    world.service("web", ipFamilies=["IPv4", "IPv6"], ipFamilyPolicy="PreferDualStack")
    world.service("fixed", annotations={"kubecarp.io/addresses": "::1053"}, **IPV6)
    world.service("free", **IPV6)
    world.service("outside", annotations={"kubecarp.io/addresses": "::3000"}, **IPV6)
    world.apply_group("dns", "::53", "10.77.0.53")
    world.apply_group("six", "::54")
    world.rest()
    assert (world.addresses("web"), world.status("dns")["addresses"]) == ([WEB], ["10.77.0.53"])
    assert world.condition("six", "Accepted")[1] == "NoPrefix"
    assert "::53 waits, because no IPv6 prefix" in str(world.status("dns")["conditions"])
    for name in "fixed", "free":
        assert world.said(name)[1].startswith("CarpPool lan waits for its IPv6 prefix: no IPv6 prefix of 64 bits")
    assert "no CarpPool has the suffix ::3000; add" in world.said("outside")[1]
    for pool in world.objects[Kind.POOL].values():
        assert "accept_ra=2" in pool["status"]["conditions"][0]["message"]
    advertise(world, ULA)
    assert (world.addresses("web"), world.addresses("fixed")) == ([WEB, f"{ULA}10c7"], [f"{ULA}1053"])
    assert world.serving(f"{ULA}54") == list("abc")


def test_the_prefix_of_another_network_of_the_nodes_does_not_count(world):
    for number, agent in enumerate(world.agents.values(), 1):
        agent.interfaces.append({"name": "eth1", "state": "Up", "addresses": [f"{C}{number}/64"]})
    world.apply_group("storage", "::55", interface={"name": "eth1"})
    advertise(world, A)
    assert (prefix_of(world)["current"], world.status("storage")["addresses"]) == (f"{A}/64", [f"{C}55"])


def test_a_compatible_group_is_refused_a_suffix(world):
    world.apply_group("bsd", "::56", authentication={"mode": "Compatible"})
    world.settle()
    assert "write the whole address" in world.condition("bsd", "Accepted")[2]


def test_new_objects_join_the_others_while_a_former_prefix_still_looks_good(world):
    advertise(world, A, B)
    world.apply_group("late", "::54")
    world.pool("late", "::2000-::20ff", autoAssign=False)
    world.rest()
    assert prefix_of(world, Kind.GROUP, "late")["current"] == prefix_of(world, name="late")["current"] == f"{B}/64"


def test_two_prefixes_that_return_together_renumber_nothing(world):
    for prefixes in ((A, B), (), (A, B)):
        advertise(world, *prefixes)
    assert prefix_of(world)["current"] == prefix_of(world, Kind.GROUP, "dns")["current"] == f"{B}/64"


def test_a_backup_from_the_middle_of_a_change_is_restored_in_the_new_prefix(world):
    advertise(world, A, B)
    restored = ServiceWorld()
    advertise(restored, A, B)
    for kind, body in world.backup(Kind.POOL, Kind.GROUP, Kind.SERVICE):
        restored.restore(kind, body)
    restored.rest()
    assert restored.addresses("web")[:2] == [WEB, f"{B}10c7"]
    assert restored.status("dns")["addresses"] == ["10.77.0.53", f"{B}53"]


def test_a_report_about_a_group_does_not_make_it_read_the_prefixes_of_all_nodes_again(world, monkeypatch):
    monkeypatch.setattr("carp_operator.controller.cache.group_with_prefix", None)
    world.agents["b"].seen["dns"] = {"transitions": 2}
    world.settle()
    assert world.cache.world.carp_nodes["b"].groups["dns"].transitions == 2


def test_a_group_has_the_prefix_of_the_interface_that_its_pattern_selects(world):
    for number, agent in enumerate(world.agents.values(), 1):
        agent.interfaces.append({"name": "dmz0", "state": "Up", "addresses": [f"{B}{number}/64"]})
    advertise(world, A)
    world.apply_group("dmz", "::54", interface={"pattern": "dmz.*"})
    world.rest()
    assert world.status("dmz")["addresses"] == [f"{B}54"]


def test_a_group_follows_the_nodes_that_still_work(world):
    advertise(world, B, deprecated=[A], to="a")
    for name in "bc":
        world.add_node(name, ready=False)
    world.settle()
    assert prefix_of(world, Kind.GROUP, "dns")["current"] == f"{B}/64"


def test_a_name_leads_to_the_same_suffix_in_every_prefix(world):
    advertise(world, B)
    world.delete(Kind.SERVICE, "web")
    world.rest()
    world.begin()
    world.service("web", **DUAL)
    world.rest()
    assert world.addresses("web") == [WEB, f"{B}10c7"]


def test_a_service_that_was_deleted_before_a_change_gets_its_suffix_back(world):
    world.delete(Kind.SERVICE, "fixed")
    world.rest()
    advertise(world, B)
    world.service("fixed", **IPV6)
    world.rest()
    assert world.addresses("fixed") == [f"{B}1053"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("deprecated", [[A], []])
@pytest.mark.parametrize("vhids, is_local", [(2, False), (4, False), (4, True), (5, True)])
@pytest.mark.sampled(2)
def test_former_addresses_give_way_if_vhids_run_out_and_no_ipv4_address_moves(vhids, is_local, deprecated, restarts):
    world = ServiceWorld(last_vhid=vhids)
    advertise(world, A)
    world.pool("lan", "10.77.0.100-10.77.0.119", "::1000-::10ff")
    for name, port in (("one", 31001), ("two", 31002)):
        policy = {"externalTrafficPolicy": "Local", "healthCheckNodePort": port} if is_local else {}
        # Neither the name nor a request leads to these suffixes later.
        world.service(name, annotations={"kubecarp.io/addresses": f"::10{port % 100:02}"}, **DUAL, **policy)
        world.rest()
        world.service(name, **DUAL, **policy)
    world.rest()
    ipv4 = {name: world.addresses(name)[0] for name in ("one", "two")}
    ipv4_groups = {name: addresses for name, addresses in world.groups().items() if "." in addresses[0]}
    for agent in world.agents.values():
        agent.use_prefixes(B, deprecated=deprecated)
    world.settle()
    for _ in range(10):
        if restarts:
            world.begin()
        world.work()
        assert ipv4_groups.items() <= world.groups().items()
        assert all(world.addresses(name)[0] == address for name, address in ipv4.items())
    for name, suffix in (("one", "1001"), ("two", "1002")):
        assert (world.addresses(name)[1], world.said(name)[0]) == (B + suffix, "Assigned")
        assert all(map(world.serving, world.addresses(name)))


def test_a_request_for_the_loopback_address_is_told_that_it_is_no_suffix(world):
    world.pool("low", "::/112", autoAssign=False)
    world.service("first", annotations={"kubecarp.io/addresses": "::1"}, **IPV6)
    world.rest()
    assert "suffixes begin at ::2" in world.said("first")[1]


def test_the_former_address_does_not_expire_while_its_successor_has_no_master():
    old, new = ip_address(f"{A}1053"), ip_address(f"{B}1053")

    def expired(now, master):
        running = {new: SimpleNamespace(status=SimpleNamespace(master_node=master))}
        return former.expired({old: new}, [new], running, now)

    former = FormerAddresses()
    assert [expired(0, "a"), expired(300, "")] == [set(), set()]
    assert former.again_in_s(300) is None
    assert expired(301, "b") == {old}
