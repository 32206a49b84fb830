"""The tutorial with two routers, pasted from top to bottom on clean Debian systems with systemd."""

import contextlib
import re
import shutil

import pytest

from lab.documentation import code_blocks
from lab.hosts import routers
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.routers import INSIDE, OUTSIDE, PROVIDER
from lab.hosts.systemd import Systemd
from lab.machines.debian import debian
from lab.machines.two_hosts import COMMAND_S, WITHOUT_MIRROR_AND_SSH
from lab.traffic.conversation import Conversation, echo_server
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb"), pytest.mark.timeout(900)]

PAGE = "docs/tutorials/two-routers.md"
(INSTALL,) = code_blocks(PAGE, "2. Install the programs")
(CREATE_KEY,) = code_blocks(PAGE, "5. Create a key")
CHECK, SHOWN_STATUS, STATISTICS = code_blocks(PAGE, "7. Check the pair")
DEMOTE, UNDEMOTE = code_blocks(PAGE, "9. Maintain a router")
RADVD, *IPV6_LINES, RELOAD = code_blocks(PAGE, "10. Add IPv6")
PROVIDER6 = "2001:db8:9::1"
CONFIG = "/etc/kubecarp/sidecar.toml"
CHANGE_S = 70


class Pair:
    """The routers after step 6. ``master`` and ``backup`` are their hosts."""

    def __init__(self, lab, stack, folder, *, own_address=True, has_nat=True):
        self.lab = lab
        self.master, self.backup = hosts = routers.wire(lab, own_address=own_address)
        package = write_host_packages(folder / "dist").debian_package
        root = debian("bookworm", "nftables", "conntrackd", "netbase", "radvd")
        self._systems = {}
        for host in hosts:
            (folder / host.name / "written").mkdir(parents=True)
            shutil.copy(package, folder / host.name / "written")
            self._systems[host.name] = stack.enter_context(Systemd.clean(host, root, folder / host.name))
        firewall = routers.FIREWALL
        if not has_nat:
            firewall = firewall[: firewall.index("table ip gateway {")] + firewall[firewall.index("EOF\ncat") :]
            lab["provider"].namespace.ip(f"route add 10.0.0.0/24 via {OUTSIDE}")
        for number, host in enumerate(hosts, 1):
            self.on(host, routers.first_step(number, own_address=own_address))
            self.on(host, INSTALL + firewall + routers.CONNTRACKD)
        self.on(self.master, CREATE_KEY)
        (folder / "gateway-2/written/key").write_text(self.on(self.master, "cat /etc/kubecarp/key"))
        self.on(self.backup, "install -m 600 /key /etc/kubecarp/key")
        for host in hosts:
            self.on(host, routers.START if own_address else routers.START_WITH_ONE_ADDRESS)
            self._wait_for_addresses()
        self.wait_green()

    def on(self, host, commands):
        """Paste commands into a new root shell of a router."""
        script = f"hostname {host.name}\n{WITHOUT_MIRROR_AND_SSH}\ncd /\n{commands}"
        return self._systems[host.name].run("unshare", "--uts", "bash", "-ec", script, timeout_s=COMMAND_S)

    def status(self, host):
        """The output of the check, which ends with its exit code."""
        return self.on(host, f"{CHECK.strip()} && echo 0 || echo $?")

    def wait_green(self):
        """Wait until both routers print their two rows, without a note below them."""

        def is_green():
            outputs = [self.status(host).splitlines() for host in (self.master, self.backup)]
            print(*outputs, sep="\n")  # A test that fails shows what the routers have said.
            return all(lines[3:] == ["0"] for lines in outputs) and "unknown" not in "".join(outputs[0])

        wait_until(is_green, CHANGE_S, "both routers pass their check", 1)

    def wait_moved(self):
        self.master, self.backup = self.backup, self.master
        self._wait_for_addresses()

    def _wait_for_addresses(self):
        def has_both():
            return len(self.master.held_addresses(INSIDE, OUTSIDE)) == 2

        wait_until(has_both, CHANGE_S, f"{self.master.name} has both addresses", 0.1)


@pytest.fixture
def pair(request, tmp_path):
    with Lab() as lab, contextlib.ExitStack() as stack:
        made = Pair(lab, stack, tmp_path, **getattr(request, "param", {}))
        with echo_server(lab["provider"], PROVIDER):
            yield made


def survives(conversation):
    return conversation.wait_working_ms(CHANGE_S) > 0


def test_a_connection_survives_each_single_fault(pair):
    lab = pair.lab
    assert pair.status(pair.master).splitlines()[0].split() == SHOWN_STATUS.splitlines()[0].split()
    with contextlib.closing(Conversation(lab.client, PROVIDER)) as conversation:
        assert conversation.peer == OUTSIDE
        assert re.search(r"[1-9]\d* Bytes sent +[1-9]\d* Bytes recv", pair.on(pair.backup, STATISTICS))
        pair.on(pair.master, "systemctl reload nftables")
        assert survives(conversation)
        for fault, repair in (lab.unplug, lab.plug), (lab.cut, lab.heal):
            for interface in "eth0", "eth1":
                fault(pair.master, interface)
                pair.wait_moved()
                assert survives(conversation)
                wait_until(lambda: pair.status(pair.backup).endswith("1"), 30, "the check fails", 1)
                repair(pair.backup, interface)
                pair.wait_green()

        for fault, repair in (
            ("ip route del default", f"ip route add default via {PROVIDER}"),
            ("sysctl net.ipv4.ip_forward=0", "sysctl net.ipv4.ip_forward=1"),
        ):
            pair.on(pair.master, fault)
            pair.wait_moved()
            assert survives(conversation)
            pair.on(pair.backup, repair)
            pair.wait_green()

        assert pair.on(pair.master, DEMOTE).count("has moved to") == 2
        pair.wait_moved()
        assert survives(conversation)
        pair.on(pair.backup, UNDEMOTE)
        pair.wait_green()

        for interface in "eth1", "eth0":  # Its switch is off.
            for host in pair.backup, pair.master:
                lab.unplug(host, interface)
            assert pair.status(pair.master).endswith("1")
            for host in pair.master, pair.backup:
                lab.plug(host, interface)
            assert survives(conversation)
            if pair.backup.held_addresses(INSIDE):
                pair.wait_moved()
            pair.wait_green()

        lab.cut(pair.master)
        pair.wait_moved()
        assert survives(conversation)
        wait_until(lambda: pair.status(pair.master).endswith("1"), 30, "the master misses its backup", 1)


def with_ipv6(text):
    """Make the edits of step 10."""
    _, *groups = text.split("[[group]]")
    edited = ""
    for group, lines in zip(groups, IPV6_LINES, strict=True):
        addresses, heading, check, *_ = lines.splitlines()
        edited += "[[group]]" + re.sub("addresses = .*", addresses, group).replace(heading, f"{heading}\n{check}")
    return edited


def test_ipv6_clients_keep_their_route_and_their_connection(pair):
    lab, client = pair.lab, pair.lab.client.namespace
    lab["provider"].namespace.ip(
        f"addr add {PROVIDER6}/64 dev eth0 nodad", "route add 2001:db8:1::/64 via 2001:db8:9::10"
    )
    lab["provider"].namespace.ip("addr add 2001:db8:2::80 dev lo")
    client.sysctl("net.ipv6.conf.eth0.accept_ra", 2)
    for number, host in (3, pair.backup), (2, pair.master):
        own = [f"addr add 2001:db8:{net}::{number}/64 dev {name} nodad" for net, name in ((1, "eth0"), (9, "eth1"))]
        host.namespace.ip(*own, f"route add default via {PROVIDER6}")
        pair.on(host, RADVD)
        pair.on(host, f"cat > {CONFIG} <<'EOF'\n{with_ipv6(pair.on(host, f'cat {CONFIG}'))}\nEOF\n{RELOAD}")
    wait_until(lambda: "via fe80::1 " in client.run("ip", "-6", "route", "show", "default"), CHANGE_S, "a route", 0.2)
    pair.wait_green()
    wait_until(lambda: client.run("ip", "-6", "addr", "show", "scope", "global", "-tentative"), 10, "an address")
    with echo_server(lab["provider"], PROVIDER6), contextlib.closing(Conversation(lab.client, PROVIDER6)) as talk:
        pair.on(pair.master, "systemctl stop radvd")
        pair.wait_moved()
        assert survives(talk)
        pair.on(pair.backup, "systemctl start radvd")
        pair.wait_green()
        lab.cut(pair.master)
        pair.wait_moved()
        assert survives(talk)
    client.ip("route del default via fe80::1 dev eth0")
    wait_until(lambda: client.run("ip", "-6", "route", "show", "default"), CHANGE_S, "the new master advertises", 0.2)


@pytest.mark.parametrize(
    "pair, source",
    [({"own_address": False}, OUTSIDE), ({"has_nat": False}, "10.0.0.50")],
    ids=["one public address", "without NAT"],
    indirect=["pair"],
)
def test_the_variants(pair, source):
    with contextlib.closing(Conversation(pair.lab.client, PROVIDER)) as conversation:
        assert conversation.peer == source
        pair.lab.unplug(pair.master, "eth1")
        pair.wait_moved()
        assert survives(conversation)
        pair.lab.plug(pair.backup, "eth1")
        pair.wait_green()
        pair.lab.cut(pair.master)
        pair.wait_moved()
        assert survives(conversation)
