"""Without any setting, the connections that a backup accepts in a pause of the master continue after its return."""

import socket
import struct
import sys

import pytest

from lab.hosts import relays
from lab.hosts.draining import LOCAL, add_router, ruleset, running_servers, wait_no_leftovers
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, hand_over, wait_master
from lab.traffic.silent_clients import LIMIT_S, Clients, ask, serve, wait_outcome, wait_rules

pytestmark = pytest.mark.needs("netns", "nft")

CHANGED = """
import runpy, sys
%s
sys.argv = sys.argv[3:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""
SHORT_LIMIT = "from carp_sidecar.clients.draining import relay; relay.LIMIT_S = 3"
POOR_KERNEL = "from lab.programs.poor_kernel import misspell; misspell(%r)"
AS_RELEASE_0_11 = "from carp_protocol.settings import caveats; caveats.relays = lambda _: False"
FOREIGN_SOURCES = """table bridge guard { chain on { type filter hook forward priority 0
    iifname { "%s", "%s" } ip saddr 10.77.0.200 drop; }; }"""


@pytest.fixture
def clients(lab):
    with serve(lab["a"].namespace, "a"), serve(lab["b"].namespace, "b"), Clients(lab.client.namespace) as opened:
        yield opened


def start_changed(lab, **changes):
    """Start a and then b, each after the Python statement with its name."""
    members = []
    for name in "ab":
        member = Sidecar(lab, lab[name], [group(addresses=LOCAL, **STEADY | {"reset_after": "9s"})])
        statement = f"sys.path.append({str(__file__).rpartition('/netns/')[0]!r}); {changes.get(name, 'pass')}"
        members.append(member.start(under=[sys.executable, "-c", CHANGED % statement]))
        wait_master(*members)
        wait_rules(member)
    return members


@pytest.mark.slow
@pytest.mark.parametrize("mac", ["Virtual", pytest.param("Interface", marks=pytest.mark.acceptance)])
def test_the_connections_to_programs_and_containers_continue_through_two_pauses(lab, mac):
    lab.switch.run("nft", FOREIGN_SOURCES % (lab["a"].port().device, lab["b"].port().device))
    with running_servers(lab, "ab"), Clients(lab.client.namespace) as clients:
        a, b = relays.start(lab, mac_address=mac)
        first = relays.check_pause(lab, clients, a, b)
        second = relays.check_pause(lab, clients, a, b)
        assert "".join(map(ask, first)) == "bbBB"
        for connection in first + second:
            assert ask(connection, b"bye") == ""
            connection.close()
        relays.wait_ended(a, b)
        wait_no_leftovers(b.host)


@pytest.mark.slow
def test_no_host_makes_a_conntrack_entry_and_a_client_can_reuse_its_port(lab, clients):
    a, b = relays.start(lab, addresses=LOCAL)
    assert "kubecarp-draining" not in ruleset(a.host) + ruleset(b.host)
    reused, _ = relays.check_pause(lab, clients, a, b, LOCAL)
    assert [relays.conntrack_entries(member.host) for member in (a, b)] == [0, 0]
    place = reused.getsockname()
    reused.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    reused.close()
    with lab.client.namespace.call(socket.create_connection, (VIP4, 80), LIMIT_S, place) as again:
        assert ask(again) == "a"


@pytest.mark.acceptance
def test_the_connections_continue_after_a_lost_carrier(lab, clients):
    a, b = relays.start(lab, addresses=LOCAL)
    lab.unplug(a.host)
    b.wait_state("MASTER", LIMIT_S)
    interim = [clients.connect(address) for address in LOCAL]
    lab.heal(a.host)
    wait_master(a, b)
    assert list(map(ask, interim)) == ["b", "b"]


@pytest.mark.acceptance
def test_a_handshake_may_complete_after_the_return(lab, clients):
    a, b = relays.start(lab, addresses=LOCAL)
    client = lab.client.namespace
    only_syn = "table inet far { chain out { type filter hook output priority 0; tcp flags ! syn drop; }; }"
    with relays.paused(lab, a, b):
        client.run("nft", only_syn)
        opened = [clients.enter_context(client.call(socket.create_connection, (one, 80), LIMIT_S)) for one in LOCAL]
    client.run("nft", "delete table inet far")
    assert list(map(ask, opened)) == ["b", "b"]


@pytest.mark.acceptance
def test_a_download_adapts_to_a_narrow_link_after_the_return(lab, clients):
    far = add_router(lab, "ab")
    a, b = relays.start(lab, addresses=LOCAL)
    lab.client.namespace.ip(*(f"route add {one} dev eth1 mtu lock 1300" for one in ("10.78.0.2", "fd78::2")))
    lab["b"].namespace.ip("link set eth0 gso_max_segs 1")
    with Clients(far.namespace) as distant:
        for connection in relays.check_pause(lab, distant, a, b, LOCAL):
            connection.send(b"downloads")
            assert len(connection.makefile("rb").read(100_000)) == 100_000


@pytest.mark.slow
def test_the_limit_resets_the_rest_and_spares_the_clients_of_the_master(lab, clients):
    a, b = start_changed(lab, b=SHORT_LIMIT)
    own = clients.connect(VIP4)
    with relays.paused(lab, a, b):
        silent = [client for address in LOCAL for client in clients.open(address, ["waits"])]
    wait_outcome(silent, "reset")
    b.wait_logged("the limit of 3s was over")
    relays.wait_ended(a, b)
    assert ask(own) == "a"


@pytest.mark.acceptance
def test_a_client_on_the_interim_master_is_reset_while_the_relay_goes_on(lab, clients):
    a, b = relays.start(lab, addresses=LOCAL, reset_after="6s")
    with Clients(b.host.namespace) as local:
        with relays.paused(lab, a, b):
            relayed = clients.connect(VIP4)
            silent = local.open(VIP4, ["waits"])
        wait_outcome(silent, "reset")
    assert ask(relayed) == "b"


@pytest.mark.slow
def test_a_kernel_without_dup_relays_with_the_target_tee(lab, clients):
    a, b = start_changed(lab, **dict.fromkeys("ab", POOR_KERNEL % ["dup"]))
    relays.check_pause(lab, clients, a, b, LOCAL)


@pytest.mark.acceptance
@pytest.mark.parametrize("name", "ab")
@pytest.mark.parametrize("change", [AS_RELEASE_0_11, POOR_KERNEL % ["dup", "TEE"]], ids=["old", "cannot copy"])
def test_the_clients_are_reset_if_one_host_cannot_relay(lab, clients, name, change):
    a, b = start_changed(lab, **{name: change})
    own = clients.connect(VIP4)
    with relays.paused(lab, a, b):
        silent = [client for address in LOCAL for client in clients.open(address, ["waits"])]
    wait_outcome(silent, "reset")
    relays.wait_ended(a, b)
    assert (ask(own), '"level": "warning", "logger": "carp_sidecar.clients"' in a.log() + b.log()) == ("a", False)


@pytest.mark.acceptance
def test_a_handover_relays_nothing(lab, clients):
    a, b = relays.start(lab, addresses=LOCAL)
    silent = clients.open(VIP4, ["waits"])
    hand_over(a, b)
    wait_outcome(silent, "reset")
    assert "kubecarp-draining" not in ruleset(a.host) + ruleset(b.host)


@pytest.mark.acceptance
def test_a_client_that_only_a_policy_rule_reaches_is_reset_and_does_not_hang(lab):
    far = add_router(lab, "ab")
    for number, name in enumerate("ab", 2):
        lab[name].namespace.ip(
            "link add management up type veth peer name other",
            "link set other up",
            f"address add 10.99.0.{number}/24 dev management",
            "route replace default via 10.99.0.1",
            "route add 10.77.0.0/24 dev eth0 table 100",
            f"route add default via {lab.client.address()} table 100",
            "rule add from 10.77.0.0/24 lookup 100",
        )
    with serve(lab["a"].namespace, "a"), serve(lab["b"].namespace, "b"), Clients(far.namespace) as clients:
        a, b = relays.start(lab, addresses=LOCAL)
        with relays.paused(lab, a, b):
            connection = clients.connect(VIP4)
            assert ask(connection) == "b"
        connection.settimeout(15)
        assert ask(connection) in ("ConnectionResetError", "BrokenPipeError")
