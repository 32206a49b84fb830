"""The guide for two DNS servers, pasted on clean Debian systems with systemd, dnsmasq, Unbound and BIND."""

import pytest

from lab.documentation import code_blocks
from lab.hosts.dns import ANSWER, RESTART_UNBOUND, UNBOUND_SETTINGS, UPSTREAM, VIP, resolves
from lab.hosts.namespace import LabError
from lab.machines.debian import debian
from lab.machines.dns_hosts import HAND_OVER, booted_pair, write
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb"), pytest.mark.timeout(900)]

(FREE_PORT,) = code_blocks("docs/how-to/dns.md", "2. Free port 53")
(RESTART_DNSMASQ,) = code_blocks("docs/how-to/dns.md", "dnsmasq")

LOCAL_NAME = "printer.home.arpa"
UNBOUND_FILE = "/etc/unbound/unbound.conf.d/kubecarp.conf"
FILES = {
    "etc/systemd/resolved.conf.d/lab.conf": "[Resolve]\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\n",
    "etc/dnsmasq.d/lab.conf": f"no-resolv\nserver={UPSTREAM}\nhost-record={LOCAL_NAME},{ANSWER}\n",
    "etc/default/unbound": "ROOT_TRUST_ANCHOR_UPDATE=false\n",
    "etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf": "",
    "etc/unbound/unbound.conf.d/lab.conf": (
        f'server:\n  local-data: "{LOCAL_NAME} A {ANSWER}"\nforward-zone:\n  name: .\n  forward-addr: {UPSTREAM}\n'
    ),
    "etc/bind/named.conf.options": (
        f'options {{ directory "/var/cache/bind"; dnssec-validation no; listen-on-v6 {{ any; }};\n'
        f"forward only; forwarders {{ {UPSTREAM}; }}; }};\n"
    ),
}
"""What the hosts have before the guide. The servers ask only the lab's upstream server, and two know a local name."""


SET_UP = {
    "dnsmasq": RESTART_DNSMASQ,
    "unbound": write(UNBOUND_FILE, UNBOUND_SETTINGS) + RESTART_UNBOUND,
    "named": "systemctl start named\n",
}


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return write_host_packages(tmp_path_factory.mktemp("dist")).debian_package


@pytest.fixture
def pair(tmp_path, package):
    """The hosts after step 1. systemd-resolved runs on them, and no DNS server yet."""
    root = debian("bookworm", "dnsmasq", "unbound", "bind9", "bind9-host", "systemd-resolved")
    with booted_pair(tmp_path, root, FILES, {package.name: package}) as pair:
        pair.on_both(f"systemctl start systemd-resolved\napt install ./{package.name}")
        pair.share_key()
        yield pair


@pytest.mark.parametrize("server", SET_UP)
def test_a_client_gets_its_answer_after_the_server_stops_and_after_the_master_dies(pair, server):
    master, backup = pair.start(FREE_PORT + SET_UP[server])
    pair.ask_as_in_the_guide()
    pair.on(master, HAND_OVER)
    master, backup = backup, master
    pair.wait_status(master, "MASTER")
    pair.ask_as_in_the_guide()

    for event, stop, start in (
        ("a stop", f"systemctl stop {server}", f"systemctl start {server}"),
        ("a hang", f"systemctl kill --signal=STOP {server}", f"systemctl kill --signal=CONT {server}"),
    ):
        pair.on(master, stop)
        pair.wait_answer(event)
        assert pair.lab[backup].held_addresses(VIP)
        assert resolves(pair.lab, options="use-vc")
        pair.on(master, start)
        master, backup = pair.wait_settled("2/2")

    pair.lab.kill(pair.lab[master])
    assert resolves(pair.lab), "the first lookup after the death succeeds"
    assert resolves(pair.lab, options="use-vc")


@pytest.mark.parametrize("server", ["dnsmasq", "unbound"])
def test_the_address_follows_the_upstream_server_and_local_names_survive_its_outage(pair, server):
    def cut_off(name):
        pair.lab[name].namespace.ip(f"route add blackhole {UPSTREAM}")

    master, backup = pair.start(FREE_PORT + SET_UP[server])
    cut_off(master)
    pair.wait_answer("the master has lost its upstream server")
    assert pair.lab[backup].held_addresses(VIP)

    cut_off(backup)
    master, backup = pair.wait_settled("1/2")
    assert resolves(pair.lab, LOCAL_NAME)
    pair.on(master, f"systemctl stop {server}")
    pair.wait_answer("a stop without an upstream server", LOCAL_NAME)


def test_the_settings_of_which_the_guide_warns_fail_and_its_remedies_work(pair):
    def answers(settings, restart):
        """Restart the backup's server with these settings, give it the address, and ask over UDP and TCP."""
        master, backup = pair.wait_settled("2/2")
        pair.on(backup, f"{settings}systemctl reset-failed\n{restart}")
        pair.wait_settled("2/2")
        pair.on(master, HAND_OVER)
        pair.wait_status(backup, "MASTER")
        return [resolves(pair.lab, options=f"attempts:1 {transport}") for transport in ("", "use-vc")]

    def dnsmasq_answers(*lines):
        return answers(write("/etc/dnsmasq.d/listen.conf", "".join(f"{line}\n" for line in lines)), RESTART_DNSMASQ)

    for commands in SET_UP["dnsmasq"], SET_UP["unbound"]:
        with pytest.raises(LabError, match=r"Job for .* failed"):  # systemd-resolved has port 53.
            pair.on("dns-1", commands)
    pair.on("dns-1", "systemctl stop dnsmasq unbound; systemctl reset-failed")

    pair.start(FREE_PORT + RESTART_DNSMASQ)
    assert dnsmasq_answers("bind-interfaces") == [False, False]
    assert dnsmasq_answers("bind-dynamic") == [True, True]
    assert dnsmasq_answers("interface=eth0") == [True, True]
    assert dnsmasq_answers("listen-address=127.0.0.1") == [False, False]
    assert dnsmasq_answers(f"listen-address=127.0.0.1,{VIP}") == [True, True]
    assert dnsmasq_answers(f"listen-address=127.0.0.1,{VIP}", "bind-dynamic") == [True, True]

    wildcard = UNBOUND_SETTINGS.replace("interface-automatic: yes", "interface: 0.0.0.0")
    assert answers(write(UNBOUND_FILE, wildcard), f"systemctl stop dnsmasq\n{RESTART_UNBOUND}") == [False, True]
