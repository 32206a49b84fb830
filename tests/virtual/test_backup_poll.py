"""A master without a client list finds its backups with polls, which change no election."""

import pytest

from carp_common.status.notes import has_fault
from carp_protocol.election.engine import Engine
from carp_protocol.packets.poll import is_poll_untrusted
from carp_sidecar.console.metrics import render
from carp_sidecar.console.views import status_table
from carp_sidecar.group.backup_poll import BackupPoll
from carp_sidecar.runtime.measurements import Measurements
from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK

GATEWAY = {"reset_after": "Never"}
IPV4_PAYLOAD = 34


@pytest.fixture
def has_client_list():
    return True


def shown(host):
    """The column SUCCESSOR, and whether `status --check` fails."""
    return status_table(host.status())[1].split()[-2], has_fault(host.status())


def reasons(host):
    return [fault["reason"] for fault in host.group()["failover"]["faults"]]


def polls(world, host, since=0.0):
    frames = (frame for at, port, frame in world.lan.frames if port is host.port() and at >= since)
    return [frame for frame in frames if is_poll_untrusted(frame[IPV4_PAYLOAD:])]


def stay_green(world, seconds, *hosts):
    for _ in range(seconds * 2):
        assert [host for host in hosts if has_fault(host.status())] == []
        world.run(0.5)


FAULTS = {
    "off": (lambda host: host.cut_power(), "NoBackup"),
    "cable": (lambda host: host.unplug(), "NoBackup"),
    "excluded": (lambda host: host.request("demote", exclude=True), "NoBackup"),
    "check": (lambda host: setattr(host.service(), "exit_code", 1), "BackupFailing"),
    "addresses": (
        lambda host: host.reload(group(advskew=50, addresses=[VIP4, "10.77.0.101"], **GATEWAY)),
        "AddressesDiffer",
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_of_the_only_backup_fails_the_check_of_the_master(world, fault):
    cause, reason = FAULTS[fault]
    a, b = world.start_group(2, health_checks=[CHECK], **GATEWAY)
    world.run(12)
    assert (shown(a), shown(b)) == ((b.address, False), ("unknown", False))
    cause(b)
    stay_green(world, 9, a)
    world.run(11)
    assert (has_fault(a.status()), reasons(a), a.state) == (True, [reason], "MASTER")
    assert f'carp_backup_fault{{group="web",reason="{reason}"}} 1.0'.encode() in render(a.status(), Measurements())[0]


def test_the_successor_is_the_host_that_then_takes_over(world):
    a, b, c = world.start_group(3, **GATEWAY)
    b.request("demote")
    world.run(8)
    assert shown(a) == (c.address, False)
    a.cut_power()
    assert world.watch(3)[-1] == "c"
    assert shown(c)[0] == b.address


def test_a_restart_of_the_backup_and_a_lost_poll_are_no_fault(world):
    a, b = world.start_group(2, **GATEWAY)
    world.run(12)
    b.stop()
    stay_green(world, 8, a)
    b.start()
    stay_green(world, 15, a)
    world.lan.drops = lambda frame, *_: is_poll_untrusted(frame[IPV4_PAYLOAD:])
    world.until(lambda: not a.daemon._runners["web"].backup_poll.backups)
    world.lan.drops = lambda *_: False
    stay_green(world, 2, a)
    assert shown(a) == (b.address, False)


def test_a_replica_that_is_out_of_the_election_is_no_fault(world):
    a, b = world.start_group(2, health_checks=[CHECK | {"name": "primary", "demotion": "Exclude"}], **GATEWAY)
    b.service().exit_code = 1
    world.run(20)
    assert (shown(a), shown(b)) == ((b.address, False), ("unknown", False))


@pytest.mark.slow
def test_a_master_without_an_address_of_its_own_polls_although_it_has_a_client_list(world):
    for host in world.add_hosts(2):
        host.kernel.remove_address(host.address)
        host.configure(group(advskew=host.number, interface="eth0", addresses=[f"{VIP4}/24"]))
    a, b = world.start_in_order(*world.hosts)
    assert (a.group()["failover"]["known"], reasons(a)) == (True, [])
    b.cut_power()
    world.run(3)
    assert reasons(a) == ["NoBackup"]


def test_polls_are_rare_and_never_reach_an_election(world, monkeypatch):
    a, *_ = world.start_group(3, **GATEWAY)
    world.run(20)
    began = world.now
    monkeypatch.setattr(Engine, "receive_packet", lambda *_: pytest.fail("a packet has left the fast path"))
    world.run(13)
    assert len(polls(world, a, began)) == 2


def test_a_replayed_answer_does_not_stand_for_a_backup(world):
    a, b = world.start_group(2, **GATEWAY)
    world.run(3)
    answer = polls(world, b)[-1]
    b.cut_power()
    for _ in range(40):
        b.port().send(answer)
        world.run(0.5)
    assert shown(a) == ("none", True)


def test_replayed_polls_get_few_answers(world):
    a, b = world.start_group(2, **GATEWAY)
    began = world.now
    poll = polls(world, a)[-1]
    for _ in range(100):
        a.port().send(poll)
    world.run(0.1)
    assert 0 < len(polls(world, b, began)) <= 8


@pytest.mark.parametrize("is_pod, fields", [(False, {}), (True, GATEWAY)], ids=["client list", "Kubernetes"])
def test_a_master_that_has_another_way_to_know_does_not_poll(world, monkeypatch, is_pod, fields):
    monkeypatch.setattr(BackupPoll, "_poll", lambda *_: pytest.fail("it polls"))
    for host in world.add_hosts(2):
        host.is_pod = is_pod
        host.configure(group(advskew=host.number, **fields))
    world.start_in_order(*world.hosts)
    assert world.watch(7) == ["a"]
