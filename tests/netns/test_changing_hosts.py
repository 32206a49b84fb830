"""Other programs change a host while its groups run."""

import json
import os
import random
import re
import shutil
import sys

import pytest

from lab.hosts.namespace import LabError, wait_until
from lab.hosts.sidecar import (
    CALM,
    STEADY,
    VIP4,
    VIP6,
    Sidecar,
    group,
    hand_over,
    start_cluster,
    wait_master,
    wait_single_master,
)
from lab.traffic.capture import Capture

pytestmark = [pytest.mark.needs("netns", "ip", "ping"), pytest.mark.slow]


def wait_reached(lab, address=VIP4):
    def answers():
        lab.client.namespace.ip("neigh flush all")
        return " 1 received" in lab.client.namespace.run("ping", "-c1", "-W1", address, check=False)

    wait_until(answers, 15, f"a client reaches {address}")


def wait_warning(member, words):
    return member.wait_for(lambda status: words in " ".join(status["warnings"]), f"warns: {words}")


def test_a_group_goes_on_with_the_bridge_that_its_interface_joins(lab):
    members = start_cluster(lab, virtual_mac=False, **STEADY)
    for member in members:
        own = f"{member.host.address()}/24"
        member.host.namespace.ip(
            "link add br0 up type bridge",
            "link set eth0 master br0",
            f"addr del {own} dev eth0",
            f"addr add {own} dev br0",
        )
        assert wait_warning(member, "eth0 is a port of br0, so the group uses br0")["interface"] == "br0"
    wait_single_master(members)
    wait_reached(lab)
    for member in members:
        member.stop()
    members[0].start().wait_state("MASTER")
    wait_reached(lab)


def test_the_device_has_the_mtu_of_its_nic_and_a_foreign_address_on_it_is_reported(lab):
    (member,) = start_cluster(lab, 1, **STEADY)
    host = member.host.namespace
    host.ip("link set eth0 mtu 9000", "addr add 10.77.0.150/24 dev carp1-2")
    wait_until(lambda: "mtu 9000" in host.run("ip", "link", "show", "carp1-2"), 15, "the device follows")
    wait_warning(member, "carp1-2 has 10.77.0.150, which the sidecar did not add")
    host.ip("addr del 10.77.0.150/24 dev carp1-2")
    member.wait_for(lambda status: not status["warnings"], "has no warning")


def test_a_link_local_address_answers(lab):
    start_cluster(lab, 1, addresses=[VIP6, "fe80::10"], **STEADY)
    wait_reached(lab, "fe80::10%eth0")


def test_the_first_announcement_has_the_router_flag_if_forwarding_was_just_turned_on(lab):
    master, backup = start_cluster(lab, virtual_mac=False, addresses=[VIP6], **STEADY)
    with Capture(lab.client.namespace, "eth0") as wire:
        backup.host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
        hand_over(master, backup)

        def flags():
            sent = [frame for frame in wire.frames() if frame.source_mac == backup.host.port().mac]
            return [
                frame.data[58]
                for frame in sent
                if frame.destination_mac == "33:33:00:00:00:01" and frame.data[54] == 136
            ]

        assert set(wait_until(flags, 15, "the backup announces the address")) == {0xA0}, "router and override"


def test_a_host_that_would_not_answer_knows_it_as_a_backup_and_hands_over_as_a_master(lab):
    first, second = start_cluster(lab, addresses=[VIP4, VIP6], **STEADY)
    second.host.namespace.sysctl("net.ipv6.conf.carp1-2.disable_ipv6", 1)
    shown = wait_warning(second, "disable_ipv6 is 1")
    assert (shown["state"], [reason["name"] for reason in shown["demotion"]["reasons"]]) == ("BACKUP", ["host"])
    second.host.namespace.sysctl("net.ipv6.conf.carp1-2.disable_ipv6", 0)
    second.request("undemote")
    assert second.group()["demotion"]["reasons"] == []

    first.host.namespace.sysctl("net.ipv4.conf.all.arp_ignore", 2)
    wait_warning(first, "arp_ignore is 2")
    wait_master(second, first)
    wait_reached(lab)


@pytest.mark.parametrize("owner_is_first", [pytest.param(True, marks=pytest.mark.acceptance), False])
def test_no_member_takes_the_own_address_of_another_one(lab, owner_is_first):
    own = lab["a"].address()
    addresses = [own] if owner_is_first else [own, VIP4]
    owner, other = (Sidecar(lab, lab[name], [group(addresses=addresses, **STEADY)]) for name in "ab")
    if owner_is_first:
        owner.start()
        other.start()
    else:
        other.start().wait_state("MASTER")
        owner.start()
    shown = wait_warning(other, f"{own} is the own address of another member")
    assert shown["demotion"]["excluded"] is owner_is_first
    wait_until(lambda: other.host.held_addresses(own, VIP4) == addresses[1:], 15, "it has only the other addresses")
    owner.host.namespace.ip(f"addr del {own}/24 dev eth0", "addr add 10.77.0.11/24 dev eth0")
    other.wait_for(lambda status: not status["warnings"], "may have the address")
    wait_single_master([owner, other])
    wait_reached(lab, own)


FAULTY = """
import os, runpy, sys
from carp_protocol.election.advertiser import Advertiser
flag, sound = sys.argv[1], Advertiser.advertise
def advertise(self, now, **options):  # Unlike the engine's timer, this runs on the fast path too.
    if self._member.config.name == "web" and os.path.exists(flag):
        raise ZeroDivisionError
    sound(self, now, **options)
Advertiser.advertise = advertise
sys.argv = sys.argv[4:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""


def test_an_error_in_one_group_hands_over_that_group_alone(lab):
    groups, flag = [group(**STEADY), group("db", 2, addresses=["10.77.0.102"], **STEADY)], lab.directory / "fault"
    faulty = Sidecar(lab, lab["a"], groups).start(under=[sys.executable, "-c", FAULTY, str(flag)])
    faulty.wait_state("MASTER")
    before = faulty.pid, faulty.wait_state("MASTER", name="db")["transitions"]
    backup = Sidecar(lab, lab["b"], groups).start()
    backup.wait_for(lambda status: status["master"], "hears the master")
    flag.touch()
    wait_warning(faulty, "an internal error (ZeroDivisionError)")
    assert backup.wait_state("MASTER")["reason"] == "master-bowed-out"
    flag.unlink()
    assert faulty.wait_state("BACKUP")["warnings"] == []
    assert faulty.host.held_addresses() == ["10.77.0.102"]
    assert (faulty.pid, faulty.group("db")["transitions"]) == before
    faulty.wait_logged("in advertise")  # A report needs the place of the error.
    faulty.log_path.unlink()  # The lab accepts no traceback.


@pytest.mark.acceptance
def test_an_error_in_a_sync_group_stops_its_groups_alone(lab):
    faulty = FAULTY.replace(
        "Advertiser.advertise = advertise",
        "import carp_protocol.election.sync_group as s; del s.SyncGroup.shared_demotions",
    )
    groups = [group(f"g{vhid}", vhid, addresses=[f"10.77.0.10{vhid}"], sync_group="router") for vhid in (2, 3)]
    member = Sidecar(lab, lab["a"], [group(**CALM), *groups]).start(under=[sys.executable, "-c", faulty, "no-flag"])
    wait_until(
        lambda: all("internal error" in str(member.group(name)["warnings"]) for name in ("g2", "g3")),
        10,
        "both groups pause",
    )
    assert member.wait_state("MASTER")["warnings"] == []
    member.log_path.unlink()  # The lab accepts no traceback.


def test_the_device_of_a_killed_master_goes_down_if_its_group_cannot_start(lab):
    (member,) = start_cluster(lab, 1, **STEADY)
    member.kill_all()
    member.configure([group(advert_interface="missing", **STEADY)])
    member.start()
    wait_until(
        lambda: "carp1-2" not in member.host.namespace.run("ip", "link", "show", "up"), 15, "the virtual MAC is silent"
    )


def test_a_master_without_a_route_to_its_clients_gives_way(lab):
    first, second = start_cluster(lab, **STEADY)
    first.host.namespace.ip("addr del 10.77.0.1/24 dev eth0")
    wait_warning(first, "no IPv4 address and no route")
    wait_master(second, first)
    wait_reached(lab)
    first.host.namespace.ip("route add 10.77.0.0/24 dev eth0")
    first.wait_for(lambda status: not status["demotion"]["total"], "can serve again")


OVERTAKEN = """
import runpy, sys
from carp_sidecar.kernel.links import Links
sound = Links.put_address
def put_address(self, address):
    if not address.ours:
        return sound(self, address)
    Links.put_address = sound
Links.put_address = put_address
sys.argv = sys.argv[3:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""


def test_an_address_whose_report_was_filtered_out_is_found_without_blaming_another_program(lab):
    """On a busy host, a renewal can overtake the report of a new IPv6 address."""
    member = Sidecar(lab, lab["a"], [group(addresses=[VIP6], **STEADY)]).start(under=[sys.executable, "-c", OVERTAKEN])
    assert member.wait_state("MASTER")["warnings"] == []
    assert "by another program" not in member.log()


# ---- any history --------------------------------------------------------------------------------------------------

GROUPS = [
    group(
        "virtual", 1, interface="lan", addresses=["10.1.0.100", "fd01::100"], routes=["10.9.0.0/16 dev spare"], **CALM
    ),
    group("plain", 2, virtual_mac=False, interface="wan", addresses=["10.2.0.127"], **CALM),
    group("apart", 3, interface="lan", advert_interface="wan", addresses=["10.3.0.100/24"], **CALM),
]
PLUG = "ip link add {nic} up type veth peer name {nic}-far; ip link set {nic}-far up"
DEVICE = "$(ip -o link | grep -o 'carp{vhid}-[0-9]*')"
CHANGES = [
    "ip link set {nic} down; ip link set {nic} {state}",
    "ip link set {nic}-far down; ip link set {nic}-far {state}",
    "ip link set {nic} up; ip link set {nic}-far up",
    "ip link set {nic} mtu {mtu}",
    "ip link set {nic} address 02:00:00:00:09:{host}",
    "ip link del {nic}; " + PLUG,
    "ip link set {nic} name renamed; sleep 0.05; ip link set renamed name {nic}",
    "ip link set wan master br0",
    "ip link set wan nomaster",
    "ip addr add 10.{vhid}.0.{host}/{prefix} dev {nic}",
    "ip addr add 10.{vhid}.0.{host}/{prefix} dev br0",
    "ip -4 addr flush dev {nic}",
    "ip -4 addr flush dev lan; ip addr add 10.1.0.100/24 dev lan",
    "ip route flush proto 112",
    "echo {bit} > /proc/sys/net/ipv4/conf/all/arp_filter",
    "echo 0 | tee /proc/sys/net/ipv4/conf/*/arp_ignore",
    f"ip link del {DEVICE}",
    f"ip link set {DEVICE} {{state}}",
    f"ip link set {DEVICE} mtu 1300",
    f"ip addr flush dev {DEVICE}",
]
"""None leaves a group on an interface that a start would not find, because it would stay there on purpose."""
VALUES = {
    "nic": ["lan", "wan", "spare"],
    "state": ["up", "up", "down"],
    "mtu": [1400, 9000],
    "host": range(10, 20),
    "vhid": [1, 2, 3],
    "prefix": [24, 25],
    "bit": [0, 1],
}


def snapshot(member):
    """What the sidecar reports, and what it has done to the kernel."""
    host = member.host.namespace
    fields = ("state", "interface", "interface_state", "source", "virtual_mac", "addresses", "demotion", "warnings")
    seen = {status["name"]: {field: status[field] for field in fields} for status in member.status()["groups"]}
    for status in seen.values():
        status["demotion"]["reasons"].sort(key=str)
    names = {}
    for link in host.ip_json("addr"):
        addresses = sorted(address["local"] for address in link["addr_info"] if address["scope"] == "global")
        seen[link["ifname"]] = link["mtu"], "UP" in link["flags"], addresses
        names[str(link["ifindex"])] = link["ifname"]
    rest = (
        "ip route show proto 112; grep -H . /proc/sys/net/ipv4/conf/*/arp_ignore /proc/sys/net/ipv4/conf/*/arp_announce"
    )
    seen["routes and sysctls"] = sorted(host.run("sh", "-c", rest, check=False).splitlines())
    # The name of a device ends with the index of its interface, which differs between hosts.
    return json.loads(re.sub(r"(?<=carp\d-)\d+", lambda index: names.get(index[0], "gone"), json.dumps(seen)))


@pytest.mark.parametrize("seed", range(int(os.environ.get("HISTORIES", "3"))))
@pytest.mark.acceptance
def test_after_any_history_a_host_is_as_after_a_fresh_start(lab, seed):
    """Two hosts that are not connected get the same changes.

    The sidecar of one runs meanwhile, and that of the other starts afterwards.
    """
    chance = random.Random(seed)
    history = [
        chance.choice(CHANGES).format(**{name: chance.choice(values) for name, values in VALUES.items()})
        for _ in range(25)
    ]
    print(*history, sep="\n")
    veteran, fresh = (Sidecar(lab, lab[name], GROUPS) for name in "ab")
    for member in (veteran, fresh):
        member.host.namespace.run("sh", "-c", "; ".join(PLUG.format(nic=nic) for nic in VALUES["nic"]))
        member.host.namespace.ip(
            "link del eth0",
            "link add br0 up type bridge",
            "addr add 10.1.0.1/24 dev lan",
            "addr add 10.2.0.1/24 dev wan",
        )
    veteran.start().wait_state("MASTER")
    paced = [f"{change}; sleep {chance.choice([0, 0, 0.02, 0.3])}" for change in history]
    veteran.host.namespace.run("sh", "-c", "\n".join(paced), check=False)
    fresh.host.namespace.run("sh", "-c", "\n".join(history), check=False)
    veteran.status()  # It has seen all changes when it answers.
    veteran.request("undemote")  # It has saved its state when it answers.
    # A restart knows the last subnets.
    shutil.copytree(veteran.state_dir, fresh.state_dir, ignore=shutil.ignore_patterns("routes*", "*.new"))
    fresh.start()

    def is_alike():
        waits = any(
            status["state"] == "BACKUP" and not status["demotion"]["excluded"] for status in fresh.status()["groups"]
        )
        return not waits and snapshot(veteran) == snapshot(fresh)

    try:
        wait_until(is_alike, 30, "both hosts are alike", every_s=0.5)
    except LabError as error:
        assert snapshot(veteran) == snapshot(fresh), veteran.log()
        error.add_note(f"{fresh.status()['groups']}\n{fresh.log()}")
        raise
    assert "internal error" not in veteran.log()
