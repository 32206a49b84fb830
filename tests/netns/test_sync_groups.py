"""Two routers with an address in each of two networks. Whatever happens to one network, both addresses are on one router."""

import threading
import time
from typing import Any

import pytest

from carp_protocol.sync_group import UNABLE
from lab.namespace import wait_until
from lab.network import Lab
from lab.prober import Prober
from lab.sidecar import Sidecar, group, wait_single_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

LAN, WAN = "10.77.0.100", "10.78.0.100"


SLOW = ["/bin/sh", "-c", "sleep 1.5"]


def gateway(priority: int, inside: str = "lan", **wan: Any) -> list[dict[str, Any]]:
    """The groups of one router. ``wan``: further settings of the second one."""
    common: dict[str, Any] = {"sync_group": "gateway", "priority": priority}
    return [group(inside, 1, addresses=[LAN], **common), group("wan", 2, addresses=[WAN], **common, **wan) | {"interface": "eth1"}]


def connect_wan(lab: Lab) -> None:
    """Give all hosts an interface in the second network."""
    wan = lab.segment("wan")
    for number, name in enumerate("abc", 1):
        lab.plug_in(lab[name], wan, "eth1", f"10.78.0.{number}/24")
    lab.plug_in(lab.client, wan, "eth1", "10.78.0.9/24")


def routers(lab: Lab, *priorities: int, names: tuple[str, str] = ("lan", "lan")) -> tuple[Sidecar, Sidecar]:
    """Both are up, and the first has both addresses."""
    connect_wan(lab)
    both = []
    for name, priority, inside in zip("ab", priorities or (200, 100), names, strict=True):
        both.append(Sidecar(lab, lab[name], gateway(priority, inside)).start())
        if name == "a":
            wait_owner(both[0])
    first, second = both
    second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "follows", name="wan")
    return first, second


def owned(sidecar: Sidecar) -> list[str]:
    """Those of the two addresses that the kernel of a host has."""
    return [address for address in (LAN, WAN) if address in sidecar.host.held_addresses(address)]


def wait_owner(owner: Sidecar, *others: Sidecar) -> None:
    """Until one host has both addresses and the others have none."""
    wait_until(lambda: owned(owner) == [LAN, WAN] and not any(map(owned, others)), 10, f"{owner.host.name} has both addresses")


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
def test_one_dead_link_moves_both(lab: Lab, interface: str, goal) -> None:
    first, second = routers(lab)
    with Prober(lab.client, LAN) as lan, Prober(lab.client, WAN) as wan:
        for prober in (lan, wan):
            prober.wait_answering()
        lab.unplug(first.host, interface)
        wait_owner(second, first)
        for prober in (lan, wan):
            prober.wait_answering()
            goal("outage", prober.stop().longest_ms, limit_ms=500)
    lab.plug(first.host, interface)
    second.wait_for(lambda one: len(one["peers"]) == 1, "hears the other again", name="lan")
    wait_owner(second, first)


def test_a_demotion_and_a_handover_move_both(lab: Lab) -> None:
    first, second = routers(lab)
    first.cli("handover", "wan")
    wait_owner(second, first)
    second.cli("demote", "lan", "50")
    wait_owner(first, second)


@pytest.mark.parametrize("way", ["demote", "stop"])
def test_no_address_moves_before_the_successor_has_prepared_for_one_of_them(lab: Lab, way: str) -> None:
    connect_wan(lab)
    first, second = (Sidecar(lab, lab[name], gateway(priority, prepare=SLOW)) for name, priority in (("a", 200), ("b", 100)))
    wait_owner(first.start())
    second.start()
    for name in ("lan", "wan"):
        second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "follows", name=name)
    command = threading.Thread(target=lambda: first.cli("demote", "lan") if way == "demote" else first.stop())
    command.start()
    second.wait_logged('"prepare"')
    time.sleep(0.5)
    assert (owned(first), owned(second)) == ([LAN, WAN], [])
    command.join()
    wait_owner(second)


def test_the_others_stay_when_a_group_comes_or_goes(lab: Lab) -> None:
    """The master gets a group whose health check has no result for a second. Later, this group is removed again."""
    first, second = routers(lab)
    check = {"name": "client", "ping": {"host": lab.client.address()}, "period": "500ms", "success_threshold": 3}
    new = gateway(200)[0] | {"name": "dmz", "vhid": 3, "addresses": ["10.77.0.101"], "health_checks": [check]}
    before = [first.group(name)["transitions"] for name in ("lan", "wan")]
    first.configure([*gateway(200), new])
    first.request("reload")
    first.wait_state("MASTER", name="dmz")
    first.wait_for(lambda one: one["health_checks"][0]["passing"], "passes its check", name="dmz")
    second.configure([*gateway(100), new | {"priority": 100}])
    second.request("reload")
    second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "follows", name="dmz")
    first.configure(gateway(200))
    first.request("reload")
    second.wait_state("MASTER", name="dmz")
    time.sleep(2)  # twice as long as the sidecar needs to look at all sync groups
    assert [first.group(name)["transitions"] for name in ("lan", "wan")] == before


def test_a_handover_to_a_host_that_lacks_a_link_ends_where_it_began(lab: Lab) -> None:
    first, second = routers(lab)
    lab.unplug(second.host, "eth1")
    second.wait_for(lambda one: one["demotion"]["total"] == UNABLE, "cannot serve both", name="lan")
    first.cli("handover", "lan")
    wait_owner(first, second)


def test_a_demoted_host_keeps_all_groups_if_no_other_one_can_serve_them(lab: Lab) -> None:
    first, second = routers(lab)
    lab.unplug(second.host, "eth1")
    second.wait_for(lambda one: one["demotion"]["total"], "cannot serve both", name="lan")
    first.cli("demote", "*", "200").check_returncode()
    time.sleep(1)
    wait_owner(first, second)


def test_groups_that_came_apart_find_together(lab: Lab) -> None:
    """In one network, the better host hears no adverts for a moment. It takes over there, and keeps what it has.

    The hosts have different names for that group.
    """
    first, second = routers(lab, 100, 200, names=("lan", "zone"))
    lab.mute(first.host, "eth0")
    wait_until(lambda: owned(second) == [LAN], 5, "one address has moved alone")
    lab.heal(first.host, "eth0")
    wait_until(lambda: owned(first) == [WAN], 5, "the groups are apart")
    wait_owner(second, first)


def test_an_address_does_not_move_between_hosts_without_the_first_group(lab: Lab) -> None:
    """The third host has only one of the groups, so nobody can have both."""
    connect_wan(lab)
    third = Sidecar(lab, lab["c"], gateway(50)[:1]).start()
    third.wait_state("MASTER", name="lan")
    hosts = [Sidecar(lab, lab[name], gateway(priority)).start() for name, priority in (("a", 200), ("b", 100))]
    master = wait_single_master(hosts, "wan")
    before = master.group("wan")["transitions"]
    time.sleep(4)  # twice as long as groups may be apart
    assert master.group("wan")["transitions"] == before
