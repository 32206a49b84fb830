"""UDP clients get their replies: from a server on all addresses, and from a container that was replaced."""

import contextlib
import select
import socket
import threading
import time

import pytest

from lab.hosts.draining import wait_in_ruleset
from lab.hosts.namespace import wait_until
from lab.hosts.saved_rules import boot_with_rules_of
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, hand_over, wait_single_master

pytestmark = pytest.mark.needs("netns")

PORT = 1812
WAIT_S = 30
SECOND_VIP = "10.77.0.101"
BEYOND = "10.9.0.2", "fd09::2"


@contextlib.contextmanager
def echo_server(host):
    """A server that leaves the source of its replies to the kernel."""
    stop, stopper = socket.socketpair()
    with stop, stopper, host.namespace.socket(socket.AF_INET6, socket.SOCK_DGRAM) as server:
        server.bind(("::", PORT))

        def serve():
            while stop not in select.select([server, stop], [], [])[0]:
                with contextlib.suppress(PermissionError):  # A firewall has dropped the reply.
                    server.sendto(*server.recvfrom(9999))

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            stopper.send(b".")
            thread.join()


def client_of(host, address):
    return host.namespace.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)


def reply_source(client, address, size=1, timeout_s=WAIT_S):
    """Return the address from which the reply comes, or None if there is none."""
    client.settimeout(timeout_s)
    client.sendto(b"?" * size, (address, PORT))
    with contextlib.suppress(TimeoutError):
        data, sender = client.recvfrom(9999)
        assert data == b"?" * size
        return sender[0]
    return None


def add_far_client(lab):
    """Make c a router, and return a client behind it."""
    far = lab.host("far")
    beyond = lab.segment("beyond")
    lab.plug_in(lab["c"], beyond, "eth1", "10.9.0.1/24", "fd09::1/64")
    lab.plug_in(far, beyond, "eth0", f"{BEYOND[0]}/24", f"{BEYOND[1]}/64")
    lab["c"].namespace.sysctl("net.ipv4.ip_forward", 1)
    lab["c"].namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
    far.namespace.ip("route add default via 10.9.0.1", "route add default via fd09::1")
    for name in "ab":
        lab[name].namespace.ip("route add default via 10.77.0.3", "route add default via fd77::3")
    return far


@pytest.mark.parametrize("virtual_mac", [True, False])
@pytest.mark.sampled(1)
def test_a_server_on_all_addresses_replies_from_the_one_that_was_asked(lab, virtual_mac):
    far = add_far_client(lab)
    settings = group(addresses=[VIP4, SECOND_VIP, VIP6], udp_reply_ports=[PORT], virtual_mac=virtual_mac, **STEADY)
    with echo_server(lab["a"]), echo_server(lab["b"]):
        members = [Sidecar(lab, lab[name], [settings]).start() for name in "ab"]
        master = wait_single_master(members)
        (backup,) = set(members) - {master}
        for member in master, backup:
            wait_in_ruleset(member.host, "udp-replies")
            wait_until(
                lambda member=member: len(member.host.held_addresses(VIP4, SECOND_VIP, VIP6)) == 3, WAIT_S, "held"
            )
            own4, own6 = (address.format("ab".index(member.host.name) + 1) for address in ("10.77.0.{}", "fd77::{}"))
            for host in lab.client, far:
                for addresses in (VIP4, SECOND_VIP, own4, VIP4), (VIP6, own6, VIP6):
                    with client_of(host, addresses[0]) as client:
                        assert tuple(reply_source(client, one) for one in addresses) == addresses
                        assert reply_source(client, addresses[0], size=4000) == addresses[0]
            if member is master:
                boot_with_rules_of(lab, member.host)
                hand_over(master, backup)
        assert backup.host.namespace.run("conntrack", "-C").strip() == "0"


def test_the_replies_pass_a_stateful_firewall_and_other_ports_are_left_alone(lab):
    firewall = (
        "table inet filter { chain out { type filter hook output priority 0; udp sport %d ct state new drop; }; }"
    )
    lab["a"].namespace.run("nft", firewall % PORT)
    with echo_server(lab["a"]), client_of(lab.client, VIP4) as client:
        member = Sidecar(lab, lab["a"], [group(udp_reply_ports=[PORT + 1], **STEADY)]).start()
        wait_until(lambda: lab["a"].held_addresses(VIP4), WAIT_S, "a has the address")
        assert reply_source(client, VIP4, timeout_s=0.5) is None
        member.configure([group(udp_reply_ports=[PORT], **STEADY)])
        member.request("reload")
        wait_until(lambda: reply_source(client, VIP4, timeout_s=0.2) == VIP4, WAIT_S, "the reply has the virtual IP")


class Runtime:
    """Publishes a port with the rule that Docker writes, but never cleans conntrack."""

    def __init__(self, lab):
        self._host = lab["a"].namespace
        bridge = lab.segment("containers")
        lab.plug_in(lab["a"], bridge, "docker0", "172.17.0.1/16")
        for number in 2, 3:
            container = lab.host(f"container{number}")
            lab.plug_in(container, bridge, "eth0", f"172.17.0.{number}/16")
            container.namespace.ip("route add default via 172.17.0.1")
        self._host.sysctl("net.ipv4.ip_forward", 1)
        rules = (
            "*nat\n:DOCKER - [0:0]\n-A PREROUTING -j DOCKER\n-A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE\nCOMMIT\n"
        )
        self._host.run("iptables-nft-restore", stdin=rules)

    def change(self, option, number, port=PORT):
        rule = f"-t nat {option} DOCKER -p udp --dport {port} -j DNAT --to-destination 172.17.0.{number}:{port}"
        self._host.run("iptables-nft", *rule.split())

    def flow_ids(self):
        lines = self._host.run("conntrack", "-L", "-p", "udp", "-d", VIP4, "-o", "id").splitlines()
        return [line.split()[-1] for line in lines]


@pytest.mark.parametrize("is_forgotten", [True, False], ids=["untranslated", "translated to the old one"])
@pytest.mark.slow
def test_a_client_that_keeps_its_port_reaches_the_new_container(lab, is_forgotten):
    runtime = Runtime(lab)
    runtime.change("-A", 2)
    Sidecar(lab, lab["a"], [group(**STEADY)]).start().wait_state("MASTER")
    with client_of(lab.client, VIP4) as client:

        def is_answered():
            return reply_source(client, VIP4, timeout_s=0.2) == VIP4

        with echo_server(lab["container2"]):
            wait_until(is_answered, WAIT_S, "the first container answers")
        runtime.change("-D", 2)
        if is_forgotten:
            lab["a"].namespace.run("conntrack", "-F")
        assert not is_answered()
        with echo_server(lab["container3"]):
            runtime.change("-A", 3)
            runtime.change("-A", 2, port=514)  # Another container gets the old address.
            wait_until(is_answered, WAIT_S, "the new container answers")


@pytest.mark.slow
def test_other_transactions_do_not_keep_a_client_from_a_new_container(lab):
    runtime = Runtime(lab)
    Sidecar(lab, lab["a"], [group(**STEADY)]).start().wait_state("MASTER")
    with client_of(lab.client, VIP4) as client, echo_server(lab["container2"]):

        def is_answered():
            lab["a"].namespace.run("nft", "add table ip busy; delete table ip busy")
            return reply_source(client, VIP4, timeout_s=0.05) == VIP4

        time.sleep(1)  # The sidecar has seen the rules without the port.
        assert not is_answered()
        runtime.change("-A", 2)
        wait_until(is_answered, WAIT_S, "the container answers", 0.01)


OTHER_CHANGES = {
    "another container": "true",
    "a reload of the firewall": "iptables-nft-save | iptables-nft-restore",
    "a slow reload": (
        "rule=$(iptables-nft -t nat -S DOCKER | tail -1); iptables-nft -t nat -F DOCKER;"
        "iptables-nft -t nat -A OUTPUT -j DOCKER; sleep 1; iptables-nft -t nat $rule"
    ),
    "a reload that restores another port first": (
        "rule=$(iptables-nft -t nat -S DOCKER | tail -1); iptables-nft -t nat -F DOCKER;"
        "iptables-nft -t nat -A DOCKER -p udp --dport 514 -j DNAT --to-destination 172.17.0.3:514;"
        "for n in $(seq 20); do iptables-nft -A FORWARD; sleep 0.05; done; iptables-nft -t nat $rule"
    ),
    "a saved rule set": 'echo "flush ruleset; $(nft list ruleset)" | nft -f -; sleep 1',
    "a filter rule": "iptables-nft -N DOCKER-USER; iptables-nft -A DOCKER-USER -d 172.17.0.2 -p tcp -j DROP",
}


@pytest.mark.parametrize("change", OTHER_CHANGES)
@pytest.mark.slow
def test_other_changes_leave_a_working_flow_alone(lab, change):
    runtime = Runtime(lab)
    runtime.change("-A", 2)
    Sidecar(lab, lab["a"], [group(**STEADY)]).start().wait_state("MASTER")
    with client_of(lab.client, VIP4) as client, echo_server(lab["container2"]):
        wait_until(lambda: reply_source(client, VIP4, timeout_s=0.2), WAIT_S, "the container answers")
        working = runtime.flow_ids()
        lab["a"].namespace.run("sh", "-ec", OTHER_CHANGES[change])
        client.sendto(b"?", (VIP4, 99))
        runtime.change("-A", 3, port=99)
        wait_until(lambda: runtime.flow_ids() == working, WAIT_S, "only the unanswered flow is gone")
