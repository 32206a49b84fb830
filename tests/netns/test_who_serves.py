"""The address is on a member that can serve it, and each status says so if it is not."""

import pytest

from lab.clients import ROUTER, add_router, who_answers
from lab.namespace import wait_until
from lab.sidecar import CALM, VIP4, VIP6, Sidecar, group, start_cluster, stays, wait_master

pytestmark = [pytest.mark.needs("netns", "ip", "ping"), pytest.mark.slow]

NOBODY = "the master cannot serve, and no backup has taken over"


def wait_answer(lab, name, client="client"):
    wait_until(lambda: who_answers(lab, client) == name, 15, f"{name} answers {client}")


def wait_fitness(member, fitness):
    return member.wait_for(lambda status: status["fitness"] == fitness, f"is {fitness}")


def start_with_services(lab, groups=({},)):
    """a is master and b is backup. The service of each runs while its file exists, and only the first group checks it."""
    members, services = [], []
    for rank, name in enumerate("ab"):
        services.append(lab.directory / f"service-{name}")
        services[-1].touch()
        check = {"name": "service", "exec": {"command": ["test", "-e", str(services[-1])]}, "period": "200ms", "failure_threshold": 1}
        own = [group(advskew=50 * rank, **CALM | fields) for fields in groups]
        own[0]["health_checks"] = [check | {"timeout": "5s"}]
        members.append(Sidecar(lab, lab[name], own).start())
        wait_fitness(members[-1], "able")
        for one in own:
            members[-1].wait_for(lambda status: status["master"], "knows the master", name=one["name"])
    return members, services


LEASES = {
    "hook": {"hook": ["/bin/true"]},
    "prefix": {"addresses": [f"{VIP4}/24"], "virtual_mac": False},
    "second card": {},
}


@pytest.mark.parametrize("case", LEASES)
def test_a_master_that_loses_its_own_address_gives_way_also_after_a_restart(lab, case):
    add_router(lab)
    host = lab["a"].namespace
    if case == "second card":
        lab.plug_in(lab["a"], lab.segment("admin"), "eth1", "10.88.0.1/24")
        host.ip("route add default via 10.88.0.254 metric 200")
    first, second = start_cluster(lab, preemption={"enabled": True}, **CALM, **LEASES[case])
    host.ip(f"route del default via {ROUTER}", "addr del 10.77.0.1/24 dev eth0")  # as a DHCP client does
    wait_master(second, first)
    wait_answer(lab, "b", "far")
    first.stop()
    shown = first.start().wait_for(lambda status: status["master"], "hears the master")
    assert (shown["state"], shown["fitness"]) == ("BACKUP", "unreachable")
    assert "eth0 has no IPv4 address and no route" in shown["warnings"][0]
    host.ip("addr add 10.77.0.1/24 dev eth0", f"route add default via {ROUTER}")
    wait_answer(lab, "a", "far")


@pytest.mark.parametrize(
    "lost, words", [("addr {} fd77::1/64 dev eth0", "fd77::/64"), (f"route {{}} default via {ROUTER}", "default route")]
)
def test_a_master_gives_way_that_loses_the_subnet_of_its_second_ip_version_or_its_default_route(lab, lost, words):
    add_router(lab)
    first, second = start_cluster(lab, addresses=[VIP4, VIP6], **CALM)
    first.host.namespace.ip(lost.format("del"))
    wait_master(second, first)
    assert words in first.group()["warnings"][0]
    wait_answer(lab, "b", "far")
    first.host.namespace.ip(lost.format("add"))
    wait_fitness(first, "able")


def test_a_route_in_another_table_leads_to_the_clients_too(lab):
    host = lab["a"].namespace
    host.ip("addr del 10.77.0.1/24 dev eth0")
    (member,) = start_cluster(lab, 1, virtual_mac=False, **CALM)
    wait_fitness(member, "unreachable")
    host.ip("route add 10.77.0.0/24 dev eth0 table 100", "rule add to 10.77.0.0/24 table 100")
    assert wait_fitness(member, "able")["warnings"] == []
    wait_answer(lab, "a")


def test_a_handover_to_a_failing_host_needs_force_and_does_not_prevent_a_later_failover(lab):
    (first, second), (_, on_second) = start_with_services(lab)
    on_second.unlink()
    wait_fitness(second, "failing")
    transitions = first.group()["transitions"]
    for words in ([], ["--to", "10.77.0.2"]):
        refused = first.cli("handover", "web", *words)
        assert refused.returncode == 1
        assert "stays here, because a health check does not pass on 10.77.0.2" in refused.stderr
    assert first.group()["transitions"] == transitions
    first.cli("handover", "web", "--force").check_returncode()
    stays([first, second], ["BACKUP", "MASTER"], 1.2)
    on_second.touch()
    first.wait_for(lambda status: not status["master"]["demotion"], "hears that the master has recovered")
    on_second.unlink()
    wait_answer(lab, "a")


def test_a_handover_passes_over_a_host_that_clients_would_not_reach(lab):
    first, second, third = start_cluster(lab, 3, **CALM)
    third.request("demote", amount=200)
    second.host.namespace.ip("addr del 10.77.0.2/24 dev eth0")
    wait_fitness(second, "unreachable")
    refused = first.cli("handover", "web", "--to", second.group()["id"])
    assert (refused.returncode, "clients would not reach" in refused.stderr) == (1, True)
    first.cli("handover", "web").check_returncode()
    wait_master(third, first, second)
    wait_answer(lab, "c")


def test_if_no_member_can_serve_the_address_stays_and_every_status_says_so(lab):
    (first, second), (on_first, on_second) = start_with_services(lab)
    on_second.unlink()
    wait_fitness(second, "failing")
    on_first.unlink()
    for member, name in ((first, "this host"), (second, "10.77.0.1")):
        member.wait_for(lambda status, name=name: status["warnings"] == [f"{NOBODY}: a health check does not pass on {name}"], "warns")
    wait_answer(lab, "a")


def test_a_whole_sync_group_moves_to_a_demoted_host_that_can_serve(lab):
    groups = [{"sync_group": "both"}, {"sync_group": "both", "name": "db", "vhid": 2, "addresses": ["10.77.0.102"]}]
    (first, second), (on_first, _) = start_with_services(lab, groups)
    second.request("demote", amount=200)
    on_first.unlink()
    for name in ("web", "db"):
        wait_master(second, first, name=name)


def test_a_handover_to_a_member_that_is_out_of_the_election_is_refused(lab):
    first, second, third = start_cluster(lab, 3, **CALM)
    second.request("resign")  # Otherwise it would take over if the first were 25 ms late.
    first.cli("handover", "web", "--to", "10.77.0.3").check_returncode()
    third.request("demote", exclude=True)
    wait_master(first, second)
    second.request("undemote")
    transitions = first.group()["transitions"]
    refused = first.cli("handover", "web", "--to", "10.77.0.3")
    assert (refused.returncode, "does not answer" in refused.stderr, first.group()["transitions"]) == (1, True, transitions)


def test_demote_lets_a_backup_prepare_whose_check_passes_only_then(lab):
    members = []
    for rank, name in enumerate("ab"):
        service = lab.directory / f"service-{name}"
        if name == "a":
            service.touch()
        check = {"name": "service", "exec": {"command": ["test", "-e", str(service)]}, "period": "200ms", "timeout": "5s"}
        own = group(advskew=50 * rank, health_checks=[check], prepare=["/bin/touch", str(service)], **CALM)
        members.append(Sidecar(lab, lab[name], [own]).start())
        members[-1].wait_for(lambda status: status["master"], "knows the master")
    members[0].cli("demote", "web", "200").check_returncode()
    wait_answer(lab, "b")


def recording_hook(lab):
    calls = lab.directory / "calls"
    return calls, ["/bin/sh", "-c", f'echo "$KUBECARP_TO" >> {calls}']


def test_a_member_that_unicast_adverts_cannot_reach_waits(lab):
    calls, hook = recording_hook(lab)
    first = Sidecar(lab, lab["a"], [group(peers={"mode": "Unicast", "addresses": ["10.77.0.2"]}, **CALM)]).start()
    first.wait_state("MASTER")
    lab["b"].namespace.ip("addr del 10.77.0.2/24 dev eth0")
    second = Sidecar(lab, lab["b"], [group(peers={"mode": "Unicast", "addresses": ["10.77.0.1"]}, advskew=50, hook=hook, **CALM)]).start()
    stays([first, second], ["MASTER", "INIT"], 2)
    assert "eth0 has no address at which the adverts of the peers could arrive" in second.group()["warnings"][0]
    lab["b"].namespace.ip("addr add 10.77.0.2/24 dev eth0")
    wait_until(lambda: calls.exists() and "BACKUP" in calls.read_text(), 15, "it joins")
    assert calls.read_text().split() == ["INIT", "BACKUP"]


def test_a_healthy_start_reports_no_fault_to_the_hook(lab):
    calls, hook = recording_hook(lab)
    Sidecar(lab, lab["a"], [group(mac_address="Auto", hook=hook, **CALM)]).start()
    wait_until(lambda: calls.exists() and "MASTER" in calls.read_text(), 15, "the hook has run")
    assert calls.read_text().split() == ["BACKUP", "MASTER"]


def test_a_card_can_join_its_bridge_again_after_a_restart_of_the_network(lab):
    host = lab["a"].namespace
    bridge = "link add br0 up type bridge", "link set eth0 master br0", "link set eth0 up", "addr add 10.77.0.1/24 dev br0"
    host.ip("addr flush dev eth0", *bridge)
    (member,) = start_cluster(lab, 1, **CALM)
    host.ip("link set eth0 down", "link del br0")
    member.wait_for(lambda status: "eth0 has left its bridge" in str(status["warnings"]), "waits")
    host.ip(*bridge)
    wait_answer(lab, "a")


def test_a_backup_reports_a_copy_of_the_address(lab):
    _, second = start_cluster(lab, **CALM)
    second.host.namespace.ip(f"addr add {VIP4}/24 dev eth0")
    second.wait_for(lambda status: f"another program has added {VIP4} to eth0" in str(status["warnings"]), "warns")


@pytest.mark.parametrize("has_run", [True, False])
def test_a_host_serves_although_its_state_cannot_be_written(lab, has_run):
    member = Sidecar(lab, lab["a"], [group(**CALM)])
    member.state_dir.mkdir()
    if has_run:
        member.start().stop()
    member.start(under=["unshare", "-m", "sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', str(member.state_dir)])
    wait_answer(lab, "a")
    member.wait_logged("was not written: Read-only file system")
