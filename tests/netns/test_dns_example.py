"""The example for two DNS servers, with real dnsmasq, Unbound and BIND. ``pytest -s`` shows the measured times.

The tests in tests/acceptance paste the commands of the guide, also for containers.
"""

import re
import signal
import time
import tomllib
from functools import partial

import pytest

from lab.documentation import ROOT
from lab.hosts.dns import (
    ANSWER,
    CHANGE_S,
    NAMES,
    PAGE,
    UNBOUND_SETTINGS,
    VIP,
    SteadyClient,
    dns_network,
    guide_group,
    program,
    resolves,
    start_bind,
    start_dnsmasq,
    start_forwarding_dnsmasq,
    start_sidecars,
    start_unbound,
    wait_healthy,
    wait_settled,
)
from lab.hosts.sidecar import STEADY, Sidecar, hand_over, wait_master

pytestmark = [pytest.mark.needs("netns", "machines"), pytest.mark.slow]

SERVERS = {"dnsmasq": start_forwarding_dnsmasq, "unbound": start_unbound, "bind": start_bind}
UNANSWERED = "clients may get no answer"


def start_dnsmasq_with(*options):
    return lambda lab, name: start_forwarding_dnsmasq(lab, name, *options)


def start_wildcard_unbound(lab, name):
    settings = UNBOUND_SETTINGS.replace("interface-automatic: yes", "interface: 0.0.0.0\ninterface: ::0")
    return start_unbound(lab, name, settings)


def start_behind_firewall(lab, name):
    rule = "iifname != lo meta l4proto { tcp, udp } th dport 53 drop"
    lab[name].namespace.run(
        "nft", f"table inet filter {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"
    )
    return start_forwarding_dnsmasq(lab, name)


def start_pair(lab, start_server, **fields):
    """Start both servers, and then kubecarp with the guide's file. Return the master and the backup."""
    for name in NAMES:
        start_server(lab, name)
    return start_sidecars(lab, guide_group(**fields))


def wait_virtual_ips_pass(backup):
    backup.wait_for(
        lambda status: all(check["passing"] for check in status["virtual_ip_checks"]),
        "its checks pass at the virtual IPs",
        timeout_s=CHANGE_S,
    )


def test_a_client_gets_its_answer_after_the_server_stops_and_after_the_master_dies():
    group = guide_group(**STEADY)
    for check in group["health_checks"]:
        check["timeout"] = "10s"  # The machine may be busy.
    with dns_network() as lab, SteadyClient(lab) as client:
        servers = {name: start_forwarding_dnsmasq(lab, name) for name in NAMES}
        first, second = start_sidecars(lab, group)
        assert resolves(lab)

        with client.outage("a stop"):
            servers[first.host.name].terminate()
            wait_master(second, first, timeout_s=CHANGE_S)
        assert resolves(lab, options="use-vc")

        start_forwarding_dnsmasq(lab, first.host.name)
        wait_healthy(first)
        with client.outage("a death, with slow adverts"):
            lab.kill(second.host)


@pytest.mark.acceptance
@pytest.mark.parametrize("server", SERVERS)
def test_the_address_leaves_a_stopped_server_a_hung_server_and_a_dead_host(server):
    with dns_network() as lab, SteadyClient(lab) as client:
        processes = {name: SERVERS[server](lab, name) for name in NAMES}
        sidecars = master, backup = start_sidecars(lab, guide_group())
        wait_virtual_ips_pass(backup)
        for fault in signal.SIGTERM, signal.SIGSTOP:
            process = processes[master.host.name]
            with client.outage(f"{server}, {fault.name}"):
                process.send_signal(fault)
                wait_master(backup, master, timeout_s=CHANGE_S)
            assert resolves(lab, options="use-vc")
            process.kill()
            process.wait()
            processes[master.host.name] = SERVERS[server](lab, master.host.name)
            master, backup = wait_settled(sidecars)
        wait_virtual_ips_pass(backup)
        with client.outage(f"{server}, death"):
            lab.kill(master.host)


@pytest.mark.acceptance
@pytest.mark.parametrize("starts_first", [True, False])
def test_auto_keeps_the_mac_of_the_interface_for_a_dnsmasq_that_names_it(starts_first):
    with dns_network() as lab, SteadyClient(lab) as client:
        start_server = start_dnsmasq_with("--interface=eth0")
        if starts_first:
            sidecars = start_pair(lab, start_server)
        else:
            sidecars = [Sidecar(lab, lab[name], [guide_group()]).start() for name in NAMES]
            time.sleep(10)
            for name in NAMES:
                start_server(lab, name)
        began = time.monotonic()
        client.wait_answers()
        print(f"answers after {time.monotonic() - began:.1f} s")
        master, backup = wait_settled(sidecars)
        with client.outage("dnsmasq with interface=eth0, handover"):
            hand_over(master, backup)
        assert [sidecar.group()["virtual_mac"] for sidecar in sidecars] == [None, None]


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "start_server",
    [
        *(pytest.param(start, id=name) for name, start in SERVERS.items()),
        pytest.param(partial(start_bind, options="recursion no;"), id="authoritative-bind"),
    ],
)
def test_the_check_without_fields_needs_no_upstream_server(start_server):
    with dns_network() as lab:
        lab.kill(lab["upstream"])
        server_check, _ = guide_group()["health_checks"]
        _, backup = start_pair(lab, start_server, health_checks=[server_check])
        wait_virtual_ips_pass(backup)


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "start_server",
    [
        pytest.param(start_dnsmasq_with("--bind-interfaces"), id="bind-interfaces"),
        pytest.param(start_wildcard_unbound, id="wildcard-unbound"),
        pytest.param(start_behind_firewall, id="firewall"),
    ],
)
def test_the_status_of_both_hosts_fails_if_clients_get_no_answer(start_server, request):
    with dns_network() as lab:
        sidecars = master, backup = start_pair(lab, start_server)
        began = time.monotonic()
        for role, sidecar in ("backup", backup), ("master", master):
            sidecar.wait_for(lambda status: UNANSWERED in str(status["warnings"]), "it warns", timeout_s=CHANGE_S)
            print(f"{request.node.callspec.id}: the {role} warns after {time.monotonic() - began:.1f} s")
        for sidecar in sidecars:
            done = sidecar.cli("status", "--check")
            assert (done.returncode, UNANSWERED in done.stdout) == (1, True), done.stdout
        assert not resolves(lab, options="attempts:1 timeout:1")
        assert master.host.held_addresses(VIP)


@pytest.mark.acceptance
def test_udp_reply_ports_cures_an_unbound_on_all_addresses():
    with dns_network() as lab, SteadyClient(lab) as client:
        master, backup = start_pair(lab, start_wildcard_unbound, udp_reply_ports=[53])
        with client.outage("Unbound with udp_reply_ports, handover"):
            hand_over(master, backup)
        wait_virtual_ips_pass(master)
        assert [sidecar.cli("status", "--check").returncode for sidecar in (master, backup)] == [0, 0]


def watch(sidecars, duration_s):
    """Return the warnings that the sidecars show within a time, except the note on the choice of ``Auto``."""
    seen = set()
    ends_at = time.monotonic() + duration_s
    while time.monotonic() < ends_at:
        for sidecar in sidecars:
            seen.update(sidecar.group()["warnings"])
        time.sleep(0.25)
    return {warning for warning in seen if not warning.startswith("answers from the MAC of the interface")}


def failed_checks(sidecars):
    """Return the output of each ``status --check`` that fails."""
    return [done.stdout for sidecar in sidecars if (done := sidecar.cli("status", "--check")).returncode]


@pytest.mark.acceptance
@pytest.mark.timeout(600)
def test_a_healthy_pair_stays_green_through_100_handovers():
    with dns_network() as lab, SteadyClient(lab) as client:
        sidecars = master, backup = start_pair(lab, start_unbound)
        wait_virtual_ips_pass(backup)
        warnings, failures = set(), []
        with client.outage("the worst of 100 handovers"):
            for number in range(100):
                hand_over(master, backup)
                master, backup = backup, master
                warnings |= watch(sidecars, 1)
                if number % 10 == 9:
                    failures += failed_checks(sidecars)
        wait_virtual_ips_pass(backup)
        assert (warnings, failures) == (set(), [])


@pytest.mark.acceptance
def test_a_healthy_pair_stays_green_with_5_percent_packet_loss():
    with dns_network() as lab:
        sidecars = master, backup = start_pair(lab, start_unbound)
        wait_virtual_ips_pass(backup)
        lab.lose(master.host, 0.05)
        warnings, failures = set(), []
        for _ in range(12):
            warnings |= watch(sidecars, 10)
            failures += failed_checks(sidecars)
        assert (warnings, failures) == (set(), [])


@pytest.mark.acceptance
def test_the_address_leaves_a_server_that_hides_its_dead_resolver_behind_expired_answers():
    """One dnsmasq has the cache of Pi-hole, and a second one takes the place of the Unbound behind it."""
    (setting,) = re.findall(r"ask Unbound directly: write `(.*?)`", (ROOT / PAGE).read_text())
    group = guide_group(**STEADY)
    _, upstream = group["health_checks"]
    upstream |= tomllib.loads(setting)
    port = upstream["dns"]["port"]
    upstream["period"] = "1s"
    with dns_network() as lab:
        resolvers = {}
        for name in NAMES:
            resolvers[name] = start_dnsmasq(lab, name, f"--address=/example.com/{ANSWER}", "--local-ttl=1", port=port)
            cache = f"--server=127.0.0.1#{port}", "--use-stale-cache=3600"
            start_dnsmasq(lab, name, *cache, "--host-record=localhost,127.0.0.1")
        first, second = start_sidecars(lab, group)
        assert resolves(lab, "example.com")

        resolvers[first.host.name].terminate()
        wait_master(second, first, timeout_s=CHANGE_S)
        assert resolves(lab)
        assert ANSWER in first.host.namespace.run(*program("usr/bin/host", "-t", "A", "example.com.", "127.0.0.1"))
