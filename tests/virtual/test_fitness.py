"""The address is on the best member that can serve it, and each status says so if there is none."""

import pytest

from carp_sidecar.demo.simulated.host import KernelBehaviour as Mood
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK, Refused

NOBODY = "the master cannot serve, and no backup has taken over"


@pytest.mark.parametrize("demotion", [128, "Exclude"])
def test_a_failing_check_moves_the_address_to_the_best_backup_and_back_without_an_outage(world, demotion):
    a, _, c = world.start_group(3, preemption={"enabled": True}, health_checks=[CHECK | {"demotion": demotion}])
    a.service().exit_code = 1
    assert world.watch(1) == ["a", "b"]
    shown = a.group()["demotion"]
    assert (shown["total"], shown["excluded"]) == ((128, False) if demotion == 128 else (0, True))
    a.service().exit_code = 0
    assert world.watch(5) == ["b", "a"]
    assert c.takeovers() == []


def test_a_check_that_hangs_counts_as_failed(world):
    a, _ = world.start_group(2, health_checks=[CHECK])
    a.service().takes_s = 60
    assert world.watch(3) == ["a", "b"]


def test_a_check_that_is_added_demotes_only_when_it_has_failed(world):
    a, _, c = world.start_group(3)
    a.service().exit_code = 1
    a.reload(group(health_checks=[CHECK | {"failure_threshold": 3}]))
    assert world.watch(0.35) == ["a"]
    assert a.group()["demotion"]["total"] == 0
    assert world.watch(1) == ["a", "b"]
    a.reload(group(health_checks=[CHECK | {"failure_threshold": 4}]))
    assert (a.group()["demotion"]["total"], c.takeovers()) == (128, []), "a changed check goes on from where it was"


def test_if_no_member_can_serve_the_address_stays_and_every_status_says_so(world):
    a, b = world.start_group(2, health_checks=[CHECK])
    b.service().exit_code = 1
    world.run(1)
    a.service().exit_code = 1
    assert world.watch(10) == ["a"]
    for host, name in ((a, "this host"), (b, a.address)):
        assert host.group()["warnings"] == [f"{NOBODY}: a health check does not pass on {name}"]


def test_a_handover_to_a_failing_host_needs_force_and_does_not_prevent_a_later_failover(world):
    a, b = world.start_group(2, health_checks=[CHECK])
    b.service().exit_code = 1
    world.run(1)
    for fields in ({}, {"to": b.address}):
        with pytest.raises(Refused, match=r"stays here, because a health check does not pass on 10\.77\.0\.2"):
            a.request("handover", **fields)
    a.request("handover", force=True)
    assert world.watch(10) == ["a", "b"]
    b.service().exit_code = 0
    world.run(5)
    b.service().exit_code = 1
    assert world.watch(2) == ["b", "a"]


def test_a_handover_passes_over_a_host_that_clients_would_not_reach(world):
    a, b, c = world.start_group(3)
    c.request("demote", amount=200)
    b.kernel.remove_address(b.address)
    world.run(5)
    with pytest.raises(Refused, match="clients would not reach"):
        a.request("handover", to=b.group()["id"])
    a.request("handover")
    assert world.watch(2) == ["a", "c"]


def test_a_handover_to_a_member_that_is_out_of_the_election_is_refused(world):
    a, b, c = world.start_group(3)
    a.request("handover", to=c.address)
    assert world.watch(1) == ["a", "c"]
    c.request("demote", exclude=True)
    assert world.watch(1) == ["c", "a"]
    with pytest.raises(Refused, match="does not answer"):
        a.request("handover", to=c.address)
    with pytest.raises(Refused, match="only the master can hand over"):
        b.request("handover")
    assert (world.watch(1), b.takeovers()) == (["a"], [])


def test_undemote_brings_the_address_back_and_a_demotion_outlasts_a_restart_but_not_its_group(world):
    a, _ = world.start_group(2, preemption={"enabled": True})
    a.request("demote")
    world.run(1)
    a.boot()
    assert world.watch(5) == ["b"]
    assert a.group()["demotion"]["total"] == 128
    a.request("undemote")
    assert world.watch(1) == ["b", "a"]
    a.request("demote", exclude=True)
    a.reload()
    a.reload(group(preemption={"enabled": True}))
    assert world.watch(2) == ["b", "a"]


# ---- changes of the host -------------------------------------------------------------------------


@pytest.mark.parametrize(
    "fields", [{}, {"hook": ["/hook"]}, {"addresses": [f"{VIP4}/24"], "virtual_mac": False}], ids=str
)
def test_a_master_that_loses_its_own_address_gives_way_also_after_a_restart(world, fields):
    a, _ = world.start_group(2, preemption={"enabled": True}, **fields)
    a.kernel.remove_address(a.address)
    assert world.watch(5) == ["a", "b"]
    a.stop()
    a.start()
    assert world.watch(5) == ["b"]
    assert a.group()["fitness"] == "unreachable"
    assert "eth0 has no IPv4 address and no route" in a.group()["warnings"][0]
    a.kernel.add_address("eth0", f"{a.address}/24")
    assert world.watch(10) == ["b", "a"]


@pytest.mark.parametrize("lost", ["fd77::/64", "default route"])
def test_a_master_gives_way_that_loses_the_subnet_of_its_second_family_or_its_default_route(world, lost):
    for host in world.add_hosts(2):
        host.kernel.default_routes.add("eth0")
        host.configure(group(addresses=[VIP4, VIP6], advskew=host.number * 50))
    a, _ = world.start_in_order(*world.hosts)
    if lost == "default route":
        a.kernel.default_routes.clear()
    else:
        a.kernel.remove_address("fd77::1")
    assert world.watch(5) == ["a", "b"]
    assert lost in a.group()["warnings"][0]
    a.kernel.default_routes.add("eth0")
    a.kernel.add_address("eth0", "fd77::1/64")
    world.until(lambda: a.group()["fitness"] == "able")


def test_a_host_without_its_subnet_is_unreachable_only_while_no_route_leads_there(world):
    a, _ = world.start_group(2)
    a.kernel.remove_address(a.address)
    for routes, fitness in 2 * [(set(), "unreachable"), ({"eth0"}, "able")]:
        a.kernel.default_routes = routes
        world.run(5)
        assert a.group()["fitness"] == fitness


def test_a_member_that_unicast_adverts_cannot_reach_waits(world):
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(group(peers={"mode": "Unicast", "addresses": [b.address]})))
    b.kernel.remove_address(b.address)
    b.configure(group(peers={"mode": "Unicast", "addresses": [a.address]}, advskew=50, hook=["/hook"])).start()
    assert world.watch(5) == ["a"]
    assert "eth0 has no address at which the adverts of the peers could arrive" in b.group()["warnings"][0]
    b.kernel.add_address("eth0", f"{b.address}/24")
    assert world.watch(5) == ["a"]
    assert b.hook_states() == ["INIT", "BACKUP"]


@pytest.mark.parametrize("choice", [{"interface": "late0"}, {"interface_pattern": "^late"}, {}], ids=str)
def test_a_missing_interface_is_waited_for(world, choice):
    (a,) = world.add_hosts(1)
    a.configure({"name": "web", "vhid": 1, "addresses": ["10.78.0.100"], "hook": ["/hook"]} | choice).start()
    world.run(3)
    assert (a.state, a.group()["interface_state"], a.hook_states()) == ("INIT", "missing", ["INIT"])
    assert a.group()["warnings"]
    a.plug_in(world.add_segment(), "late0", "10.78.0.1/24")
    world.run(3)
    assert (a.state, a.group()["interface"], a.has("10.78.0.100")) == ("MASTER", "late0", True)
    a.kernel.remove_link("late0")
    world.run(1)
    assert (a.state, a.group()["interface_state"]) == ("INIT", "missing")


def test_the_own_address_of_a_host_is_no_virtual_one(world):
    (a,) = world.add_hosts(1)
    a.configure(group(addresses=[a.address])).start()
    world.run(1)
    assert a.group()["warnings"] == [
        f"{a.address} is the own address of this host; a virtual address must be one that no host has"
    ]
    a.kernel.add_address("eth0", "10.77.0.11/24")
    a.kernel.remove_address(a.address)
    world.run(1)
    assert (a.state, a.group()["warnings"]) == ("MASTER", [])


def test_a_host_that_would_answer_no_arp_request_gives_way_and_says_so(world):
    a, _ = world.start_group(2)
    a.kernel.sysctls |= {"ipv4/conf/all/arp_filter": 1, "ipv4/conf/all/arp_ignore": 1}
    assert world.watch(4) == ["a", "b"]
    assert "net.ipv4.conf.all.arp_filter is 1" in a.group()["warnings"][0]


def test_a_backup_reports_a_copy_of_the_address(world):
    _, b = world.start_group(2)
    b.kernel.add_address("eth0", f"{VIP4}/24")
    world.run(1)
    assert f"another program has added {VIP4} to eth0" in str(b.group()["warnings"])


def test_a_master_adds_an_address_again_that_another_program_has_removed(world):
    a, b = world.start_group(2)
    a.kernel.remove_address(VIP4)
    assert world.watch(0.01) == ["", "a"]
    assert b.takeovers() == []


@pytest.mark.parametrize(
    "mood, words", [(Mood.SILENT, "did not add the addresses within 0.5 s"), (Mood.REFUSING, "the kernel refused")]
)
def test_the_best_backup_goes_first_and_lets_the_next_one_serve_if_its_kernel_fails(world, mood, words):
    a, b, c = world.start_group(3)
    b.kernel.mood = mood
    a.cut_power()
    assert world.watch(3) == ["", "c"]
    assert (b.takeovers(), b.state, b.group()["transitions_by_reason"]["address-failed"]) == (
        ["master-host-dead"],
        "BACKUP",
        1,
    )
    assert words in " ".join(b.group()["warnings"])
    b.kernel.mood = Mood.PROMPT
    world.run(3)
    assert not b.has(VIP4)
    c.request("handover", force=True)
    assert world.watch(2) == ["c", "b"]
    assert b.group()["warnings"] == []


def test_a_worse_backup_that_can_serve_takes_over_before_a_better_one_that_cannot(world):
    a, b, _ = world.start_group(3)
    b.kernel.sysctls |= {"ipv4/conf/all/arp_filter": 1, "ipv4/conf/all/arp_ignore": 1}
    world.run(4)
    a.cut_power()
    assert world.watch(5) == ["", "c"]
    assert b.takeovers() == []
