"""The test for virtual MACs on a real kernel.

Its result stays, so neither a busy sidecar nor a late or unusual answer may change it.
"""

import asyncio
import sys
import time
from contextlib import contextmanager

import pytest

from carp_sidecar.packets.arp_budget import ArpBudget
from carp_sidecar.virtual_mac import mac_test
from lab.traffic.clients import ROUTER, add_router

pytestmark = [pytest.mark.needs("netns", "ip"), pytest.mark.slow]

ANSWERER = """
import socket, sys, time
own, target = map(socket.inet_aton, sys.argv[1:3])
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
wire.bind(("eth0", 0x0806))
mac = wire.getsockname()[4]
print("ready", flush=True)
while True:
    request = wire.recv(64)
    asker = request[22:28]
    if request[38:42] == own and asker.hex(":").startswith(sys.argv[3]):
        time.sleep(0.002)
        wire.send(asker + mac + request[12:20] + bytes([0, 2]) + mac + own + asker + target)
"""


class Members:
    """Stands in for the responder. The answer to a search arrives while our sidecar has no processor."""

    port = 9112

    def __init__(self, *hosts):
        """One for each search; None: no host answers it."""
        self._hosts = iter(hosts)

    @contextmanager
    def finder(self, _index, _own, on_found):
        def search():
            if host := next(self._hosts, None):
                loop = asyncio.get_running_loop()
                loop.call_soon(time.sleep, 0.1)
                loop.call_later(0.01, on_found, host.address())

        yield search


def ignore_arp(host):
    host.namespace.sysctl("net.ipv4.conf.eth0.arp_ignore", 8)


def answer_probes(lab, host, *, target="0.0.0.0", only_from=""):
    """Instead of the kernel, whose answer would be there before the request is sent."""
    ignore_arp(host)
    command = [sys.executable, "-c", ANSWERER, host.address(), target, only_from]
    with host.namespace.start(command, lab.directory / "answerer.log", pipe=True).stdout as output:
        assert output.readline() == "ready\n"


@pytest.fixture
def mac_error(lab, monkeypatch):
    """Runs the test on the host a. Only a thread enters that host, so the routes in /proc/net are not its own."""

    def find(members, *, gateway=None, turn_s=0.0):
        monkeypatch.setattr(mac_test, "default_gateway", lambda _interface: gateway)

        async def beside_other_work():
            test = asyncio.create_task(mac_test.check_virtual_macs("eth0", lab["a"].address(), members, ArpBudget()))
            while turn_s and not test.done():
                time.sleep(turn_s)  # noqa: ASYNC251 - it has to hold up the loop
                await asyncio.sleep(0)
            return await test

        return lab["a"].namespace.call(asyncio.run, beside_other_work())

    return find


def test_a_member_that_answers_only_the_last_search_is_still_asked(lab, mac_error):
    assert mac_error(Members(None, None, None, None, lab["b"])) == ""


def test_the_search_goes_on_while_the_first_member_is_silent(lab, mac_error):
    ignore_arp(lab["b"])
    assert "tested with 10.77.0.2" in mac_error(Members(lab["b"]))
    assert mac_error(Members(lab["b"], lab.client)) == ""


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_sidecar_that_is_busy_for_longer_than_a_round_loses_no_answer(lab, mac_error):
    answer_probes(lab, lab["b"])
    assert mac_error(Members(lab["b"]), turn_s=0.06) == ""


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_filter_is_found_if_the_gateway_names_itself_as_the_target_of_its_answer(lab, mac_error):
    add_router(lab)
    answer_probes(lab, lab["router"], target=ROUTER, only_from=lab["a"].port().mac)
    assert f"tested with the gateway {ROUTER}" in mac_error(Members(lab["b"]), gateway=ROUTER, turn_s=0.06)
