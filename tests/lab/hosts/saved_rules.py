"""Saves the rule set of a host as an administrator does, and loads it as the next boot does.

The checks run on this machine's kernel, and on Debian's in ``lab.programs.old_kernel``.
"""

import itertools
import re
import socket
from functools import partial

from lab.hosts import relays
from lab.hosts.draining import LOCAL, ruleset, start, wait_in_ruleset
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import CALM, VIP4, VIP6, Sidecar, group, hand_over
from lab.programs.detour_tables import load_all_tables
from lab.traffic.silent_clients import Clients, serve

WAIT_S = 30
_BASE_CHAIN = re.compile(r"hook .*\n\s*(.*)")
_numbers = itertools.count()


def boot_with_rules_of(lab, host, nft=("nft",)):
    """Return a new host without interfaces, which has loaded the rule set that ``host`` has now."""
    saved = host.namespace.run(*nft, "list ruleset")
    booted = lab.host(f"booted{next(_numbers)}")
    booted.namespace.run(*nft, "-f", "-", stdin=saved)
    tables = [line.removesuffix(" {") for line in saved.splitlines() if line.startswith("table ")]
    assert booted.namespace.run(*nft, "list tables").splitlines() == tables != []
    for table in re.findall(r"^table \w+ kubecarp.*?^}", saved, re.MULTILINE | re.DOTALL):
        assert all(first.endswith("!= @genuine accept") for first in _BASE_CHAIN.findall(table)), table
    return booted


def assert_serves(lab, booted, addresses=(VIP4, VIP6)):
    """Give a host these addresses in a network of its own. It must answer ARP, and accept a connection."""
    client = lab.host(f"client{next(_numbers)}").namespace
    booted.namespace.ip(f"link add eth0 up type veth peer name eth0 netns {client.pid}")
    client.ip("link set eth0 up", "address add 10.77.0.9/24 dev eth0", "address add fd77::9/64 dev eth0 nodad")
    for address in addresses:
        family, suffix = (socket.AF_INET6, "64 nodad") if ":" in address else (socket.AF_INET, "24")
        booted.namespace.ip(f"address add {address}/{suffix} dev eth0")
        with booted.namespace.call(partial(socket.create_server, (address, 80), family=family)):
            client.call(socket.create_connection, (address, 80), WAIT_S).close()


def check_fence(lab, nft=("nft",), interface="br0", **fields):
    """Save as a master, while the master hangs, and after its lease has become endless again."""
    host = lab["a"]
    host.namespace.run("ip", "link", "add", interface, "up", "type", "bridge")
    for address in "10.77.0.50/24", "fd77::50/64":
        host.namespace.run("ip", "address", "add", address, "dev", interface)
    host.namespace.run("ip", "address", "flush", "dev", "eth0")
    host.namespace.run("ip", "link", "set", "eth0", "master", interface)
    settings = {"addresses": [VIP4, VIP6], "interface": interface, "host_ports": "Closed"} | CALM | fields
    member = Sidecar(lab, host, [group(**settings)]).start()
    member.wait_state("MASTER", WAIT_S)
    wait_in_ruleset(host, "@closed4")
    boot_with_rules_of(lab, host, nft)
    member.wait_advert_sent()
    member.freeze()

    def is_silent():
        return ", 0 received" in lab.client.namespace.run("ping", "-c1", "-W1", VIP4, check=False)

    wait_until(is_silent, WAIT_S, "the fence silences the master")
    assert_serves(lab, boot_with_rules_of(lab, host, nft))
    member.thaw()
    wait_until(lambda: not is_silent(), WAIT_S, "the master answers again")
    member.request("resign", group="web")
    wait_until(lambda: VIP4 not in host.held_addresses(), WAIT_S, "the addresses are gone")
    boot_with_rules_of(lab, host, nft)


def check_detour(lab, nft=("nft",)):
    lab["b"].namespace.call(load_all_tables)
    boot_with_rules_of(lab, lab["b"], nft)


def check_draining(lab, nft=("nft",)):
    with serve(lab["a"].namespace, "a"), Clients(lab.client.namespace) as clients:
        a, b = start(lab, addresses=LOCAL, reset_after="1m")
        for address in LOCAL:
            clients.connect(address)
        hand_over(a, b)
        for member in a, b:
            wait_until(lambda: ruleset(member.host).count("chain unknown") == 2, WAIT_S, "both families drain", 0.1)  # noqa: B023
            assert_serves(lab, boot_with_rules_of(lab, member.host, nft))


def check_relay(lab, nft=("nft",)):
    with serve(lab["a"].namespace, "a"), serve(lab["b"].namespace, "b"), Clients(lab.client.namespace) as clients:
        a, b = relays.start(lab, addresses=LOCAL)
        with relays.paused(lab, a, b):
            boot_with_rules_of(lab, b.host, nft)  # It holds its resets.
        relays.check_pause(lab, clients, a, b, LOCAL)
        for member in a, b:
            assert_serves(lab, boot_with_rules_of(lab, member.host, nft))


def check_all():
    for check in check_fence, check_detour, check_draining, check_relay:
        with Lab.simple(2) as lab:
            check(lab)
