"""When a master polls, and what it concludes from the answers. tests/virtual/test_backup_poll.py has whole daemons."""

from types import SimpleNamespace

import pytest

from carp_protocol.fitness import Fitness
from carp_sidecar.daemon.failover_status import polled_status
from carp_sidecar.group.backup_poll import BackupPoll
from carp_sidecar.group.virtual_ip_checks import VirtualIpChecks
from simulation.members import address_of, cluster, run_together

TICK_S = 0.5


class Host:
    """The poll of one member, with the parts of a group that it reads."""

    def __init__(self, member):
        self.member = member
        self.engine = member.engine
        self.config = member.engine.config
        self.statistics = SimpleNamespace(sent=0)
        self.needs_poll = True
        self.services = SimpleNamespace(needs_backup_poll=lambda _: self.needs_poll)
        self.outbox = []
        self.sent_at = []
        self.is_cut_off = False
        self.poll = BackupPoll(self, self._transmit, VirtualIpChecks(self, health=None))

    def now(self):
        return self.member.now

    def _transmit(self, packets):
        self.outbox += packets
        self.sent_at.append(self.now())
        self.statistics.sent += len(packets)

    def failover(self):
        status = polled_status(self.config, self.poll, self.now())
        return status["successor"], [(fault["reason"], fault["lasting"]) for fault in status["faults"]]


def run(hosts, seconds):
    """Let time pass. A poll is answered before the next tick."""
    for _ in range(round(seconds / TICK_S)):
        run_together([host.member for host in hosts], TICK_S)
        for sender in hosts:
            sender.poll.tick()
            while sender.outbox:
                packet = sender.outbox.pop()
                for host in hosts:
                    if host is not sender and not (host.is_cut_off or sender.is_cut_off):
                        assert host.poll.receive(packet, address_of(sender.member.number))


def run_until(hosts, condition):
    for _ in range(16):
        if condition():
            return
        run(hosts, TICK_S)
    pytest.fail("it did not happen within 8 s")


def settled(*advskews):
    hosts = [Host(member) for member in cluster(*advskews, advertisement_interval_s=4.0)]
    run(hosts, 12)
    return hosts


def test_answers_that_stay_the_same_make_the_polls_rare_and_none_counts_as_an_advert():
    master, backup = hosts = settled(0, 100)
    master.sent_at.clear()
    run(hosts, 18)
    first, *later = master.sent_at
    assert [at - first for at in later] == pytest.approx([6, 12])
    assert master.failover() == (address_of(2), [])
    assert (master.statistics.sent, backup.statistics.sent) == (0, 0)


def test_a_backup_has_a_second_to_answer_and_is_then_asked_more_often():
    master, backup = hosts = settled(0, 100)
    backup.is_cut_off = True
    master.sent_at.clear()
    run_until(hosts, lambda: master.sent_at)
    run(hosts, 0.5)
    assert master.failover() == (address_of(2), [])
    run(hosts, 0.5)
    assert master.failover() == (None, [("NoBackup", False)])
    backup.is_cut_off = False
    run(hosts, 1)
    assert master.failover() == (address_of(2), [])


def fail_check(hosts, host):
    """Let a check of a backup fail, and wait until the master knows it."""
    known = len(hosts[0].failover()[1])
    host.engine.set_demotion("health/web", 128, host.now(), Fitness.FAILING)
    run_until(hosts, lambda: len(hosts[0].failover()[1]) > known)


def test_the_fault_of_each_backup_has_its_own_age():
    """A backup whose state keeps changing must not hide the lasting fault of another one."""
    master, first, second = hosts = settled(0, 50, 100)
    fail_check(hosts, first)
    run(hosts, 9)
    assert master.failover() == (address_of(3), [("BackupFailing", False)])
    fail_check(hosts, second)
    run(hosts, 1)
    assert master.failover() == (address_of(2), [("BackupFailing", True), ("BackupFailing", False)])


@pytest.mark.parametrize("cause", ["handover", "client list"])
def test_a_host_that_stops_polling_forgets_the_answers(cause):
    master, _ = hosts = settled(0, 100)
    if cause == "handover":
        master.engine.handover(master.now(), 2)
    else:
        master.needs_poll = False
    run(hosts, 6)
    assert (master.poll.backups, master.poll.changed_at) == ({}, None)


def test_a_backup_answers_only_the_master_that_it_follows():
    _, backup, other = hosts = settled(0, 50, 100)
    for sender in hosts[0], other:
        assert backup.poll.receive(sender.engine.sign_poll(1), address_of(sender.member.number))
        assert len(backup.outbox) == 1


def test_a_backup_without_an_address_of_its_own_is_named_by_its_id():
    master, backup = (Host(member) for member in cluster(0, 100))
    master.poll.tick()
    backup.poll.receive(master.outbox.pop(), "0.0.0.0")
    master.poll.receive(backup.outbox.pop(), "0.0.0.0")
    assert master.failover() == ("0000000000000002", [])
