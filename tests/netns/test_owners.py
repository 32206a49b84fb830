"""A machine that is no member keeps its address, or gets it back, with real kernels on both sides."""

import select
import socket
import time

import pytest

from carp_common.kernel.frames import arp_request, members_arp_probe
from lab.hosts.draining import wait_in_ruleset
from lab.hosts.namespace import wait_until
from lab.hosts.saved_rules import boot_with_rules_of
from lab.hosts.sidecar import VIP4, VIP6, Sidecar, group
from lab.traffic.capture import ETH_P_ARP

pytestmark = [pytest.mark.needs("netns", "nft", "ipv6"), pytest.mark.slow]


def start_beside_owner(lab, address, **fields):
    """Host b has the address, and the sidecar on a has found that out."""
    lab["b"].namespace.ip(f"addr add {address}/{64 if ':' in address else 24} dev eth0")
    member = Sidecar(lab, lab["a"], [group(addresses=[address], **fields)]).start()
    wait_in_use(member, lab["b"])
    return member


def wait_in_use(member, owner):
    def names_owner(status):
        return [one["mac"] for one in status.get("unclaimed_addresses", ())] == [owner.port().mac]

    member.wait_for(names_owner, "names the owner")
    wait_until(lambda: not member.host.held_addresses(), 5, "the member does not have the address")


def reached_mac(lab, address):
    lab.client.namespace.run("ping", "-c1", "-w10", address)
    (entry,) = lab.client.namespace.ip_json("neigh", "show", address)
    return entry["lladdr"]


@pytest.mark.parametrize("virtual_mac", [True, False])
def test_an_owner_that_tests_its_ipv6_address_after_a_reboot_gets_it_back(lab, virtual_mac):
    owner = lab["b"].namespace
    member = start_beside_owner(lab, VIP6, virtual_mac=virtual_mac)
    owner.ip(f"addr del {VIP6}/64 dev eth0")
    member.wait_state("MASTER")
    assert reached_mac(lab, VIP6) != lab["b"].port().mac
    time.sleep(5)  # A reboot takes longer than the burst of announcements, which would fail the owner's test.
    for name in "all", "eth0":
        owner.sysctl(f"net.ipv6.conf.{name}.accept_dad", 1)
    owner.sysctl("net.ipv6.conf.eth0.dad_transmits", 1)
    owner.ip(f"addr add {VIP6}/64 dev eth0")
    assert "tentative" in owner.run("ip", "addr", "show", "to", VIP6)
    wait_in_use(member, lab["b"])
    wait_until(lambda: reached_mac(lab, VIP6) == lab["b"].port().mac, 5, "the client reaches the owner")


def test_only_the_former_owner_gets_no_answer_when_it_tests_an_ipv4_address(lab):
    def is_answered(host, probe=None):
        with host.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ARP)) as wire:
            wire.bind(("eth0", ETH_P_ARP))
            wire.send(probe or arp_request(host.port().mac, "0.0.0.0", VIP4))
            time.sleep(0.5)
            frames = []
            while select.select([wire], [], [], 0)[0]:
                frames.append(wire.recv(99))
        return any(frame[20:22] == b"\0\2" for frame in frames)

    member = start_beside_owner(lab, VIP4)
    lab["b"].namespace.ip(f"addr del {VIP4}/24 dev eth0")
    member.wait_state("MASTER")
    assert reached_mac(lab, VIP4) != lab["b"].port().mac
    assert (is_answered(lab["b"]), is_answered(lab.client)) == (False, True)
    assert is_answered(lab["b"], members_arp_probe(lab["b"].port().mac, VIP4)), "it may have become a member"
    lab["b"].namespace.ip(f"addr add {VIP4}/24 dev eth0")
    wait_in_use(member, lab["b"])
    assert reached_mac(lab, VIP4) == lab["b"].port().mac


def test_a_rule_set_with_former_owners_loads_again(lab):
    lab["b"].namespace.ip(f"addr add {VIP4}/24 dev eth0", f"addr add {VIP6}/64 dev eth0")
    Sidecar(lab, lab["a"], [group(addresses=[VIP4, VIP6])]).start()
    for text in "chain owners", "arp saddr ip 0.0.0.0":
        wait_in_ruleset(lab["a"], text)
    boot_with_rules_of(lab, lab["a"], ["nft"])


def test_an_ipv6_owner_that_ignores_a_solicitation_without_a_source_keeps_its_address(lab):
    """MetalLB does that."""
    rule = "type filter hook input priority 0; icmpv6 type nd-neighbor-solicit ip6 saddr :: drop"
    lab["b"].namespace.run("nft", f"table ip6 speaker {{ chain got {{ {rule}; }}; }}")
    member = start_beside_owner(lab, VIP6)
    time.sleep(3)
    assert member.state == "BACKUP"
