"""Host firewalls and the address: the rules that docs/how-to/firewalls.md gives to copy."""

import socket
import sys

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

PAGE = "docs/how-to/firewalls.md"
OWN = "10.77.0.1"
SERVERS = """
import selectors, socket, sys
waiting = selectors.DefaultSelector()
for port in map(int, sys.argv[1:]):
    waiting.register(socket.create_server(("", port)), selectors.EVENT_READ)
while True:
    for ready, _ in waiting.select():
        ready.fileobj.accept()[0].close()
"""
BY_INTERFACE = """
table inet filter { chain input { type filter hook input priority 0; policy drop
  ct state established,related accept
  iifname "eth0" tcp dport 80 accept
}; }
"""
NODE_PORT = (
    "table ip nat { chain services { type nat hook prerouting priority dstnat; tcp dport 30080 redirect to :80; }; }"
)


def connects(client: Host, address: str, port: int) -> bool:
    try:
        client.namespace.call(lambda: socket.create_connection((address, port), timeout=2).close())
    except OSError:
        return False
    return True


@pytest.fixture
def master(lab: Lab) -> Host:
    """A host with the address, and programs that listen on ports 22 and 80."""
    Sidecar(lab, lab["a"], [group(**STEADY)]).start().wait_state("MASTER")
    lab["a"].namespace.start([sys.executable, "-c", SERVERS, "22", "80"], lab.directory / "servers.log")
    wait_until(lambda: connects(lab.client, VIP4, 80), 15, "the address answers")
    return lab["a"]


def test_a_rule_for_the_address_names_its_interface(lab: Lab, master: Host) -> None:
    master.namespace.run("nft", "-f", "-", stdin=BY_INTERFACE)
    assert (connects(lab.client, OWN, 80), connects(lab.client, VIP4, 80)) == (True, False)
    master.namespace.run("sh", "-ec", code_blocks(PAGE, "Rules for an interface")[0])
    assert connects(lab.client, VIP4, 80)
    assert not connects(lab.client, VIP4, 22)


def test_only_published_ports_are_open_at_the_address(lab: Lab, master: Host) -> None:
    master.namespace.run("nft", "-f", "-", stdin=NODE_PORT)
    ports = (80, 22, 30080)
    assert [connects(lab.client, VIP4, port) for port in ports] == [True, True, True]
    (rules,) = code_blocks(PAGE, "Close the other ports")
    master.namespace.run("nft", "-f", "-", stdin=rules.replace("192.0.2.10", VIP4))
    assert [connects(lab.client, VIP4, port) for port in ports] == [True, False, False]
    assert [connects(lab.client, OWN, port) for port in ports] == [True, True, True]
