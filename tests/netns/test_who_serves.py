"""A real host loses what it needs to serve. tests/virtual/test_fitness.py proves where the address goes then."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, group, start_cluster, wait_master
from lab.traffic.clients import ROUTER, add_router, who_answers

pytestmark = [pytest.mark.needs("netns", "ip", "ping")]


def wait_answer(lab, name, client="client"):
    wait_until(lambda: who_answers(lab, client) == name, 15, f"{name} answers {client}")


def wait_fitness(member, fitness):
    return member.wait_for(lambda status: status["fitness"] == fitness, f"is {fitness}")


@pytest.mark.slow
def test_a_master_gives_way_that_loses_its_default_route(lab):
    add_router(lab)
    first, second = start_cluster(lab, **STEADY)
    first.host.namespace.ip(f"route del default via {ROUTER}")
    wait_master(second, first)
    assert "default route" in first.group()["warnings"][0]
    wait_answer(lab, "b", "far")
    first.host.namespace.ip(f"route add default via {ROUTER}")
    wait_fitness(first, "able")


@pytest.mark.slow
def test_a_route_in_another_table_leads_to_the_clients_too(lab):
    host = lab["a"].namespace
    host.ip("addr del 10.77.0.1/24 dev eth0")
    (member,) = start_cluster(lab, 1, virtual_mac=False, **STEADY)
    wait_fitness(member, "unreachable")
    host.ip("route add 10.77.0.0/24 dev eth0 table 100", "rule add to 10.77.0.0/24 table 100")
    assert wait_fitness(member, "able")["warnings"] == []
    wait_answer(lab, "a")


@pytest.mark.acceptance
def test_a_nic_can_join_its_bridge_again_after_a_restart_of_the_network(lab):
    host = lab["a"].namespace
    bridge = (
        "link add br0 up type bridge",
        "link set eth0 master br0",
        "link set eth0 up",
        "addr add 10.77.0.1/24 dev br0",
    )
    host.ip("addr flush dev eth0", *bridge)
    (member,) = start_cluster(lab, 1, **STEADY)
    host.ip("link set eth0 down", "link del br0")
    member.wait_for(lambda status: "eth0 has left its bridge" in str(status["warnings"]), "waits")
    host.ip(*bridge)
    wait_answer(lab, "a")


@pytest.mark.slow
@pytest.mark.parametrize("has_run", [True, False])
def test_a_host_serves_although_its_state_cannot_be_written(lab, has_run):
    member = Sidecar(lab, lab["a"], [group(**STEADY)])
    member.state_dir.mkdir()
    if has_run:
        member.start().stop()
    member.start(
        under=["unshare", "-m", "sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', str(member.state_dir)]
    )
    wait_answer(lab, "a")
    member.wait_logged("was not written: Read-only file system")
