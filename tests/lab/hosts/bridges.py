"""Hosts as Proxmox builds them: the NIC is a port of a bridge, which also has the ports of the guests.

The checks run on this machine's kernel, and on Debian's in ``lab.programs.bridge_kinds``.
"""

import contextlib
import re
import select
import socket
import threading
from pathlib import Path

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4

PORT = 7000
REQUESTS = 20
WAIT_S = 30
_TEXT = b"the order of a customer"
_ETH_P_ALL = 3


def add_bridge(host, bridge="vmbr0", nic="eth0", options=""):
    """Make the NIC a port of a new bridge, which gets its addresses."""
    port = host.port(nic)
    host.namespace.ip(
        f"address flush dev {nic}",
        f"link add {bridge} address {port.mac} up type bridge forward_delay 0 {options}",
        f"link set {nic} master {bridge}",
        *(f"address add {address} dev {bridge} {'nodad' * (':' in address)}" for address in port.addresses),
    )


def add_guest(lab, host, number, bridge="vmbr0", subnet="10.77.0"):
    """Return a guest whose port is ``tapNUMBER``, and whose addresses end with that number."""
    guest = lab.host(f"guest{number}")
    host.namespace.ip(
        f"link add tap{number} type veth peer name eth0 netns {guest.namespace.pid}",
        f"link set tap{number} master {bridge} up",
    )
    guest.namespace.ip(
        "link set eth0 up",
        f"address add {subnet}.{number}/24 dev eth0",
        f"address add fd77::{number}/64 dev eth0 nodad",
    )
    return guest


def drop_invalid(host):
    """Let the host's firewall see bridged packets and drop invalid ones, as that of Proxmox does."""
    _use_br_netfilter(host, 1)
    rule = "meta l4proto tcp ct state invalid drop"
    host.namespace.run("nft", f"table inet wall {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")


def open_firewall(host):
    """Undo ``drop_invalid``."""
    _use_br_netfilter(host, 0)
    host.namespace.run("nft", "delete table inet wall")


def _use_br_netfilter(host, value):
    """This does nothing unless the kernel has loaded that module."""
    if Path("/proc/sys/net/bridge").exists():
        for family in "iptables", "ip6tables":
            host.namespace.sysctl(f"net.bridge.bridge-nf-call-{family}", value)


@contextlib.contextmanager
def serving(*hosts):
    """Answer each request on these hosts with the name of the host."""

    def listen():
        return socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)

    listeners = {host.namespace.call(listen): host.name for host in hosts}
    connections = {}
    stop = threading.Event()

    def answer(connection):
        with contextlib.suppress(OSError):
            if connection.recv(99):
                connection.send(connections[connection].encode())
                return
        del connections[connection]
        connection.close()

    def serve():
        while not stop.is_set():
            for ready in select.select([*listeners, *connections], [], [], 0.1)[0]:
                if ready in listeners:
                    connections[ready.accept()[0]] = listeners[ready]
                else:
                    answer(ready)

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        for one in *listeners, *connections:
            one.close()


def ask(client, address=VIP4, timeout_s=5):
    """Send the requests in one connection. Return the name of the host that answers, or "" if none does."""
    try:
        with client.namespace.call(socket.create_connection, (address, PORT), timeout_s) as connection:
            for _ in range(REQUESTS):
                connection.send(_TEXT)
                name = connection.recv(99).decode()
    except OSError:
        return ""
    return name


def overheard(observer, client, master, address=VIP4):
    """Let ``master`` answer the requests of a client. Return how many of them arrive at the NIC of ``observer``."""
    count = 0
    with observer.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        server = ask(client, address)
        assert server == master.name, f"{server or 'no host'} answers {client.name} at {address}"
        listener.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                count += _TEXT in listener.recv(9999)
    return count


def assert_private(master, clients, observer, addresses=(VIP4,)):
    """The master answers each client, and the observer receives none of the requests."""
    counts = {
        (one.name, address): overheard(observer, one, master, address) for one in clients for address in addresses
    }
    assert not any(counts.values()), counts


def forget_learned_macs(host, bridge="vmbr0"):
    """Do at once what the bridge does after five minutes. It floods only frames for a MAC that it does not know."""
    host.namespace.ip(f"link set {bridge} type bridge fdb_flush")


def bridge_table(host):
    """Return the table for bridges as ``nft`` prints it, or "" if there is none."""
    return host.namespace.run("nft", "list ruleset bridge")


def wait_learned(host, port):
    """Wait until the rules deliver the frames from this port to the host."""
    element = re.compile(f'set here {{[^}}]*"{port}"')
    wait_until(lambda: element.search(bridge_table(host)), WAIT_S, f"{host.name} has learned {port}", 0.1)
