"""kubecarp in Compatible mode and Debian's ucarp in one group, in both directions (CARP.md 5)."""

from collections.abc import Callable
from typing import Any

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import PASSWORD, Ucarp
from lab.hosts.sidecar import VIP4, Sidecar, group
from lab.traffic.capture import Capture
from lab.traffic.prober import Prober, ProbeResult

pytestmark = [pytest.mark.needs("netns"), pytest.mark.needs("ucarp")]

UCARP_TIMEOUT_S = 20.0
"""ucarp takes 3 s plus up to 1 s of capture delay to become master, and reads adverts up to 1 s late."""


def kubecarp(lab: Lab, host: str, *, password: str = PASSWORD, **fields: Any) -> Sidecar:
    """A sidecar that speaks ucarp's language; whole seconds, one IPv4 address."""
    settings: dict[str, Any] = {"advertisement_interval": "1s"} | fields
    sidecar = Sidecar(lab, lab[host], [])
    sidecar.write_key(password)
    settings["authentication"] = {"mode": "Compatible", "key_file": str(sidecar.key_file)}
    sidecar.configure([group(**settings)])
    return sidecar


def ucarp(lab: Lab, host: str, **options: Any) -> Ucarp:
    return Ucarp(lab[host], lab.directory, VIP4, **options)


def fail(lab: Lab, member: Sidecar | Ucarp, ending: str) -> None:
    """The host dies, or the program is stopped in an orderly way."""
    if ending == "crash":
        lab.kill(member.host)
        member.reap()
    else:
        member.stop()


def wait_master(lab: Lab, master: str, other: str) -> None:
    """Waits until only ``master`` has the address.

    ucarp reports its state before it starts the script that adds or removes the address.
    """
    wait_until(
        lambda: (lab[master].held_addresses(), lab[other].held_addresses()) == ([VIP4], []),
        15,
        f"{master} alone has the address",
    )


def watch_failover(lab: Lab, master: Sidecar | Ucarp, ending: str, wait_successor: Callable[[], object]) -> ProbeResult:
    """What a client saw while the master failed."""
    with Prober(lab.client, VIP4, every_ms=10) as prober:
        prober.wait_answering()
        fail(lab, master, ending)
        wait_successor()
        prober.wait_answering()
        return prober.stop()


@pytest.mark.slow
@pytest.mark.parametrize("ending", [pytest.param("crash", marks=pytest.mark.acceptance), "clean-stop"])
def test_ucarp_takes_over_from_kubecarp(lab: Lab, ending: str, goal) -> None:
    master, backup = kubecarp(lab, "a"), ucarp(lab, "b", advskew=100)
    master.start().wait_state("MASTER", UCARP_TIMEOUT_S)
    backup.start()
    backup.wait_state("BACKUP")
    with Capture(lab.client.namespace, "eth0") as wire:
        wait_until(lambda: len(wire.adverts()) >= 4, 20, "ucarp could have timed out")
    assert backup.state == "BACKUP", "it hears and believes the master"
    result = watch_failover(lab, master, ending, lambda: backup.wait_state("MASTER", UCARP_TIMEOUT_S))
    assert result.ttls == [lab["a"].ttl, lab["b"].ttl]
    goal("outage", result.longest_ms, limit_ms=6000 if ending == "crash" else 2000)


@pytest.mark.parametrize("ending", ["crash", pytest.param("clean-stop", marks=pytest.mark.acceptance)])
def test_kubecarp_takes_over_from_ucarp(lab: Lab, ending: str, goal) -> None:
    master, backup = ucarp(lab, "a"), kubecarp(lab, "b", advskew=100)
    master.start()
    master.wait_state("MASTER", UCARP_TIMEOUT_S)
    heard = backup.start().wait_for(lambda one: one["master"] is not None, "hears ucarp")
    assert heard["master"]["source"] == lab["a"].address()
    later = backup.wait_for(
        lambda one: one["adverts"]["received"] >= heard["adverts"]["received"] + 2, "goes on hearing it"
    )
    assert (later["state"], later["adverts"]["rejected"]) == ("BACKUP", {})
    result = watch_failover(lab, master, ending, lambda: backup.wait_state("MASTER"))
    assert result.ttls == [lab["a"].ttl, lab["b"].ttl]
    goal("outage", result.longest_ms, limit_ms=5500)


@pytest.mark.acceptance
def test_preempting_kubecarp_takes_over_from_a_worse_ucarp(lab: Lab) -> None:
    worse = ucarp(lab, "a", advskew=100)
    worse.start()
    worse.wait_state("MASTER", UCARP_TIMEOUT_S)
    better = kubecarp(lab, "b", preemption={"enabled": True}).start()
    better.wait_state("MASTER")
    worse.wait_state("BACKUP", UCARP_TIMEOUT_S)
    wait_master(lab, "b", "a")


@pytest.mark.acceptance
def test_preempting_ucarp_takes_over_from_a_worse_kubecarp(lab: Lab) -> None:
    worse = kubecarp(lab, "a", advskew=100).start()
    worse.wait_state("MASTER", UCARP_TIMEOUT_S)
    better = ucarp(lab, "b", preempt=True)
    better.start()
    better.wait_state("MASTER", UCARP_TIMEOUT_S)
    worse.wait_state("BACKUP")
    wait_master(lab, "b", "a")


@pytest.mark.slow
def test_ucarp_without_preemption_takes_over_from_a_demoted_kubecarp(lab: Lab) -> None:
    master, backup = kubecarp(lab, "a"), ucarp(lab, "b", advskew=200)
    master.start().wait_state("MASTER", UCARP_TIMEOUT_S)
    backup.start()
    backup.wait_state("BACKUP")
    master.request("demote")
    backup.wait_state("MASTER", UCARP_TIMEOUT_S)
    wait_master(lab, "b", "a")


@pytest.mark.acceptance
def test_adverts_with_a_wrong_password_are_rejected(lab: Lab) -> None:
    # Without a gateway, a new claim stays open for a minute, and ucarp would count as the owner.
    ours = kubecarp(lab, "a", advskew=50, take_used_addresses=True).start()
    ours.wait_state("MASTER", UCARP_TIMEOUT_S)
    before = ours.group()["transitions"]
    foreign = ucarp(lab, "b", password="other")
    foreign.start()
    foreign.wait_state("MASTER", UCARP_TIMEOUT_S)
    ours.wait_for(lambda one: one["adverts"]["rejected"].get("bad-digest", 0) >= 3, "rejects its adverts")
    assert ours.state == "MASTER"
    assert ours.group()["transitions"] == before
    assert "Bad digest" in foreign.log()


@pytest.mark.acceptance
def test_two_masters_after_a_partition_become_one(lab: Lab) -> None:
    ours, theirs = kubecarp(lab, "a", take_used_addresses=True), ucarp(lab, "b", advskew=100)
    ours.start().wait_state("MASTER", UCARP_TIMEOUT_S)
    theirs.start()
    theirs.wait_state("BACKUP")
    lab.cut(lab["a"])
    theirs.wait_state("MASTER", UCARP_TIMEOUT_S)
    lab.heal(lab["a"])
    theirs.wait_state("BACKUP", UCARP_TIMEOUT_S)
    ours.wait_state("MASTER")
    wait_master(lab, "a", "b")
