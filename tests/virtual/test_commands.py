"""Which groups a command concerns, why it is refused, and what a hook learns without a transition."""

import json

import pytest

from lab.hosts.sidecar import group
from virtual.host import CHECK, Refused
from virtual.observe import demotions, logged

MAIL = {"name": "mail", "vhid": 2, "addresses": ["10.77.0.101"]}


def start_two_groups(world, **fields):
    for host in world.add_hosts(2):
        host.configure(group(advskew=host.number, **fields), group(**MAIL, advskew=host.number, **fields))
    return world.start_in_order(*world.hosts)


def refusal(host, command, **fields):
    with pytest.raises(Refused) as refused:
        host.request(command, **fields)
    return str(refused.value)


@pytest.mark.parametrize("command", ["handover", "demote", "resign"])
def test_a_command_for_one_group_leaves_the_other_alone(world, command):
    a, _ = start_two_groups(world)
    a.request(command, group="mail")
    world.run(0.5)
    assert (world.masters("web"), world.masters("mail")) == ("a", "b")


def test_undemote_lifts_a_demotion_and_a_resignation_of_one_group(world):
    _, b = start_two_groups(world)
    b.request("demote", amount=7)
    b.request("resign")
    b.request("undemote", group="mail")
    assert (demotions(b, "web"), demotions(b, "mail")) == ({"manual": 7, "resigned": None}, {})
    b.stop()
    b.start()
    world.run(0.1)
    assert (demotions(b, "web"), demotions(b, "mail")) == ({"manual": 7}, {})


def test_undemote_notices_a_repaired_sysctl_at_once(world):
    (a,) = world.start_group(1)
    a.kernel.sysctls["ipv4/conf/all/arp_filter"] = 1
    world.until(lambda: demotions(a))
    a.kernel.sysctls["ipv4/conf/all/arp_filter"] = 0
    a.request("undemote")
    assert demotions(a) == {}


def test_a_refused_handover_says_where_and_whom_to_ask(world):
    a, b, c = world.start_group(3)
    assert refusal(b, "handover").startswith("no group is MASTER on b: only the master")
    assert refusal(b, "handover", group="web").startswith("group web is BACKUP on b: ")
    began = world.now
    unknown, _, known = refusal(a, "handover", to="10.77.0.9").partition("; it knows ")
    assert (unknown, sorted(known.split(", "))) == ("group web knows no member 10.77.0.9", [b.address, c.address])
    assert world.now - began == pytest.approx(2, abs=0.02)
    c.cut_power()
    assert "because that member does not answer" in refusal(a, "handover", to=c.address)
    began = world.now
    a.request("handover", to=b.group()["id"])
    assert world.until(lambda: world.masters() == "b") + world.now - began < 0.1


def test_a_lone_master_knows_no_member(world):
    (a,) = world.start_group(1)
    assert refusal(a, "handover", to="10.77.0.9").endswith("it knows none yet")


def test_no_member_can_be_named_in_compatible_mode(world):
    (a,) = world.add_hosts(1)
    key = {"mode": "Compatible", "key_file": a.write_key("secret", "passphrase")}
    world.start_in_order(a.configure(group(authentication=key, advertisement_interval="1s")))
    assert refusal(a, "handover", to="10.77.0.2").startswith("group web is in Compatible mode")


def test_a_handover_names_each_backup_that_cannot_serve(world):
    a, b, c = world.start_group(3, health_checks=[CHECK])
    for host in (b, c):
        host.service().exit_code = 1
    world.run(0.5)
    began = world.now
    message = refusal(a, "handover")
    assert [part in message for part in ("web stays here", b.address, " and ", c.address, "--force")] == [True] * 5
    assert world.now - began == pytest.approx(0.5, abs=0.02)


@pytest.mark.parametrize("amounts, prepares", [((5,), False), ((5, 6), False), ((5, 20), True)])
def test_a_successor_prepares_only_if_the_demotion_makes_it_the_better_member(world, amounts, prepares):
    a, b = world.start_group(2, prepare=["/start"])
    b.request("demote", amount=10)
    for amount in amounts:
        a.request("demote", amount=amount)
    assert bool(b.calls) == prepares


def test_prepare_gets_the_master_and_is_called_off_two_seconds_after_a_failure(world):
    a, b = world.start_group(2, prepare=["/start"], hook=["/hook"])
    b.service("/start").exit_code = 3
    b.calls.clear()
    assert refusal(a, "demote").startswith("not demoted, because `prepare` failed")
    world.run(2.5)
    prepare, hook = b.calls
    assert prepare.argv == ["/start", "web", "1", "eth0", "BACKUP", "MASTER", "prepare"]
    assert hook.argv == ["/hook", "web", "1", "eth0", "BACKUP", "BACKUP", "called-off"]
    assert [call.environment["KUBECARP_MASTER"] for call in b.calls] == [a.address] * 2
    assert (hook.began - prepare.ended, bool(hook.environment["KUBECARP_TIME"])) == (pytest.approx(2), True)
    (line,) = (line for line in map(json.loads, b.logs) if line["msg"] == "prepare failed: exit code 3")
    assert (line["level"], line["prepare"], line["to"], line["exit_code"]) == ("warning", "/start", "MASTER", 3)


def test_a_stop_that_cannot_wait_for_prepare_says_so(world):
    a, b = world.start_group(2, prepare=["/start"])
    b.service("/start").exit_code = 1
    a.stop()
    assert logged(a, "hands over although `prepare` failed") == [("warning", "web")]


def test_the_hook_of_a_group_without_its_interface_runs_after_a_second(world):
    (a,) = world.add_hosts(1)
    began = world.now
    a.configure(group(interface="eth7", hook=["/hook"])).start()
    world.run(3)
    (call,) = a.calls
    assert (call.argv, call.began - began) == (
        ["/hook", "web", "1", "", "INIT", "INIT", "started"],
        pytest.approx(1, abs=0.01),
    )
    assert logged(a, "eth7 does not exist yet") == [("warning", "web")]


def test_the_winner_of_a_split_runs_its_hook_once_more_when_the_other_master_has_been_quiet(world):
    a, b = world.start_group(2, hook=["/hook"], reset_after="0s")
    b.port().is_deaf = True
    world.until(lambda: world.masters() == "ab")
    a.calls.clear()
    world.run(3)
    assert a.calls == []
    b.heal()
    world.until(lambda: world.masters() == "a")
    assert 0.7 < world.until(lambda: a.calls) < 1.3
    world.run(2)
    assert [call.argv[-3:] for call in a.calls] == [["MASTER", "MASTER", "split-brain"]]


def test_the_status_lists_the_groups_in_the_order_of_the_file_after_a_reload(world):
    (a,) = world.start_group(1, hook=["/hook"])
    a.calls.clear()
    a.reload(group(**MAIL), group(hook=["/hook"], advskew=9))
    assert ([one["name"] for one in a.status()["groups"]], a.calls) == (["mail", "web"], [])
