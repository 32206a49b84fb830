"""A fault of a master costs clients that keep opening connections no more than it does with keepalived.

The groups have their default intervals, and the labs are those of ``make bench-interruptions``.
"""

import contextlib
import socket
import struct
import time
from functools import partial

import pytest

from lab.hosts import pair_events, short_faults
from lab.hosts.network import Lab
from lab.hosts.pair_gateways import GATEWAYS
from lab.hosts.pair_programs import KeepalivedPair, KubecarpPair
from lab.hosts.pair_setups import database, default, hooked, imported, interchangeable
from lab.hosts.sidecar import VIP4
from lab.traffic import losses
from lab.traffic.capture import ETH_P_ARP
from lab.traffic.connections import Repeating

pytestmark = pytest.mark.needs("netns", "nft")

EARLY, MIDDLE, LATE = 0.1, 0.5, 0.9
"""Points in the advertisement interval at which a fault begins."""
NO_SCRIPTS = {"scripts run": 0, "last start on a backup": 0}
ARP = struct.Struct("!6sH6s4s6s4s")
ARP_REQUEST, ARP_REPLY = 1, 2


def suffer(site, event, phase=MIDDLE, **arguments):
    (counts,) = event(site, phase, **arguments).values()
    assert counts["of"], counts
    assert counts["new"], counts
    return counts


def lost(counts):
    return counts["lost"] + counts["new lost"]


@pytest.mark.parametrize(
    "kind, fields",
    [
        # With a long hold, a busy machine that stretches the pause changes nothing.
        pytest.param("masquerade", {"reset_after": "2m"}, marks=pytest.mark.slow, id="masquerade with a long hold"),
        *(pytest.param(kind, {}, marks=[pytest.mark.acceptance, pytest.mark.timing], id=kind) for kind in GATEWAYS),
    ],
)
def test_older_connections_through_a_gateway_survive_a_pause(lab, kind, fields):
    site = GATEWAYS[kind](lab, KubecarpPair(**fields))
    assert suffer(site, pair_events.pause, length_s=1)["lost"] == 0


@pytest.mark.timing
@pytest.mark.acceptance
@pytest.mark.parametrize("setup", [default, imported])
def test_a_group_that_waits_loses_no_connection_in_a_stall(lab, setup):
    site = setup(lab, KubecarpPair())
    stalls = [(pair_events.pause, length_s) for length_s in (0.4, 1, 2)] + [(pair_events.hung_daemon, 2)]
    assert [lost(suffer(site, event, length_s=length_s)) for event, length_s in stalls] == [0] * len(stalls)


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_pause_sends_no_client_to_a_server_that_is_still_starting(lab):
    site = hooked(lab, KubecarpPair(), start_s=2)
    assert [lost(suffer(site, pair_events.pause, length_s=length_s)) for length_s in (1, 2)] == [0, 0]


@pytest.mark.timing
@pytest.mark.acceptance
@pytest.mark.parametrize("phase", [EARLY, LATE])
@pytest.mark.parametrize("setup", [hooked, imported])
def test_a_stall_of_2_s_runs_no_script(lab, setup, phase):
    site = setup(lab, KubecarpPair())
    for event in pair_events.pause, pair_events.hung_daemon:
        counts = suffer(site, event, phase, length_s=2)
        assert (counts["sums"], lost(counts)) == (NO_SCRIPTS, 0), (event.__name__, site.script.calls(0))


@pytest.mark.timing
@pytest.mark.acceptance
@pytest.mark.parametrize(
    "fault, length_s", [("lose_carrier", 1), ("lose_carrier", 8), ("pause", 3.5), ("pause", 8), ("cut", 5)]
)
def test_the_last_notify_master_runs_on_the_host_that_keeps_the_address(lab, fault, length_s):
    """After two masters, that needs ``notify_master_rx_lower_pri``, as it does with keepalived."""
    site = imported(lab, KubecarpPair(), repeats_master=True)
    counts = suffer(site, pair_events.interruption, fault=partial(getattr(short_faults, fault), length_s=length_s))
    assert not counts["sums"]["last start on a backup"], site.script.calls(0)
    site.master()  # Its server has to run.


@pytest.mark.timing
@pytest.mark.acceptance
@pytest.mark.parametrize("setup", [hooked, imported])
def test_a_master_whose_cable_is_pulled_stops_its_server_before_the_successor_starts_one(lab, setup):
    site = setup(lab, KubecarpPair())
    assert suffer(site, pair_events.pulled_cable)["sums"]["stop came first"], site.script.calls(0)


@pytest.mark.timing
@pytest.mark.acceptance
@pytest.mark.needs("keepalived")
@pytest.mark.parametrize("period_s, count", [(2, 15), (8, 12)])
@pytest.mark.parametrize("setup", [interchangeable, default, hooked])
def test_a_flapping_carrier_costs_little_more_than_with_keepalived(lab, setup, period_s, count):
    flap = partial(suffer, event=pair_events.flapping_carrier, period_s=period_s)
    with Lab.simple(2) as other:
        # keepalived moves the address once, so further flaps of the former master would cost nothing.
        theirs = flap(setup(other, KeepalivedPair()), count=2)
    ours = flap(setup(lab, KubecarpPair()), count=count)
    assert lost(ours) <= 1.5 * lost(theirs), (ours, theirs)


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_former_primary_that_wakes_after_reset_after_gets_no_connection(lab):
    site = database(lab, KubecarpPair())
    sums = suffer(site, pair_events.former_primary_wakes)["sums"]
    assert sums["accepted by the former primary"] == 0
    assert sums["accepted by the new primary"] > 0
    assert site.master().name == "b"


class ProxyArpRouter(Repeating):
    """Answers the probes for the virtual IP, which come from 0.0.0.0. The proxy ARP of Linux ignores those."""

    def __init__(self, host):
        self._mac = bytes.fromhex(host.port().mac.replace(":", ""))
        self._wire = host.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ARP))
        self._wire.bind((host.port().interface, ETH_P_ARP))
        self._wire.setblocking(False)
        self.answers = 0

    def _step(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                types, operation, mac, source, _, target = ARP.unpack_from(self._wire.recv(2048), 14)
                if (operation, source, target) == (ARP_REQUEST, bytes(4), socket.inet_aton(VIP4)):
                    reply = ARP.pack(types, ARP_REPLY, self._mac, target, mac, source)
                    self._wire.send(mac + self._mac + ETH_P_ARP.to_bytes(2) + reply)
                    self.answers += 1

    def _close(self):
        self._wire.close()


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_new_master_that_loses_its_advert_cable_does_not_give_way_to_a_router_with_proxy_arp(lab):
    cable = lab.segment("cable")
    for host in lab["a"], lab["b"]:
        lab.plug_in(host, cable, "eth1", f"10.78.0.{host.number}/24")

    def lose_cable():
        for host in lab["a"], lab["b"]:
            lab.unplug(host, "eth1")
        time.sleep(8)

    with ProxyArpRouter(lab["c"]) as router:
        # The setup ends with a handover to a.
        site = interchangeable(lab, KubecarpPair(interface="eth0", advert_interface="eth1", ignore_carrier=True))
        with site.clients() as clients:
            time.sleep(3)
            counts = losses.interrupt(clients, lose_cable)[VIP4]
        assert [host.name for host in site.holders()] == ["a"]
    assert router.answers
    assert lost(counts) == 0
