"""What connection draining writes into a real kernel, read back with the system's own tools."""

import asyncio
import contextlib
import math
import re
import socket
import tracemalloc
from ipaddress import ip_address

import pytest

from carp_common.family import Family
from carp_common.kernel import conntrack, ip_rules, nft_encoding, segments
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.segments import Segment
from carp_sidecar.clients.draining import census, entries, routes, rules, stale
from carp_sidecar.clients.draining import kernel as kernel_module
from carp_sidecar.clients.draining.kernel import DrainKernel
from carp_sidecar.clients.draining.state import Passed, Served, Tracked
from carp_sidecar.clients.kernel.tickles import send_tickles
from lab.hosts.hands import until

pytestmark = pytest.mark.needs("netns", "ip", "nft")

TABLES = {size: nft_encoding.Table(version.nft_family, "t") for size, version in ip_rules.VERSIONS.items()}
WORDS = {
    4: {
        "ip": "ip",
        "ttl": "ip ttl",
        "type": "ipv4_addr",
        "errors": "icmp type 3 goto unknown; icmp type 11 goto unknown; icmp type 12 goto unknown",
        "vip": "10.77.1.1",
        "host": "10.77.0.2",
        "tag": 0x0A4D0002,
    },
    6: {
        "ip": "ip6",
        "ttl": "ip6 hoplimit",
        "type": "ipv6_addr",
        "errors": "; ".join(f"icmpv6 type {kind} goto unknown" for kind in (1, 2, 3, 4)),
        "vip": "fd77::1:1",
        "host": "fd77::2",
        "tag": 2,
    },
}
TRACKING = """
add table %(ip)s t
add chain %(ip)s t tracking
add rule %(ip)s t tracking ct state new
"""
SELECTION = """
table %(ip)s t {
  chain received { type filter hook prerouting priority -180; }
  chain untracked { }
  chain unknown { }
}
table %(ip)s t {
  chain received { ct state invalid,new goto untracked; }
  chain untracked { iif lo accept; tcp flags & syn == 0 goto unknown; tcp flags ack goto unknown; %(errors)s; }
}
"""
PASSING = """
table %(ip)s t {
  set passed { type %(type)s; elements = { %(vip)s }; }
  chain received {
    tcp flags syn tcp flags ack %(ip)s daddr @passed ct status assured ct expiration <= 2m ct label set 119
    ct direction reply ct label 119 goto unknown
  }
  chain tickles { type filter hook output priority -310; meta priority ca7b:0 notrack; }
  set accepted { type %(type)s . inet_service . %(type)s . inet_service; size 65536; flags dynamic,timeout; }
  chain sent {
    type filter hook output priority -180
    ct state invalid tcp flags syn %(ip)s saddr @passed \\
      update @accepted { %(ip)s daddr . tcp dport . %(ip)s saddr . tcp sport timeout 10s }
  }
  chain unknown {
    %(ip)s saddr . tcp sport . %(ip)s daddr . tcp dport @accepted accept
    %(ip)s daddr %(vip)s %(ttl)s > 32 %(ttl)s set 32 meta priority set ca7b:0 dup to %(host)s drop
  }
  chain early {
    type filter hook prerouting priority -320
    tcp sport 9112 tcp dport 9 %(ttl)s > 8 goto probes
  }
  chain probes {
    tcp sequence %(tag)s %(ip)s saddr %(vip)s %(ip)s saddr set %(ip)s daddr %(ip)s daddr set %(vip)s \\
      %(ttl)s set 32 meta priority set ca7b:0 dup to %(host)s drop
    tcp sequence %(tag)s %(ip)s daddr %(vip)s %(ttl)s set 6 meta priority set ca7b:0 dup to %(host)s drop
  }
}
"""
SERVING = """
table %(ip)s t {
  set served { type %(type)s; elements = { %(vip)s }; }
  set probed { type %(type)s; size 65536; flags dynamic,timeout; }
  set ending { type %(type)s . inet_service . %(type)s . inet_service; size 65536; flags dynamic,timeout; }
  chain received {
    %(ttl)s 9-31 fib saddr type local goto unknown
    %(ttl)s 9-31 ct label 119 goto unknown
  }
  chain unknown { %(ip)s daddr %(vip)s %(ttl)s 9-31 meta priority set ca7b:0 dup to %(host)s drop; }
  chain known {
    type filter hook prerouting priority -140
    %(ip)s daddr != @served accept
    tcp sport 9112 tcp dport 9 %(ttl)s < 6 meta mark set 0x40000070 accept
    fib daddr type local accept
    ct state new ct label set 119
    ct state invalid,new accept
    %(ttl)s 9-31 meta l4proto tcp ct expiration <= 2m \\
      update @ending { %(ip)s saddr . tcp sport . %(ip)s daddr . tcp dport timeout 1s }
    %(ttl)s 9-31 meta mark set 0x40000070 accept
    ct label 119 accept
    ct status confirmed meta l4proto tcp meta mark set 0x40000070
  }
  chain delivered {
    type filter hook input priority -320
    tcp sport 9112 tcp dport 9 %(ttl)s < 6 update @probed { %(ip)s daddr timeout 700ms } drop
  }
  chain resets {
    type filter hook postrouting priority 290
    tcp flags rst tcp flags & ack == 0 %(ip)s daddr . tcp dport . %(ip)s saddr . tcp sport @ending drop
  }
}
"""


def packed(address):
    return ip_address(address).packed


def served(vip="10.77.1.1", master="10.77.0.2"):
    return Served((packed(vip),), 30, packed(master) if master else b"")


def with_kernel(host, work):
    """Run ``work`` with a DrainKernel in the host. Returns the lists of removals that it has recorded."""
    recorded = []

    async def run():
        kernel = DrainKernel(TABLES, recorded.append)
        try:
            await work(kernel)
        finally:
            await kernel.close()

    host.namespace.call(asyncio.run, run())
    return recorded


async def reach(kernel, *desired):
    for owner, one in enumerate(desired):
        kernel.set(owner, one)
    await kernel.settle()


def ruleset(host):
    """Return the rules without the hash that identifies them, and without those that disable a saved copy."""
    listed = host.namespace.run("nft", "--stateless", "list", "ruleset")
    listed = re.sub(r".* @genuine accept\n", "", listed)
    return re.sub(r"\tset (edition|genuine) \{.*?\n\t\}\n\n", "", listed, flags=re.DOTALL)


def routing(host):
    """Return the policy rules, routes and addresses of a draining."""
    commands = "ip -4 rule; ip -6 rule; ip route show table all; ip -o addr show lo"
    # Only a newer ``ip`` prints the protocol of an address.
    lines = re.sub(r"(?<=noprefixroute) proto \S+", "", host.namespace.run("sh", "-c", commands)).splitlines()
    ours = (line for line in lines if re.search(r"10\.77\.1\.|fd77::1:|proto 112", line))
    return sorted(" ".join(line.partition("\\")[0].split()) for line in ours)


@pytest.mark.parametrize("version", WORDS)
def test_each_role_has_the_rules_that_nft_compiles_from_their_text(lab, version):
    words = WORDS[version]
    addresses = (packed(words["vip"]),)
    roles = [
        (Tracked(addresses), TRACKING),
        (Passed(addresses, packed(words["host"])), TRACKING + SELECTION + PASSING),
        (served(words["vip"], words["host"]), TRACKING + SELECTION + SERVING),
    ]

    async def work(kernel):
        for desired, text in roles:
            lab["b"].namespace.run("nft", "-f", "-", stdin="flush ruleset\n" + text % words)
            await reach(kernel, Tracked(addresses))
            await reach(kernel, desired)
            assert ruleset(lab["a"]) == ruleset(lab["b"])
        await reach(kernel, Tracked(addresses))
        assert "hook" not in ruleset(lab["a"])

    with_kernel(lab["a"], work)
    assert ruleset(lab["a"]) == ""


def test_each_former_master_gets_its_own_ttl(lab):
    async def work(kernel):
        hosts = [bytes([10, 77, 0, number]) for number in range(2, 11)]
        await reach(kernel, *(Passed((packed("10.77.1.1"),), host) for host in hosts))
        found = re.findall(r"ip ttl > (\d+) ip ttl set \1 .* dup to 10.77.0.(\d+)", ruleset(lab["a"]))
        assert found == [(str(38 - 3 * number), str(number)) for number in range(2, 10)]
        assert len(found) == rules.MAX_FORMER_MASTERS

    with_kernel(lab["a"], work)


def test_a_change_during_a_move_keeps_the_chains_and_replaces_their_rules(lab):
    def handle():
        return re.search(r"table ip t \{ # handle \d+", lab["a"].namespace.run("nft", "-a", "list", "ruleset"))[0]

    async def work(kernel):
        await reach(kernel, served(master=None))
        assert "ip daddr 10.77.1.1 ip ttl 9-31 drop" in ruleset(lab["a"])
        before = handle()
        await reach(kernel, served("10.77.1.2"))
        assert (handle(), "10.77.1.1" in ruleset(lab["a"])) == (before, False)

    with_kernel(lab["a"], work)


def test_a_former_master_has_routes_until_it_ends_and_records_their_removal_first(lab):
    table = "1073741936 proto 112"

    async def work(kernel):
        await reach(kernel, served(), served("fd77::1:1", "fd77::2"))
        assert routing(lab["a"]) == [
            "1: lo inet 10.77.1.1/32 scope host deprecated dynamic noprefixroute lo",
            f"32000: from 10.77.1.1 to 10.77.1.1 lookup {table}",
            f"32000: from all fwmark 0x40000070 lookup {table}",
            f"32000: from all fwmark 0x40000070 lookup {table}",
            f"32000: from fd77::1:1 to fd77::1:1 lookup {table}",
            f"local 10.77.1.1 dev lo table {table} scope host",
            f"local fd77::1:1 dev lo table {table} metric 1024 pref medium",
        ]
        (loopback,) = lab["a"].namespace.ip_json("-4", "addr", "show", "lo")
        assert 60 < loopback["addr_info"][-1]["valid_life_time"] <= 90
        await reach(kernel, served(), None)
        assert (len(routing(lab["a"])), "ip6" in ruleset(lab["a"]), kernel.problem) == (4, False, "")

    recorded = with_kernel(lab["a"], work)
    assert routing(lab["a"]) == []
    assert [len(removals) for removals in recorded] == [7, 7, 7, 4, 4, 0]


def test_rules_that_another_program_removes_return_and_intact_ones_stay(lab):
    async def work(kernel):
        await reach(kernel, served())
        written = ruleset(lab["a"])
        lab["a"].namespace.run("nft", "flush ruleset")
        kernel.review_tables()
        await until(lambda: ruleset(lab["a"]) == written)
        before = lab["a"].namespace.run("nft", "-a", "list", "table", "ip", "t")
        await reach(kernel, served(), Tracked((packed("fd77::1:1"),)))
        assert lab["a"].namespace.run("nft", "-a", "list", "table", "ip", "t") == before

    with_kernel(lab["a"], work)


def test_lost_rules_count_as_restored_only_when_both_families_have_them(lab, monkeypatch):
    build = rules.build

    async def work(kernel):
        during_writes = []

        def note_and_build(*arguments):
            during_writes.append(kernel.restored_at)
            return build(*arguments)

        await reach(kernel, *(Passed((packed(one["vip"]),), packed(one["host"])) for one in WORDS.values()))
        written = ruleset(lab["a"])
        assert kernel.restored_at == -math.inf
        monkeypatch.setattr(rules, "build", note_and_build)
        lab["a"].namespace.run("nft", "flush ruleset")
        kernel.review_tables()
        await until(lambda: math.isfinite(kernel.restored_at))
        assert (during_writes, ruleset(lab["a"])) == ([math.inf, math.inf], written)

    with_kernel(lab["a"], work)


@pytest.mark.parametrize("version", WORDS)
def test_a_tickle_makes_no_connection_known_to_a_master_that_has_only_the_rules_of_draining(lab, version):
    vip = packed(lab["a"].address(version))
    silent_client = packed({4: "10.77.0.77", 6: "fd77::77"}[version])

    def tickle(port, **options):
        key = silent_client + vip + port.to_bytes(2) + (80).to_bytes(2)
        send_tickles([(key, bytes(range(8)))], 0, with_syn=False, **options)

    async def work(kernel):
        await reach(kernel, Passed((vip,), packed(WORDS[version]["host"])))
        tickle(40000)
        tickle(40001, tracked=True)
        listed = lab["a"].namespace.run("conntrack", "-L", "-f", f"ipv{version}", "-p", "tcp")
        assert re.findall(r"sport=80 dport=(\d+)", listed) == ["40001"]

    with_kernel(lab["a"], work)


def test_a_refused_route_is_reported_once_and_added_when_the_kernel_accepts_it(lab, monkeypatch, caplog):
    send_each = kernel_module._send_each
    refusals = []

    def refuse(_):
        refusals.append(None)
        # The kernel refuses an address with a lifetime of 0.
        send_each([[routes.encode_loopback_add(ip_address("10.77.1.9"), 0)]])

    async def work(kernel):
        monkeypatch.setattr(kernel_module, "_send_each", refuse)
        await reach(kernel, served())
        await until(lambda: len(refusals) > 2)
        assert kernel.problem == "the kernel refuses the rules (Invalid argument)"
        monkeypatch.undo()
        await until(lambda: not kernel.problem)
        assert len(routing(lab["a"])) == 4

    with_kernel(lab["a"], work)
    assert caplog.text.count("connections cannot drain") == 1


def test_rules_are_pending_until_the_kernel_has_accepted_or_refused_them(lab, monkeypatch):
    def refuse(*_):
        raise OSError(22, "Invalid argument")

    async def work(kernel):
        first, second = (Passed((packed("10.77.1.1"),), packed(host)) for host in ("10.77.0.2", "10.77.0.3"))
        kernel.set("first", first)
        assert kernel.is_pending(first)
        await kernel.settle()
        assert (kernel.is_pending(first), kernel.is_pending(second)) == (False, True)
        monkeypatch.setattr(rules, "build", refuse)
        kernel.set("second", second)
        await until(lambda: not kernel.is_pending(second))
        assert kernel.problem

    with_kernel(lab["a"], work)


def test_rules_are_pending_again_while_a_write_that_has_begun_removes_them(lab):
    async def work(kernel):
        passed = Passed((packed("10.77.1.1"),), packed("10.77.0.2"))
        await reach(kernel, passed)
        kernel.set(0, None)
        while kernel.has_move:  # noqa: ASYNC110  The write begins in one of the next iterations.
            await asyncio.sleep(0)
        kernel.set(0, passed)
        assert kernel.is_pending(passed)
        await kernel.settle()
        assert not kernel.is_pending(passed)

    with_kernel(lab["a"], work)


def test_a_refusal_has_the_error_number_of_the_kernel(lab):
    without_lifetime = routes.encode_loopback_add(ip_address("10.77.1.9"), 0)
    with pytest.raises(OSError, match="Errno 22"):
        lab["a"].namespace.call(kernel_module._send_each, [[without_lifetime]])


def test_a_kernel_without_dup_gets_the_rules_with_tee(lab, monkeypatch):
    build = rules.build

    def build_without_dup(table, desired, copier):
        if copier is ip_rules.Copier.DUP:
            raise FileNotFoundError
        return build(table, desired, copier)

    async def work(kernel):
        await reach(kernel, served(master=None))  # These rules copy nothing, so any kernel accepts them.
        assert (kernel.problem, "@served" in ruleset(lab["a"])) == ("", True)

    monkeypatch.setattr(rules, "build", build_without_dup)
    with_kernel(lab["a"], work)


def test_a_probe_comes_from_the_virtual_ip_and_names_its_sender():
    vip, client, own = map(packed, ("10.77.1.1", "10.77.0.100", "10.77.0.2"))
    assert rules.probe(vip, client, own)[:5] == (vip, 9112, client, 9, WORDS[4]["tag"])


@pytest.mark.parametrize("client, vip", [("10.77.0.100", "10.77.1.1"), ("fd77::100", "fd77::1:1")])
def test_an_added_connection_is_established_in_both_directions(lab, client, vip):
    original = conntrack.Direction(socket.IPPROTO_TCP, packed(client), 40000, packed(vip), 80)
    second = original._replace(source_port=40001)

    def add_and_list():
        netfilter = Netfilter()
        try:
            conntrack.add_established(netfilter, [original, original, second])
            return sorted(conntrack.connections(netfilter, hints=[packed(vip)]))
        finally:
            netfilter.close()

    first, last = lab["a"].namespace.call(add_and_list)
    assert (first.original, last.original) == (original, second)
    assert first.reply == (socket.IPPROTO_TCP, packed(vip), 80, packed(client), 40000)
    assert first.tcp_state == conntrack.ESTABLISHED
    assert first.status & conntrack.ASSURED
    assert first.status & conntrack.SEEN_REPLY


def test_an_added_connection_passes_segments_outside_the_window_that_conntrack_has_seen(lab):
    client, server = (packed("10.77.0.100"), 40000), (packed("10.77.1.1"), 80)
    exchange = [Segment(*client, *server, 1000, 5000), Segment(*server, *client, 5000, 1000)]
    exchange += [segment._replace(sequence=2**30) for segment in exchange]
    counting = "table ip t { chain out { type filter hook output priority 0; ct state established counter; }; }"
    lab["a"].namespace.run("nft", "-f", "-", stdin=counting)

    def add_and_send():
        with contextlib.closing(Netfilter()) as netfilter:
            conntrack.add_established(netfilter, [conntrack.Direction(socket.IPPROTO_TCP, *client, *server)])
        segments.send(Family.IPV4, exchange, via=packed("10.77.0.2"))

    lab["a"].namespace.call(add_and_send)
    assert "counter packets 4 " in lab["a"].namespace.run("nft", "list", "ruleset")


def add_closed_entries(monkeypatch, vip, count):
    """Add the conntrack entries that ``count`` closed connections leave behind."""
    originals = (conntrack.Direction(6, packed("10.77.0.200"), 1024 + number, vip, 80) for number in range(count))
    with monkeypatch.context() as patch, contextlib.closing(Netfilter()) as netfilter:
        patch.setattr(conntrack, "ESTABLISHED", conntrack.TIME_WAIT)
        conntrack.add_established(netfilter, originals)


def count_entries(vip):
    with contextlib.closing(Netfilter()) as netfilter:
        return sum(1 for _ in entries.entries_at(netfilter, [vip]))


@pytest.mark.slow
def test_closed_connections_cost_a_census_and_a_cleanup_no_memory(lab, monkeypatch):
    vip = packed("10.77.0.100")
    monkeypatch.setattr(entries, "_BATCH_SIZE", 50)

    def scan():
        add_closed_entries(monkeypatch, vip, 2000)
        before = count_entries(vip)
        tracemalloc.start()
        try:
            census._search([vip], [vip])
            entries.delete_stale([entries.Cleanup([vip], lambda *_: stale.Action.DELETE_IF_SERVED)])
            return before, count_entries(vip), tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    before, after, peak_bytes = lab["a"].namespace.call(scan)
    assert (before, after) == (2000, 0)
    assert peak_bytes < 700_000, "all entries together need twice as much"


def test_a_cleanup_that_is_cancelled_deletes_nothing_more(lab, monkeypatch):
    vip = packed("10.77.0.100")

    def cancel(*_):
        cleanup.is_cancelled = True
        return stale.Action.DELETE

    def scan():
        add_closed_entries(monkeypatch, vip, 3)
        entries.delete_stale([cleanup])
        return count_entries(vip)

    cleanup = entries.Cleanup([vip], cancel)
    assert (lab["a"].namespace.call(scan), cleanup.is_cancelled) == (3, True)
