"""A master whose pod is replaced serves on if no backup can."""

import random

import pytest

from carp_common.documents.departure import REMOVED, REPLACED, RUNNING
from carp_common.kernel.frames import gratuitous_arp_request
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK

MACS_AND_FAMILIES = pytest.mark.parametrize("mac, address", [("Virtual", VIP4), ("Interface", VIP4), ("Auto", VIP6)])


def start_pods(world, count=2, **fields):
    """a is master. Only its service runs, and the others have higher priorities."""
    for host in world.add_hosts(count):
        host.is_pod = True
        host.service().exit_code = int(host.name != "a")
        host.configure(group(advskew=150 - 50 * host.number, health_checks=[CHECK | {"demotion": 254}], **fields))
        host.report_departure(REPLACED)
    hosts = world.start_in_order(*world.hosts)
    world.client(fields.get("addresses", [VIP4])[0])
    world.run(2)
    return hosts


def traces(host):
    return [*host.kernel.find(VIP4), *(link for link in host.kernel.links if link.kind == "macvlan")]


@MACS_AND_FAMILIES
@pytest.mark.slow
def test_clients_do_not_notice_that_the_only_host_that_can_serve_gets_a_new_sidecar(world, mac, address):
    a, *_ = start_pods(world, 1 if mac == "Interface" else 2, addresses=[address], mac_address=mac)
    began = world.now
    a.report_departure(RUNNING)
    a.begin_stop()
    world.run(1)
    a.report_departure(REPLACED)
    world.until(lambda: a.daemon is None)
    world.run(10)
    a.start()
    world.run(55)  # Until after the end of the parked lifetime.
    assert (world.client(address).servers(began), a.state, a.group()["address_conflicts"]) == (["a"], "MASTER", 0)
    a.report_departure(REMOVED)
    a.stop()
    assert traces(a) == []


def test_the_status_says_that_the_addresses_are_parked(world):
    (a,) = start_pods(world, 1)
    assert not a.group()["parked"]
    a.begin_stop()
    world.until(lambda: a.group()["parked"])


def test_parked_addresses_expire_after_a_minute(world):
    (a,) = start_pods(world, 1)
    a.stop()
    assert world.until(lambda: not a.has(VIP4), 61) > 59


@MACS_AND_FAMILIES
@pytest.mark.parametrize("restarts", [False, True])
def test_a_backup_takes_over_when_it_can_serve_and_the_parked_host_falls_silent(world, mac, address, restarts):
    a, b = start_pods(world, addresses=[address], mac_address=mac)
    a.stop()
    if restarts:
        b.stop()
        b.start()
    began = world.now
    assert world.watch(5, address) == ["a"]
    b.service().exit_code = 0
    world.run(10)
    client = world.client(address)
    assert (client.server, client.outage_s(began) < 0.001) == ("b", True)
    b.unplug()
    client.forget_mac()
    assert world.watch(3, address) == [""], "the client asks for the address again, and must not find a"
    b.heal()
    world.run(2)
    a.start()
    world.run(2)
    assert (a.state, a.has(address)) == ("BACKUP", False)


def test_with_a_backup_that_can_serve_nothing_is_parked(world):
    a, b = start_pods(world)
    b.service().exit_code = 0
    world.run(3)
    a.stop()
    assert (world.client().server, traces(a)) == ("b", [])


def stop_together(world, delays_s):
    """Let all hosts serve, and stop each after its delay. Returns the time from which the delays count."""
    for host in world.hosts:
        host.service().exit_code = 0
    world.run(3)
    began = world.now
    for host, delay_s in zip(world.hosts, delays_s, strict=True):
        world.clock.after(delay_s, host.begin_stop)
    world.until(lambda: all(host.daemon is None for host in world.hosts), 5)
    return began


@pytest.mark.parametrize("later_s", [0, 0.002, 0.02, 0.05, 0.3])
def test_an_address_stays_when_all_pods_are_replaced_together(world, later_s):
    start_pods(world)
    began = stop_together(world, [0, later_s])
    assert [host.has(VIP4) for host in world.hosts].count(True) == 1
    assert world.client().outage_s(began) < 0.001


@pytest.mark.parametrize("seed", range(12))
def test_an_address_stays_in_whatever_order_the_pods_are_stopped(world, seed):
    chance = random.Random(seed)
    hosts = start_pods(world, 3)
    spread_s = chance.choice([0.02, 0.1, 0.6])
    began = stop_together(world, [chance.uniform(0, spread_s) for _ in hosts])
    assert [host.has(VIP4) for host in hosts].count(True) == 1
    assert world.client().outage_s(began) < 0.001


def test_a_backup_that_has_made_no_offer_stops_at_once(world):
    _, b = start_pods(world)
    b.service().exit_code = 0
    world.run(3)
    b.begin_stop()
    assert world.until(lambda: b.daemon is None) < 0.1


@pytest.mark.parametrize("case", ["sync group", "Compatible", "cannot serve", "no agent"])
def test_a_master_that_may_not_park_hands_over(world, case):
    fields = {
        "sync group": {"sync_group": "gateway"},
        "Compatible": {
            "authentication": {"mode": "Compatible", "key_file": "password"},
            "advertisement_interval": "1s",
        },
    }
    (a,) = world.add_hosts(1)
    a.is_pod = case != "no agent"
    a.write_key("secret", "password")
    a.report_departure(REPLACED)
    world.start_in_order(a.configure(group(health_checks=[CHECK], **fields.get(case, {}))))
    a.service().exit_code = int(case == "cannot serve")
    world.run(1)
    a.stop()
    assert traces(a) == []


def become_master_unheard(world, a, *others):
    """The others start behind switch ports that do not forward yet, and a parks its addresses meanwhile."""
    for host in others:
        host.stop()
    world.partition(a)
    for host in others:
        host.start()
    a.stop()
    world.run(10)
    assert sorted(host.state for host in others) == [*["BACKUP"] * (len(others) - 1), "MASTER"]
    world.partition()


@MACS_AND_FAMILIES
@pytest.mark.parametrize("count", [2, 3])
def test_a_master_that_cannot_serve_gives_way_to_parked_addresses(world, mac, address, count):
    a, *others = start_pods(world, count, addresses=[address], mac_address=mac)
    become_master_unheard(world, a, *others)
    world.run(3)
    for _ in range(20):
        assert [host.name for host in world.hosts if host.has(address)] == ["a"]
        world.run(1)
    a.start()
    world.run(2)
    assert [host.state for host in world.hosts] == ["MASTER", *["BACKUP"] * len(others)]


def test_a_long_interval_does_not_delay_giving_way(world):
    a, b = start_pods(world, advertisement_interval="2s")
    become_master_unheard(world, a, b)
    world.until(lambda: b.state == "BACKUP", 2)


@pytest.mark.parametrize("interval", ["200ms", "2s"])
def test_one_of_two_masters_that_cannot_serve_stays_when_a_partition_heals(world, interval):
    a, b = start_pods(world, advertisement_interval=interval)
    a.service().exit_code = 1
    world.partition(a)
    world.until(lambda: b.state == "MASTER", 20)
    world.partition()
    world.run(10)
    assert sorted(host.state for host in (a, b)) == ["BACKUP", "MASTER"]


def test_a_master_that_has_given_way_takes_over_again_when_it_can_serve(world):
    a, b = start_pods(world)
    become_master_unheard(world, a, b)
    world.until(lambda: b.state == "BACKUP", 3)
    b.service().exit_code = 0
    world.until(lambda: b.state == "MASTER", 3)


@pytest.mark.slow
def test_a_master_that_is_older_than_any_parking_defends_its_address_although_its_check_fails(world):
    a, _ = start_pods(world)
    a.service().exit_code = 1
    world.run(60)
    stranger = world.add_hosts(1)[0].port()
    stranger.send(gratuitous_arp_request(stranger.mac, VIP4))
    assert world.watch(2) == ["a", "", "a"]
    assert (a.state, a.group()["address_conflicts"]) == ("MASTER", 1)
