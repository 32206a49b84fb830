"""A reload disturbs nobody: settings change on running members, one after the other, and no client notices."""

import contextlib

import pytest

from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.health_checks import monitor
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK, Refused

OTHER = "10.77.0.101"
KEYS = {"Strict": ("4c" * 32, "5d" * 32), "Compatible": ("old secret", "new secret")}
MODES = pytest.mark.parametrize("mode", KEYS)
ORDERS = pytest.mark.parametrize("order", ["abc", "cba"])


def keys(mode, signs="old", *accepted):
    return {"authentication": {"mode": mode, "key_file": signs, "accept_key_files": list(accepted)}}


class Members:
    """Three members of one group, of which a is master."""

    def __init__(self, world, mode="Strict", **fields):
        self._world = world
        self._mode = mode
        self._fields = {"advertisement_interval": "200ms" if mode == "Strict" else "1s"} | keys(mode) | fields
        for host in world.add_hosts(3):
            for name, key in zip(("old", "new"), KEYS[mode], strict=True):
                host.write_key(key, name)
            host.configure(self.group_of(host))
        world.start_in_order(*world.hosts)

    def group_of(self, host):
        return group(**{"advskew": 50 * (host.number - 1)} | self._fields)

    def change(self, order="abc", **fields):
        """Each changed member runs for longer than the dead time beside those that have not changed yet."""
        self._fields |= fields
        for host in sorted(self._world.hosts, key=lambda one: order.index(one.name)):
            host.reload(self.group_of(host))
            self._world.run(1 if self._mode == "Strict" else 4)

    @contextlib.contextmanager
    def undisturbed(self, address=VIP4):
        """Inside, the client has no outage, no state changes, and nobody hears a second master."""
        hosts = self._world.hosts
        client = self._world.client(address)
        self._world.run(0.01)
        began = self._world.now
        before = [host.group()["transitions"] for host in hosts]
        yield
        assert client.servers(began) == ["a"]
        assert [(host.group()["transitions"], host.group()["split_brains"]) for host in hosts] == [
            (count, 0) for count in before
        ]
        if self._mode == "Strict":
            assert not any("bad-digest" in host.group()["adverts"]["rejected"] for host in hosts)


@MODES
@ORDERS
@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_a_reload_adds_and_removes_an_address_without_an_outage(world, mode, order, mac):
    """In Compatible mode the addresses are part of the digest, so members accept the former list for a while."""
    members = Members(world, mode, mac_address=mac)
    with members.undisturbed():
        members.change(order, addresses=[OTHER, VIP4])
        assert world.hosts[0].has(OTHER)
        members.change(order, addresses=[VIP4])
    assert not world.hosts[0].has(OTHER)


def test_a_reload_changes_the_address_family_of_a_group(world):
    members = Members(world)
    with members.undisturbed():
        members.change(addresses=[VIP6, VIP4])
    with members.undisturbed(VIP6):
        members.change(addresses=[VIP6])


@ORDERS
@pytest.mark.slow
def test_a_reload_changes_the_interval_without_an_outage(world, order):
    members = Members(world)
    with members.undisturbed():
        for interval in ("20ms", "1s", "200ms"):
            members.change(order, advertisement_interval=interval)


@MODES
@ORDERS
def test_a_key_is_rotated_in_three_steps(world, mode, order):
    members = Members(world, mode)
    with members.undisturbed():
        for names in (("old", "new"), ("new", "old"), ("new",)):
            members.change(order, **keys(mode, *names))


@MODES
def test_without_preemption_the_master_stays_when_the_priorities_are_reversed(world, mode):
    members = Members(world, mode)
    with members.undisturbed():
        for host in reversed(world.hosts):
            host.reload(members.group_of(host) | {"advskew": 250 - 50 * host.number})
            world.run(5)


@pytest.mark.slow
def test_a_reload_changes_minor_settings_without_an_outage(world):
    members = Members(world)
    with members.undisturbed():
        for checks in ([CHECK], [CHECK | {"timeout": "2s"}], []):
            members.change(health_checks=checks)
        members.change(detection="DeadTime", hook=["/hook"])
        members.change(preemption={"enabled": True, "delay": "1s"})
        for host in reversed(world.hosts):
            others = [other.address for other in world.hosts if other is not host]
            host.reload(members.group_of(host) | {"peers": {"mode": "Unicast", "addresses": others}})
            world.run(1)
        members.change(preemption={"enabled": False})
        members.change("cba", demotion=10)
        for host in world.hosts:
            without_name = {name: value for name, value in members.group_of(host).items() if name != "interface"}
            for choice in ({"interface_pattern": "^eth"}, {}, {"interface": "eth0"}):
                host.reload(without_name | choice)


def test_a_member_with_a_new_probe_port_still_answers_at_the_old_one(world):
    """Otherwise a late advert would look like a dead process."""
    a, b = world.start_group(2)
    a.reload(group(), probe_port=9200)
    a.wait_for_advert()
    a.freeze(0.4)
    assert world.watch(2) == ["a"]
    assert b.takeovers() == []


def numbered(*vhids):
    return [group(f"g{place}", vhid, addresses=[f"10.77.0.{100 + place}"]) for place, vhid in enumerate(vhids) if vhid]


def test_groups_come_and_go_and_the_others_are_not_touched(world):
    (a,) = world.start_in_order(world.add_hosts(1)[0].configure(*numbered(1, 2)))
    began = world.now
    a.reload(*numbered(1, None, 3))
    world.run(2)
    assert world.client().servers(began) == ["a"]
    assert [(one["name"], one["state"], one["transitions"]) for one in a.status()["groups"]] == [
        ("g0", "MASTER", 2),
        ("g2", "MASTER", 2),
    ]
    assert [a.has(f"10.77.0.{last}") for last in (100, 101, 102)] == [True, False, True]


def test_groups_that_exchange_their_vhids_start_again_at_once_and_stay_resigned(world):
    (a,) = world.start_in_order(world.add_hosts(1)[0].configure(*numbered(1, 2)))
    a.request("resign", group="g1")
    a.reload(*numbered(2, 1))
    world.run(2)
    assert [one["state"] for one in a.status()["groups"]] == ["MASTER", "BACKUP"]
    assert "is taken by another group" not in a.log()


def test_an_address_that_moves_to_another_group_loses_nothing(world):
    """Without a virtual MAC, both groups have their addresses on the same interface."""

    def groups(one, two):
        return [group("one", 1, addresses=one, virtual_mac=False), group("two", 2, addresses=two, virtual_mac=False)]

    (a,) = world.start_in_order(world.add_hosts(1)[0].configure(*groups([OTHER, VIP4], ["10.77.0.102"])))
    began = world.now
    # The client looks only between two instants, so it would miss a removal that is undone at once.
    is_held = []
    a.kernel.monitors.append(lambda *_: is_held.append(a.has(VIP4)))
    a.reload(*groups([OTHER], ["10.77.0.102", VIP4]))
    world.run(5)
    assert all(is_held)
    assert (world.client().servers(began), a.takeovers(began)) == (["a"], [])
    assert "by another program" not in a.log()


def test_a_bad_configuration_keeps_the_old_one(world):
    (a,) = world.start_group(1)
    with pytest.raises(Refused):
        a.reload(group(vhid=300, colour="red"))
    assert world.watch(1) == ["a"]
    assert all(word in str(a.status()["config"]["problems"]) for word in ("group[0].vhid", "colour"))
    a.reload(group())
    assert a.status()["config"]["problems"] == []


def test_two_groups_that_meet_on_one_interface_do_not_share_a_vhid(world):
    by_subnet = {"name": "by-subnet", "vhid": 1, "addresses": [OTHER]}
    (a,) = world.add_hosts(1)
    a.configure(group("named", 1), by_subnet).start()
    world.run(3)
    assert [one["state"] for one in a.status()["groups"]] == ["MASTER", "INIT"]
    assert "VHID 1 is taken by another group on eth0" in a.group("by-subnet")["warnings"][0]
    a.reload(by_subnet)
    world.until(lambda: a.state == "MASTER")


@pytest.mark.parametrize("before, during", [("undemote", "resign"), ("resign", "undemote")])
def test_a_command_is_kept_although_a_reload_is_restarting_its_group(world, before, during):
    def groups(first_vhid, advskew):
        slow = group("slow", first_vhid, addresses=[OTHER], advskew=advskew, prepare=["/prepare"])
        return slow, group("web", first_vhid + 1, advskew=advskew)

    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(*groups(1, 0)), b.configure(*groups(1, 50)))
    b.service("/prepare").takes_s = 5
    a.request(before, group="web")
    reloading = a.configure(*groups(11, 0)).begin_request("reload")
    world.run(1)
    a.request(during, group="web")
    world.until(reloading.done, 60)
    assert a.group("web")["demotion"]["excluded"] == (during == "resign")


@pytest.mark.parametrize("mac", ["Auto", "Virtual"])
@pytest.mark.slow
def test_a_new_group_of_the_operator_starts_on_its_best_node_although_that_gets_it_last(world, mac):
    hosts = world.add_hosts(3)
    for host in hosts:
        host.is_pod = True
        host.configure(group("other", 2, addresses=[OTHER])).start()
    world.run(5)
    for host in reversed(hosts):
        new = group(advskew=16 * (host.number - 1), mac_address=mac)
        host.reload(new, group("other", 2, addresses=[OTHER]))
        world.run(0.3)
    assert [name for name in world.watch(40) if name] == ["a"]
    assert {
        event["to"]
        for host in hosts[1:]
        for event in host.events
        if event.get("group") == new["name"] and "to" in event
    } == {"BACKUP"}


def test_a_new_group_shows_a_source_only_with_its_probes_so_that_the_agent_can_tell_their_end(world, monkeypatch):
    def start(runner, *arguments):
        note()
        real_start(runner, *arguments)
        note()

    def note():
        status = a.group(new["name"])
        seen.append((status["state"], bool(status["source"]), "unclaimed_addresses" in status))

    (a,) = world.add_hosts(1)
    a.is_pod = True
    a.configure(group("other", 2, addresses=[OTHER])).start()
    world.run(5)
    seen, real_start, new = [], GroupRunner.start, group(advskew=16)
    monkeypatch.setattr(GroupRunner, "start", start)
    a.reload(new, group("other", 2, addresses=[OTHER]))
    world.run(0.6)
    note()
    assert (seen[0], seen[1][2], seen[2]) == (("INIT", False, False), True, ("INIT", True, False))


@pytest.mark.parametrize("late_s", [0.6, 0.7])
def test_a_new_group_of_the_operator_starts_as_soon_as_its_check_passes(world, monkeypatch, late_s):
    async def connect(*_):
        if not passes:
            raise ConnectionRefusedError
        return "connected"

    passes = False
    monkeypatch.setattr(monitor, "_tcp_socket", connect)
    (a,) = world.add_hosts(1)
    a.is_pod = True
    a.configure(group("other", 2, addresses=[OTHER])).start()
    world.run(5)
    check = {"name": "port", "tcp_socket": {"port": 80}, "period": "100ms", "demotion": 254}
    new = group(advskew=0, health_checks=[check])
    a.reload(new, group("other", 2, addresses=[OTHER]))
    world.run(late_s)
    passes = True
    world.until(lambda: not a.group(new["name"])["demotion"]["total"])
    world.run(0.01)
    assert a.group(new["name"])["state"] != "INIT"


def test_a_host_whose_failing_check_is_renamed_does_not_preempt(world):
    a, b = world.add_hosts(2)
    settings = {"advertisement_interval": "1s", "preemption": {"enabled": True}}
    failing = CHECK | {"period": "10s", "failure_threshold": 3}
    world.start_in_order(
        a.configure(group(health_checks=[failing], **settings)), b.configure(group(advskew=50, **settings))
    )
    a.service().exit_code = 1
    world.run(45)
    a.reload(group(health_checks=[failing | {"name": "renamed"}], **settings))
    world.run(5)
    assert (a.group()["state"], b.group()["state"]) == ("BACKUP", "MASTER")
    a.service().exit_code = 0
    world.run(20)
    assert a.group()["state"] == "MASTER"
