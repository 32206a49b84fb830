"""When connections cannot drain, their clients are reset as without ``drain_for``, and nothing stays in the kernel.

The limit is an hour in these tests, so a client that is reset was not reset because the time was up.
"""

import contextlib
import operator
import signal
import socket
import struct
import time
from types import SimpleNamespace

import pytest

from lab.hosts.draining import (
    ADDRESSES,
    LOCAL,
    PATIENT,
    leftovers,
    ruleset,
    running_servers,
    start,
    wait_draining,
    wait_in_ruleset,
    wait_no_leftovers,
)
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, group, hand_over, wait_master
from lab.sampling import in_ci
from lab.traffic.silent_clients import LIMIT_S, STRICT_FIREWALL, Clients, ask, wait_copied, wait_outcome

pytestmark = pytest.mark.needs("netns", "nft")

RESET_AFTER_MS = 3000
NOTRACK = """table inet raw {
    chain in { type filter hook prerouting priority raw; notrack; }
    chain out { type filter hook output priority raw; notrack; }
}"""
NO_UNTRACKED_OUTPUT = """table inet wall { chain out { type filter hook output priority 0
    meta l4proto tcp ct state untracked drop; }; }"""


@pytest.fixture
def clients(lab):
    lab.client.namespace.run("nft", STRICT_FIREWALL)
    with running_servers(lab, "ab"), Clients(lab.client.namespace) as opened:
        yield opened


def segments_in(connection):
    """The field tcpi_segs_in of TCP_INFO."""
    return struct.unpack_from("I", connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 144), 140)[0]


@contextlib.contextmanager
def tickled(connections):
    """After a handover in the body, wait until the new master has tickled these clients, and they are idle again.

    A client that replies to a late tickle while the rules are gone is rightly reset.
    """
    before = list(map(segments_in, connections))
    yield
    wait_until(lambda: all(map(operator.gt, map(segments_in, connections), before)), LIMIT_S, "all were tickled")

    def are_idle():
        counts = list(map(segments_in, connections))
        time.sleep(2)
        return counts == list(map(segments_in, connections))

    wait_until(are_idle, LIMIT_S, "no more tickles arrive")


def open_all(clients, backup, addresses=ADDRESSES):
    opened = [client for address in addresses for client in clients.open(address)]
    wait_copied(backup, len(opened))
    return opened


def check(lab, **fields):
    """Return the settings for a health check that fails on a host once the file ``bad-HOST`` exists."""
    command = ["sh", "-c", f"! test -e {lab.directory}/bad-$(uname -n)"]
    timing = {"period": "200ms", "timeout": "10s", "failure_threshold": 1}
    return {"health_checks": [{"name": "server", "exec": {"command": command}} | timing | fields]}


def drop(lab, host, sources):
    """Let the switch drop the TCP segments with these source addresses that come from the port of a host."""
    port = f'iifname "{host.port().device}" meta l4proto tcp'
    rules = "; ".join(f"{port} {'ip6' if ':' in one else 'ip'} saddr {one} drop" for one in sources)
    lab.switch.run("nft", f"table bridge guard {{ chain on {{ type filter hook forward priority 0; {rules}; }}; }}")


def client_addresses(lab):
    return [lab.client.address(version) for version in (4, 6)]


def wait_reset(opened, goal, since):
    wait_outcome(opened, "reset")
    took_ms = 1000 * (max(client.ended_at for client in opened) - since)
    print(f"reset after {took_ms:.0f} ms")
    goal("the last client is reset", took_ms, limit_ms=RESET_AFTER_MS)


BROKEN_PATHS = {
    "filtered-replies": lambda pair: drop(pair.lab, pair.a.host, ADDRESSES),
    "filtered-passed": lambda pair: drop(pair.lab, pair.b.host, client_addresses(pair.lab)),
    "filtered-returns": lambda pair: drop(pair.lab, pair.a.host, client_addresses(pair.lab)),
    "firewall": lambda pair: pair.a.host.namespace.run("nft", NO_UNTRACKED_OUTPUT),
    "notrack": lambda pair: pair.a.host.namespace.run("nft", NOTRACK),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("path", in_ci(BROKEN_PATHS, "filtered-replies", "filtered-returns", "notrack"))
def test_a_path_that_is_broken_from_the_start(lab, clients, goal, path):
    a, b = start(lab)
    opened = open_all(clients, b, LOCAL if path == "notrack" else ADDRESSES)
    BROKEN_PATHS[path](SimpleNamespace(lab=lab, a=a, b=b))
    began = time.monotonic()
    hand_over(a, b)
    wait_reset(opened, goal, began)
    assert "a switch or a firewall drops packets" in wait_draining(a, "Idle")["reason"]
    wait_no_leftovers(a.host)


def remove_setting(member):
    member.configure([group(addresses=ADDRESSES, **STEADY)])
    member.request("reload")


ENDS = {
    "filtered-replies": BROKEN_PATHS["filtered-replies"],
    "filtered-passed": BROKEN_PATHS["filtered-passed"],
    "death": lambda pair: pair.lab.kill(pair.a.host),
    "stop": lambda pair: pair.a.signal(signal.SIGTERM),
    "crash": lambda pair: pair.a.crash(),
    "hang": lambda pair: pair.a.freeze(),
    "deposed": lambda pair: (pair.lab.directory / "bad-a").touch(),
    "resigned": lambda pair: pair.a.request("resign", group="web"),
    "setting-removed": lambda pair: remove_setting(pair.a),
    "setting-removed-on-master": lambda pair: remove_setting(pair.b),
}


@pytest.mark.slow
@pytest.mark.parametrize("end", in_ci(ENDS, "filtered-passed", "death", "deposed", "setting-removed"))
def test_a_fault_during_the_draining(lab, clients, goal, end):
    a, b = start(lab, **check(lab, demotion="Exclude"))
    opened = open_all(clients, b)
    hand_over(a, b)
    time.sleep(3)
    assert {client.outcome for client in opened} == {"hangs"}, "all still wait for their server"
    began = time.monotonic()
    ENDS[end](SimpleNamespace(lab=lab, a=a, b=b))
    wait_reset(opened, goal, began)
    if end == "hang":
        a.thaw()
    if end != "death":
        wait_no_leftovers(a.host)
    wait_until(lambda: "dup to" not in ruleset(b.host), LIMIT_S, "the master passes nothing on")


@pytest.mark.slow
def test_a_host_whose_check_times_out_stops_draining(lab, clients):
    hangs = {"command": ["sh", "-c", f"! test -e {lab.directory}/bad-$(uname -n) || sleep 60"]}
    a, b = start(lab, **check(lab, exec=hangs, timeout="2s") | PATIENT)
    opened = open_all(clients, b)
    hand_over(a, b)
    wait_draining(a, "Draining", connections=len(opened))
    (lab.directory / "bad-a").touch()
    wait_outcome(opened, "reset")
    wait_draining(a, "Idle", reset=len(opened), reason="the health check server timed out")


@pytest.mark.slow
def test_a_graceful_stop_that_fails_the_health_check_ends_no_draining(lab, clients):
    a, b = start(lab, **check(lab) | PATIENT)
    connections = [clients.connect(address) for address in ADDRESSES]
    hand_over(a, b)
    (lab.directory / "bad-a").touch()
    a.wait_for(lambda status: status["health_checks"][0]["passing"] is False, "the check fails", LIMIT_S)
    time.sleep(1.5)
    assert "".join(map(ask, connections)) == "aaAA"
    wait_draining(a, "Draining", connections=4, reset=0)


@pytest.mark.slow
def test_the_limit_resets_the_rest(lab, clients):
    a, b = start(lab, drain_for="2s")
    opened = open_all(clients, b)
    began = time.monotonic()
    hand_over(a, b)
    wait_outcome(opened, "reset")
    assert min(client.ended_at for client in opened) > began + 2
    wait_draining(a, "Idle", reset=len(opened), reason="the limit of 2s was over")
    wait_no_leftovers(a.host)
    assert "ESTABLISHED" not in a.host.namespace.run("conntrack", "-L", "--dst-nat")


@pytest.mark.slow
@pytest.mark.parametrize("host", "ab")
def test_the_rules_return_after_a_flush(lab, clients, host):
    a, b = start(lab, reset_after="1m")
    old = [clients.connect(address) for address in LOCAL]
    wait_copied(b, 2)
    with tickled(old):
        hand_over(a, b)
        wait_draining(a, "Draining", connections=2)
    lab[host].namespace.run("nft", "flush ruleset")
    for family in "ip", "ip6":  # Each has its own transaction.
        wait_in_ruleset(lab[host], f"table {family} kubecarp-draining")
    assert list(map(ask, old)) == ["a", "a"]


@pytest.mark.slow
def test_the_status_counts_the_connections_that_a_flush_on_the_master_has_reset(lab, clients):
    a, b = start(lab, **PATIENT)
    sending, idle = ([clients.connect(address) for address in LOCAL] for _ in range(2))
    wait_copied(b, 4)
    with tickled(sending + idle):
        hand_over(a, b)
        wait_draining(a, "Draining", connections=4)
    b.freeze()
    b.host.namespace.run("nft", "flush ruleset")
    assert set(map(ask, sending)) == {"ConnectionResetError"}
    b.thaw()
    assert "another program had removed" in wait_draining(a, "Draining", connections=2, reset=2)["reason"]
    assert list(map(ask, idle)) == ["a", "a"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "removal",
    ["ip $family rule flush protocol 112", "ip $family route flush table 1073741936"],
    ids=["policy rules", "routes"],
)
def test_the_routing_of_a_former_master_returns(lab, clients, removal):
    """systemd-networkd removes the policy rules of other programs whenever it configures an interface."""
    a, b = start(lab, **PATIENT)
    old = [clients.connect(address) for address in LOCAL]
    hand_over(a, b)
    assert list(map(ask, old)) == ["a", "a"]
    a.host.namespace.run("sh", "-c", f"for family in -4 -6; do {removal}; done")
    assert list(map(ask, old)) == ["a", "a"]
    wait_draining(a, "Draining", connections=2, reset=0)


@pytest.mark.slow
@pytest.mark.parametrize("with_guardian", [False, True], ids=["sidecar", "with its guardian"])
def test_a_killed_daemon_leaves_nothing(lab, clients, with_guardian):
    a, b = start(lab)
    open_all(clients, b)
    hand_over(a, b)
    wait_until(lambda: "@served" in ruleset(a.host), LIMIT_S, "the draining has begun")
    if with_guardian:
        wait_until(lambda: any("route" in path.name for path in a.state_dir.iterdir()), LIMIT_S, "it is recorded")
        time.sleep(0.5)
        a.kill_all()
        a.configure([group(addresses=ADDRESSES, **STEADY)])
        a.start()
        wait_no_leftovers(a.host)
        assert "draining" not in ruleset(a.host)
    else:
        a.kill()
        assert [line for line in leftovers(a.host) if ":80 " not in line] == []
        assert "kubecarp" not in ruleset(a.host)


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "cause, reason",
    [("check", "the health check server failed"), ("resign", "this host resigned"), ("stop", "")],
)
def test_a_failed_check_and_a_stop_do_not_drain(lab, clients, goal, cause, reason):
    a, b = start(lab, **check(lab))
    opened = open_all(clients, b)
    began = time.monotonic()
    {"check": ENDS["deposed"], "resign": ENDS["resigned"], "stop": ENDS["stop"]}[cause](
        SimpleNamespace(lab=lab, a=a, b=b)
    )
    wait_reset(opened, goal, began)
    wait_no_leftovers(a.host)
    if reason:
        wait_draining(a, "Idle", reset=len(opened), reason=reason)


@pytest.mark.slow
@pytest.mark.parametrize("setting", in_ci(["hook", "routes", "authentication"], "hook"))
def test_a_group_that_cannot_drain_says_so_and_resets_its_clients(lab, clients, setting):
    (key := lab.directory / "password").touch(mode=0o600)
    key.write_text("a long password")
    value = {
        "hook": ["/bin/true"],
        "routes": [f"10.99.0.0/24 via {lab.client.address()}"],
        "authentication": {"mode": "Compatible", "key_file": str(key)},
    }[setting]
    a, b = start(lab, reset_after="3s", **{setting: value})
    opened = open_all(clients, b)
    assert "drain_for: has no effect" in a.cli("check", str(a.config_path)).stderr
    refused = a.cli("handover", "web", "--drain")
    assert (refused.returncode, a.state) == (1, "MASTER")
    assert "nothing was moved, because group web cannot drain: the setting has no effect" in refused.stderr
    hand_over(a, b)
    wait_outcome(opened, "reset")
    wait_no_leftovers(a.host)
    assert "draining" not in ruleset(a.host)


@pytest.mark.acceptance
def test_a_successor_without_drain_for_resets_the_clients(lab, clients, goal):
    a, b = start(lab)
    b.stop()
    b.configure([group(addresses=ADDRESSES, advskew=50, **STEADY)])
    b.start()
    wait_master(a, b)
    opened = open_all(clients, b)
    began = time.monotonic()
    hand_over(a, b)
    wait_reset(opened, goal, began)
    assert "no master agreed" in wait_draining(a, "Idle")["reason"]
    wait_no_leftovers(a.host)
