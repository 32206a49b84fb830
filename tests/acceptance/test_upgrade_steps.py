"""A pair that relies on the old defaults is upgraded and rolled back, with and without the changelog's steps."""

import json
import time

import pytest

from lab.hosts import short_faults
from lab.hosts.namespace import wait_until
from lab.hosts.pair_programs import WEB
from lab.hosts.sidecar import VIP4, Sidecar, hand_over, wait_single_master
from lab.released import LAST_RELEASE, unpack
from lab.traffic.answering import serve
from lab.traffic.prober import Prober
from lab.upgrades import upgrade_commands, wait_settled

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.timeout(600), pytest.mark.timing]

STEPS = upgrade_commands()
PORT_CHECK = {"name": "port", "tcp_socket": {"port": 80}}
OLD_GROUP = WEB | {"health_checks": [PORT_CHECK]}
REMEDIES = {"detection": "Probe", "health_checks": [PORT_CHECK | {"period": "10s"}]}
NEW = ()


@pytest.fixture
def old(tmp_path):
    """What runs a sidecar with the last release."""
    return ["env", f"PYTHONPATH={unpack(LAST_RELEASE, tmp_path)}/sidecar"]


@pytest.fixture
def pair(lab, old):
    serve(lab, lab["a"], lab["b"])
    members = [Sidecar(lab, lab[name], [OLD_GROUP]).start(under=old) for name in "ab"]
    wait_settled(members)
    return members


def replace(member, under, pair):
    assert member.stop() == 0
    member.start(under=under)
    wait_settled(pair)


def backup_first(pair):
    return sorted(pair, key=lambda member: member.state == "MASTER")


def takeovers(pair):
    """Return the reason of each transition to MASTER."""
    entries = (json.loads(line) for member in pair for line in member.log().splitlines() if line.startswith("{"))
    return [one["reason"] for one in entries if one.get("event") == "transition" and one["to"] == "MASTER"]


def test_a_pair_that_follows_the_steps_behaves_as_before(lab, pair, old):
    def listing(step):
        (line,) = STEPS[step]
        return lab["a"].namespace.run("sh", "-c", line.replace("/etc/kubecarp/sidecar.toml", str(pair[0].config_path)))

    def behavior():
        return [(group["interval_s"], group["detection"]) for group in map(Sidecar.group, pair)]

    assert 'name = "web"' in listing("A group waits by default")
    assert 'name = "port"' in listing("Health checks run every second")
    before = behavior()
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        for member in pair:
            member.configure([OLD_GROUP | REMEDIES])
            member.request("reload")
        for under in NEW, old, NEW:
            for member in backup_first(pair):
                replace(member, under, pair)
            assert behavior() == before
        assert prober.stop().lost == 0
    backup, master = backup_first(pair)
    died = short_faults.die(lab, master.host)
    backup.wait_state("MASTER")
    assert time.monotonic() - died < 1


@pytest.mark.parametrize("is_master_first", [False, True])
def test_a_pair_that_ignores_the_steps_never_has_two_masters(lab, pair, old, is_master_first):
    """The two releases have different intervals, so the old backup might take the new master for dead."""
    elections = takeovers(pair)
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        for under in NEW, old:
            first, second = backup_first(pair)[:: -1 if is_master_first else 1]
            replace(first, under, pair)
            for _ in pair:
                backup, master = backup_first(pair)
                hand_over(master, backup)
                master.request("undemote")
                time.sleep(8)
                assert wait_single_master(pair) is backup
            replace(second, under, pair)
        assert prober.stop().lost == 0
    assert [reason for reason in takeovers(pair) if reason != "master-bowed-out"] == elections


def test_a_check_with_the_name_primary_keeps_its_effect_in_an_upgrade_and_a_rollback(lab, old):
    def group(name):
        check = {"name": "primary", "exec": {"command": ["test", "-e", str(lab.directory / name)]}}
        return WEB | {"health_checks": [check | {"period": "1s", "demotion": "Exclude"}]}

    def switch_over(primary, replica):
        (lab.directory / primary.host.name).unlink(missing_ok=True)
        (lab.directory / replica.host.name).touch()
        wait_until(lambda: [one for one in pair if one.host.held_addresses(VIP4)] == [replica], 20, "the address moves")

    pair = [Sidecar(lab, lab[name], [group(name)]).start(under=old) for name in "ab"]
    for under in NEW, old:
        for member in pair:
            assert member.stop() == 0
            member.start(under=under)
            switch_over(*pair)
            switch_over(*reversed(pair))
    for member in pair:
        assert "Traceback" not in member.log()
        assert "new identity" not in member.log()
