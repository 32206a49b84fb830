"""A real sidecar beside a host that sends what FreeBSD's kernel has sent (tests/vectors/bsd)."""

import re
import select
import signal
import socket
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4, VIP6, Sidecar, group, stays
from lab.traffic.capture import Capture, inject
from vectors.pcap import VECTORS, frames

pytestmark = pytest.mark.needs("netns")

VIRTUAL_MAC = "00:00:5e:00:01:01"
ARP = 0x0806


def compatible(sidecar, **fields):
    authentication = {"mode": "Compatible", "key_file": str(sidecar.key_file)}
    return group(advertisement_interval="1s", authentication=authentication) | fields


def beside_freebsd(lab, **fields):
    sidecar = Sidecar(lab, lab["b"], [])
    sidecar.write_key("secret")
    sidecar.configure([compatible(sidecar, **fields)])
    return sidecar


@contextmanager
def repeated(step):
    done = threading.Event()

    def run():
        while not done.is_set():
            step(done)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def master(lab, recording):
    adverts = [frame for frame in frames(VECTORS / f"bsd/{recording}.pcap") if frame[0] & 1 and frame[5] == 0x12][:2]

    def advertise(done):
        inject(lab["a"].namespace, "eth0", adverts)
        done.wait(0.5)

    return repeated(advertise)


@contextmanager
def objector(lab, *, answers_probes):
    """Answers announcements of the address from its own MAC. Yields the senders of the requests that it has seen."""
    own, address, senders = bytes.fromhex(lab["a"].port().mac.replace(":", "")), socket.inet_aton(VIP4), []
    with lab["a"].namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ARP)) as wire:
        wire.bind(("eth0", ARP))

        def answer(_done):
            frame = wire.recv(100) if select.select([wire], [], [], 0.05)[0] else b""
            if frame[20:22] == b"\0\1" and frame[38:42] == address:
                senders.append(socket.inet_ntoa(frame[28:32]))
                if senders[-1] == VIP4 or (answers_probes and VIP4 in senders):
                    wire.send(frame[22:28] + own + frame[12:20] + b"\0\2" + own + address + frame[22:32])

        with repeated(answer):
            yield senders


@pytest.mark.acceptance
def test_a_freebsd_backup_is_no_address_conflict(lab):
    with objector(lab, answers_probes=False) as senders:
        member = beside_freebsd(lab).start()
        member.wait_state("MASTER")
        wait_until(
            lambda: VIP4 in senders and "0.0.0.0" in senders[senders.index(VIP4) :],
            15,
            "the master asks after the competing advert",
        )
        stays([member], ["MASTER"], 2.5)
        assert member.group()["address_conflicts"] == 0


@pytest.mark.slow
def test_a_host_that_also_answers_the_probe_is_an_address_conflict(lab):
    with objector(lab, answers_probes=True):
        member = beside_freebsd(lab, take_used_addresses=True).start()
        found = member.wait_for(lambda one: one["other_owner"], "reports the conflict")
        assert found["other_owner"]["host"] == lab["a"].port().mac


@pytest.mark.slow
def test_clients_learn_the_mac_of_a_freebsd_that_takes_an_ipv6_address(lab):
    member = beside_freebsd(lab, addresses=[VIP6], advskew=100, mac_address="Interface").start()
    member.wait_state("MASTER")
    client = lab.client.namespace
    client.run("ping", "-c1", "-w15", VIP6)
    with Capture(client, "eth0") as wire, master(lab, "freebsd-ipv6"):
        wait_until(lambda: VIRTUAL_MAC in client.run("ip", "neigh", "show", VIP6), 15, "the client has the virtual MAC")
    from_virtual_mac = [frame for frame in wire.frames() if frame.source_mac == VIRTUAL_MAC]
    assert {frame.destination_mac for frame in from_virtual_mac} == {"33:33:00:00:00:12"}, (
        "switches would send its traffic to us"
    )


@pytest.mark.acceptance
def test_the_status_names_a_forgotten_address_and_then_a_tie(lab):
    member = beside_freebsd(lab, addresses=[VIP4, "10.77.0.101"], advskew=0)
    with master(lab, "freebsd-ipv4"):
        member.start().wait_for(
            lambda one: "same password, but lacks 10.77.0.101" in str(one["warnings"]), "names the address"
        )
        assert "lacks 10.77.0.101" in member.cli("status", "web").stdout
        member.configure([compatible(member, advskew=0)])
        member.request("reload")
        found = member.wait_for(lambda one: "chance decides" in str(one["warnings"]), "warns of the tie")
        assert "lacks" not in str(found["warnings"])


@pytest.mark.slow
def test_only_the_first_copy_has_the_virtual_mac_and_a_bsd_with_the_former_list_misses_nothing(lab):
    member = beside_freebsd(lab, addresses=[VIP4, VIP6], mac_address="Virtual").start()
    member.wait_state("MASTER")
    member.configure([compatible(member, addresses=[VIP4], mac_address="Virtual")])
    member.request("reload")
    with Capture(lab["a"].namespace, "eth0") as wire:
        wait_until(lambda: len(wire.adverts()) >= 12, 15, "three adverts arrive")
        member.signal(signal.SIGKILL)
        wait_until(
            lambda: sum(advert.bow_out for advert in wire.adverts()) >= 4, 15, "the guardian bows out with both lists"
        )
    counter = wire.adverts()[5].counter
    copies = [
        (one.frame.source_mac == VIRTUAL_MAC, one.frame.ethertype) for one in wire.adverts() if one.counter == counter
    ]
    assert copies == [(True, 0x0800), (False, 0x0800), (False, 0x86DD), (False, 0x86DD)]


@pytest.mark.slow
def test_check_warns_of_unicast_with_the_virtual_mac(lab):
    member = beside_freebsd(lab, mac_address="Virtual", peers={"mode": "Unicast", "addresses": ["10.77.0.1"]})
    done = member.cli("check", str(member.config_path))
    assert done.returncode == 0
    assert 'with FreeBSD or OPNsense, write "Interface"' in done.stderr


def test_the_examples_of_the_manual_do_not_tie():
    page = (Path(__file__).parents[2] / "docs/how-to/interop.md").read_text()
    spec = yaml.safe_load(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])["spec"]
    ours = [255 - entry["priority"] for entry in spec["priorities"]]
    theirs = {int(advskew) for advskew in re.findall(r"vhid[ =]1 .*advskew[ =](\d+)", page)}
    assert theirs
    assert len({*ours, *theirs}) == len(ours) + len(theirs)
