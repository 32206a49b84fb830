"""If the kernel refuses address changes or does not answer, another member serves, and nothing is left behind."""

import sys
import time
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, start_cluster
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns")

_WITH_LOCK = """
import os, sys, time
from carp_sidecar.daemon import process
from carp_sidecar.kernel import netlink
exchange = netlink._Channel._exchange_once
def waits(channel, requests):
    while os.path.exists(sys.argv[1]):
        time.sleep(0.005)
    return exchange(channel, requests)
netlink._Channel._exchange_once = waits
sys.exit(process.run(sys.argv[-1]))
"""
"""Stands for the kernel while another program or a driver holds its lock for network settings.

The real lock would stop every test here.
"""


def start_with_lock(lab: Lab, host: Host, lock: Path, monkeypatch: pytest.MonkeyPatch, **fields: Any) -> Sidecar:
    """A backup whose kernel does not answer while the file ``lock`` exists."""
    with monkeypatch.context() as patch:
        patch.setattr("lab.hosts.sidecar.PROGRAM", [sys.executable, "-c", _WITH_LOCK, str(lock)])
        member = Sidecar(lab, host, [group(**fields)]).start()
    member.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master")
    return member


def health(host: Host) -> int:
    """The HTTP status of /healthz."""

    def ask() -> int:
        try:
            with urlopen("http://127.0.0.1:10112/healthz", timeout=10) as answer:
                return int(answer.status)
        except HTTPError as error:
            with error:
                return error.code

    return host.namespace.call(ask)


@pytest.mark.slow
def test_a_member_whose_kernel_does_not_answer_is_unhealthy_and_serves_when_it_does(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = lab.directory / "lock"
    (first,) = start_cluster(lab, 1, **STEADY)
    second = start_with_lock(lab, lab["b"], lock, monkeypatch, advskew=50, **STEADY)
    second.wait_logged("serving /metrics")
    lock.touch()
    first.stop()
    second.wait_logged("did not add the addresses within")
    assert health(second.host) == 503
    lock.unlink()
    second.wait_state("MASTER", 30)
    wait_until(lambda: health(second.host) == 200, 30, "its kernel answers again")


@pytest.mark.slow
def test_an_address_that_a_reload_adds_and_the_kernel_refuses_is_noticed(lab: Lab) -> None:
    lab["a"].namespace.run("sysctl", "-qw", "net.ipv6.conf.default.disable_ipv6=1")
    first, second = start_cluster(lab, **STEADY)
    first.configure([group(addresses=[VIP4, VIP6], **STEADY)])
    second.freeze()  # The sysctl alone demotes the master, so the backup could be quicker than the kernel's answer.
    first.request("reload")
    first.wait_logged(f"the kernel refused {VIP6}")
    second.thaw()
    second.wait_state("MASTER")
    wait_until(lambda: not first.host.held_addresses(), 30, "the former master has no address")


@pytest.mark.acceptance
def test_an_address_that_no_member_can_add_does_not_take_the_other_addresses_away(lab: Lab) -> None:
    for name in "ab":
        lab[name].namespace.run("sysctl", "-qw", "net.ipv6.conf.default.disable_ipv6=1")
    members = [
        Sidecar(lab, lab[name], [group(addresses=[VIP4, VIP6], advskew=50 * rank, **STEADY)]).start()
        for rank, name in enumerate("ab")
    ]
    # Until then the members try in turn, and each answers for a moment.
    wait_until(
        lambda: any("serves only the addresses" in member.log() for member in members), 20, "a member stays master"
    )
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        answering = time.monotonic()
        time.sleep(5)  # longer than the pause until the kernel is asked again
        assert prober.stop().since(answering) == []
    master = next(one for one in members if one.state == "MASTER")
    assert f"the kernel refused {VIP6}" in " ".join(master.group()["warnings"])
    master.host.namespace.run("sysctl", "-qw", "net.ipv6.conf.carp1-2.disable_ipv6=0")
    wait_until(
        lambda: set(master.host.held_addresses()) == {VIP4, VIP6}, 15, "the master takes the other address when it can"
    )
    wait_until(lambda: not master.group()["warnings"], 5, "it has nothing to complain about any more")
