"""Who becomes master at the start, and who takes over when the master dies, hangs or leaves."""

import re
from pathlib import Path

import pytest

from carp_sidecar.cli import main
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.owners import CLAIM_CLOSED_S

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "routers"
MACS = pytest.mark.parametrize("mac", ["Virtual", "Interface"])


def test_the_best_of_three_that_start_together_is_the_only_master(world):
    for host, advskew in zip(world.add_hosts(3), (100, 0, 50), strict=True):
        host.configure(group(advskew=advskew)).start()
    assert world.watch(2) == ["", "b"]
    assert [host.has(VIP4) for host in world.hosts] == [False, True, False]


def test_a_lone_member_does_not_wait_for_the_dead_time(world):
    (a,) = world.add_hosts(1)
    a.configure(group(advertisement_interval="10s")).start()
    assert world.until(lambda: a.has(VIP4)) < 0.4
    world.run(CLAIM_CLOSED_S)
    a.boot()  # Only the first start probes for the address.
    assert world.watch(0.1) == ["", "a"]


@pytest.mark.parametrize("interval", ["20ms", "200ms"])
@pytest.mark.slow
def test_nothing_moves_without_a_fault(world, interval):
    a, b, c = world.start_group(3, advertisement_interval=interval)
    assert world.watch(10) == ["a"]
    assert (a.takeovers(), b.takeovers(), c.takeovers()) == (["nobody-there"], [], [])


@pytest.mark.parametrize("phase_ms", range(0, 200, 20))
def test_the_best_backup_takes_over_whenever_the_master_dies(world, phase_ms):
    a, b, c = world.start_group(3)
    world.run(phase_ms / 1000)
    a.cut_power()
    assert world.watch(0.35) == ["", "b"]
    assert (b.takeovers(), c.takeovers()) == (["master-host-dead"], [])


LEAVES = {
    "handover": lambda host: host.request("handover"),
    "demote": lambda host: host.request("demote"),
    "exclude": lambda host: host.request("demote", exclude=True),
    "resign": lambda host: host.request("resign"),
    "SIGTERM": lambda host: host.stop(),
    "SIGKILL": lambda host: host.kill(),
}


@MACS
@pytest.mark.parametrize("how", LEAVES)
def test_a_master_that_leaves_is_replaced_by_the_best_backup_without_an_outage(world, how, mac):
    a, b, c = world.start_group(3, mac_address=mac, addresses=[VIP4, VIP6])
    clients = [world.client(VIP4), world.client(VIP6)]
    world.run(1)
    began = world.now
    LEAVES[how](a)
    world.run(2)
    assert [client.servers(began) for client in clients] == [["a", "b"]] * 2
    assert (a.has(VIP4), len(b.takeovers()), c.takeovers()) == (False, 1, [])
    assert (b.group()["address_conflicts"], b.group()["split_brains"]) == (0, 0)


def test_backups_notice_a_closed_probe_port_before_the_dead_time(world):
    a, b, c = world.start_group(3)
    a.end_process()
    world.run(0.35)
    assert (b.takeovers(), c.takeovers()) == (["master-process-dead"], [])


def test_backups_wait_for_the_dead_time_if_another_sidecar_of_that_host_answers_their_probes(world):
    a, b, c = world.start_group(3)
    a.end_process()
    a.configure().start()
    world.run(1)
    assert (b.takeovers(), c.takeovers()) == (["master-timed-out"], [])


def test_backups_wait_for_the_dead_time_if_a_firewall_has_always_dropped_their_probes(world):
    a, b, c = world.add_hosts(3)
    a.kernel.drops_udp = True
    world.start_in_order(*(host.configure(group(advskew=50 * place)) for place, host in enumerate(world.hosts)))
    a.end_process()
    world.run(1)
    assert (b.takeovers(), c.takeovers()) == (["master-timed-out"], [])


@MACS
def test_the_fence_silences_a_frozen_master_before_the_best_backup_takes_over(world, mac):
    a, b, c = world.start_group(3, mac_address=mac)
    a.freeze()
    assert world.watch(5) == ["a", "", "b"]
    thawed = world.now
    a.thaw()
    assert world.watch(2) == ["b"]
    assert (a.state, a.has(VIP4), b.takeovers(), c.takeovers()) == ("BACKUP", False, ["master-timed-out"], [])
    assert b.group()["split_brains"] == 0
    assert not a.takeovers(thawed)


def test_a_master_that_is_frozen_for_two_intervals_keeps_the_address(world):
    a, b = world.start_group(2)
    a.wait_for_advert()
    a.freeze(0.4)
    assert world.watch(2) == ["a"]
    assert b.takeovers() == []


def test_a_frozen_backup_reads_the_waiting_adverts_before_it_takes_over(world):
    _, b = world.start_group(2)
    b.freeze(0.7)  # Just longer than the dead time.
    assert world.watch(2) == ["a"]
    assert b.takeovers() == []


def test_a_master_is_not_fenced_until_nftables_has_its_new_interval(world):
    a, _ = world.start_group(2)
    a.kernel.nftables.is_busy = True
    a.reload(group(advertisement_interval="300ms"))
    assert world.watch(3) == ["a"]


def test_a_backup_whose_mac_has_changed_does_not_take_a_frozen_master_for_dead(world):
    a, b = world.start_group(2)
    b.kernel.set_link("eth0", mac="02:00:00:00:77:77")
    world.run(1)
    began = world.now
    a.freeze()
    world.run(1)
    probes = [
        frame
        for at, port, frame in world.lan.frames
        if at > began and port is b.port() and frame[28:32] == bytes([10, 77, 0, 2])
    ]
    assert {frame[place : place + 6].hex(":") for frame in probes for place in (6, 22)} == {"02:00:00:00:77:77"}
    assert b.takeovers() == ["master-timed-out"]


def test_a_named_successor_keeps_its_turn_although_it_is_100_ms_late(world):
    a, b, c = world.start_group(3)
    a.request("handover", to=c.address)
    c.freeze(0.1)
    assert world.watch(2) == ["a", "c"]
    assert b.takeovers() == []


def test_another_backup_takes_over_if_the_named_successor_stalls(world):
    a, _, c = world.start_group(3)
    a.request("handover", to=c.address)
    c.freeze(0.3)
    assert world.watch(2) == ["a", "b"]


@pytest.mark.parametrize("late_ms", range(0, 300, 40))
def test_one_master_remains_however_late_the_best_backup_is(world, late_ms):
    a, b, _ = world.start_group(3)
    a.request("handover")
    b.freeze(late_ms / 1000)
    assert "" not in world.watch(10)
    assert world.masters() == world.client().server
    assert world.masters() in ("b", "c")


@pytest.mark.slow
def test_a_former_master_comes_back_as_backup(world):
    a, _ = world.start_group(2, advertisement_interval="2s")
    world.run(301)  # Until then, its successor would be provisional.
    a.cut_power()
    world.run(3)
    a.boot()
    assert world.watch(40) == ["b"]


@pytest.mark.parametrize("delay_s", [0, 3])
def test_a_former_master_with_preemption_takes_the_address_back_after_the_delay(world, delay_s):
    a, _ = world.start_group(2, preemption={"enabled": True, "delay": f"{delay_s}s"})
    a.stop()
    a.start()
    began = world.now
    assert delay_s <= world.until(lambda: world.masters() == "a") < delay_s + 0.5
    assert (world.client().servers(began)[0], world.client().outage_s(began)) == ("b", 0)
    assert a.takeovers(began) == ["preempted-worse-master"]


@pytest.mark.parametrize(
    "excluded",
    [{"priority": 0}, {"health_checks": [{"name": "web", "exec": {"command": ["/fails"]}, "demotion": "Exclude"}]}],
)
def test_an_excluded_member_never_becomes_master(world, excluded):
    a, b = world.add_hosts(2)
    a.service("/fails").exit_code = 1
    a.configure(group(**excluded)).start()
    world.run(5)
    b.configure(group(advskew=200)).start()
    world.run(5)
    b.cut_power()
    assert world.watch(5) == [""]
    assert a.takeovers() == []


def test_the_routers_of_the_examples_share_two_groups_and_replace_each_other(world):
    addresses = {"intranet": "172.27.27.13", "internet": "203.0.113.230"}
    segments = {name: world.add_segment() for name in addresses}
    routers = world.add_hosts(2)
    for number, host in enumerate(routers, 2):
        host.plug_in(segments["intranet"], "vmx0", f"172.27.27.{number}/27")
        host.plug_in(segments["internet"], "vmx1", f"203.0.113.{224 + number}/29")
        example = (
            (EXAMPLES / f"router-00{number}.toml").read_text().replace("/etc/kubecarp/key", str(host.directory / "key"))
        )
        path = host.configure().directory / "sidecar.toml"
        path.write_text(path.read_text() + re.sub(r"(?m)^node = .*", "", example))
        host.start()
    clients = [world.client(addresses[name], segments[name]) for name in addresses]
    world.run(10)
    for victim, expected in zip(routers, ([["", "b", "a"], ["b"]], [["a"], ["", "a", "b"]]), strict=True):
        began = world.now
        victim.cut_power()
        world.run(5)
        victim.boot()
        world.run(10)
        assert [client.servers(began) for client in clients] == expected


def test_a_backup_that_hangs_or_dies_is_no_event(world):
    a, b, c = world.start_group(3)
    world.run(5)  # The burst of announcements is over.
    began = world.now
    b.freeze(1)
    c.cut_power()
    assert world.watch(3) == ["a"]
    assert (a.group()["transitions"], b.takeovers()) == (2, [])
    assert not [
        frame for at, port, frame in world.lan.frames if at > began and port is a.port() and frame[12:14] == b"\x08\x06"
    ]


def test_a_better_host_that_boots_behind_a_blocked_port_steps_down_when_the_port_opens(world):
    a, b = world.start_group(2)
    a.request("handover")
    world.run(1)
    assert b.group()["provisional_s"] == 0, "the successor of a handover is established at once"
    a.cut()
    a.boot()
    world.run(3)
    assert world.masters() == "ab"
    a.heal()
    world.run(1)
    assert (world.masters(), world.client().server) == ("b", "b")


def test_a_better_compatible_member_without_preemption_stays_a_silent_backup(world):
    fields = {"authentication": {"mode": "Compatible", "key_file": "password"}, "advertisement_interval": "1s"}
    for host, advskew in zip(world.add_hosts(2), (100, 0), strict=True):
        host.write_key("secret", "password")
        host.configure(group(advskew=advskew, **fields))
    _, b = world.start_in_order(*world.hosts)
    assert (world.watch(20), b.group()["adverts"]["sent"]) == (["a"], 0)


def test_a_group_with_an_interval_of_10_ms_fails_over(world):
    a, _ = world.start_group(2, advertisement_interval="10ms")
    a.cut_power()
    assert world.watch(0.1) == ["", "b"]


@pytest.mark.parametrize("interval", ["20ms", "200ms"])
def test_a_master_that_hands_over_answers_packets_but_no_arp_requests(world, interval):
    """At 20 ms the group has no lease, and only a handover concerns the fence."""
    a, b = world.start_group(2, advertisement_interval=interval, mac_address="Interface")
    a.request("handover")
    b.freeze()
    began = world.now
    assert world.watch(0.1) == ["a"]
    world.client().forget_mac()
    world.client().ask()
    assert world.watch(0.1) == [""]
    assert (a.state, a.takeovers(began)) == ("HANDOVER", [])


def test_the_logs_of_the_members_tell_a_failover_in_its_order(world, capsys):
    a, *_ = world.start_group(3)
    a.cut_power()
    world.run(1)
    logs = [world.directory / f"{host.name}.log" for host in world.hosts]
    for path, host in zip(logs, world.hosts, strict=True):
        path.write_text(host.log())
    command = ["timeline", "web", *map(str, logs)]

    assert main(command) == 0
    text = capsys.readouterr().out
    order = [
        r"^b took over web at ",
        r"-\d+ ms   b        the last advert of 10\.77\.0\.1 before the takeover",
        r"-\d+ ms   b        an advert is late: asks 10\.77\.0\.1 whether it is alive",
        r"\+0 ms   b        BACKUP -> MASTER: the host of the master does not answer",
        r"\+\d+ ms   b        the kernel has the addresses after [0-9.]+ ms, and this member announces them",
    ]
    assert re.search(".*".join(order), text, re.DOTALL), text
    assert re.search(r"\+0 ms   b .*\+\d+ ms   c        follows the master 10\.77\.0\.2", text, re.DOTALL), text

    assert main([*command, "-o", "html"]) == 0
    page = capsys.readouterr().out
    assert "<h1>b took over web</h1>" in page
    assert '<td class="MASTER"></td><td class="BACKUP">an advert is late' in page
    assert (
        '<td class=""></td><td class="MASTER">BACKUP -&gt; MASTER: the host of the master does not answer</td>' in page
    )


@pytest.mark.parametrize("seed", range(4))
def test_a_backup_with_the_same_priority_leaves_a_provisional_master_alone(world, seed):
    """The random ids break ties between such members, and differ with the seed."""
    world.start_group(2, step=0, advertisement_interval="1s")
    assert world.watch(40) == ["a"]
