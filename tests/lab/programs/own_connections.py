"""Two nodes with a Service, to which the master itself connects. It also runs as a program on older kernels."""

import contextlib
import os
import socket
import tempfile

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.pod import FedSidecar, document
from lab.hosts.sidecar import STEADY, VIP4, VIP6, group, hand_over

VIPS = {4: VIP4, 6: VIP6}
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
PORT = 8080


def service_group(**fields):
    return group(**{"addresses": [VIP4, VIP6], "host_ports": "Closed", **STEADY, **fields})


def start_node(lab, name, state="MASTER", **fields):
    node = FedSidecar(lab, lab[name]).start()
    # ``node.agent`` cannot enter the pod from the chroot in QEMU.
    config = node.agent_folder / "sidecar.json"
    config.touch(0o640)
    config.write_text(document(service_group(**fields)))
    node.request("reload")
    node.wait_state(state)
    return node


def source(host, version):
    """The source address of a new connection from the host to the virtual IP."""
    with host.namespace.socket(FAMILIES[version], socket.SOCK_DGRAM) as probe, contextlib.suppress(OSError):
        probe.connect((VIPS[version], PORT))
        return probe.getsockname()[0]


def wait_sources(host, ipv4, ipv6):
    wait_until(lambda: (source(host, 4), source(host, 6)) == (ipv4, ipv6), 30, f"the sources are {ipv4} and {ipv6}")


def local_routes(host):
    """The routes to the virtual IPs, ours and the kernel's."""
    routes = host.namespace.run("ip", "route", "show", "table", "all").splitlines()
    return [route for route in routes if route.split()[1] in VIPS.values()]


def connect_to_service(stack, node, pod, version):
    """Translate the virtual IP to the pod as kube-proxy does, and return both ends of a connection from the node."""
    family = "ip" if version == 4 else "ip6"
    rules = f"""table {family} kube-proxy {{
      chain output {{
        type nat hook output priority -100
        {family} daddr {VIPS[version]} tcp dport {PORT} dnat to {pod.address(version)}
      }}
      chain postrouting {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
    }}"""
    node.namespace.run("nft", "-f", "-", stdin=rules)
    client = stack.enter_context(node.namespace.socket(FAMILIES[version], socket.SOCK_STREAM))
    client.settimeout(15)
    with pod.namespace.socket(FAMILIES[version], socket.SOCK_STREAM) as listener:
        listener.settimeout(15)
        listener.bind((pod.address(version), PORT))
        listener.listen()
        client.connect((VIPS[version], PORT))
        server = stack.enter_context(listener.accept()[0])
    server.settimeout(15)
    return client, server


def survive_a_handover(lab, *, virtual_mac):
    a = start_node(lab, "a", virtual_mac=virtual_mac)
    b = start_node(lab, "b", "BACKUP", virtual_mac=virtual_mac, priority=100)
    for client in ("2001:db8::1", "fd99::1"):
        route = a.host.namespace.run("ip", "route", "get", VIP6, "from", client, "iif", "eth0")
        assert route.startswith("local")
    with contextlib.ExitStack() as stack:
        connections = [connect_to_service(stack, a.host, lab.client, version) for version in VIPS]
        assert [client.getsockname()[0] for client, _ in connections] == [a.host.address(4), a.host.address(6)]
        hand_over(a, b)
        wait_until(lambda: not local_routes(a.host), 30, "the former master has no route left")
        for client, server in connections:
            client.sendall(b"?")
            assert server.recv(1) == b"?"
            server.sendall(b"!")
            assert client.recv(1) == b"!"
    wait_sources(b.host, b.host.address(4), b.host.address(6))


def main():
    tempfile.tempdir = "/dev"  # In QEMU, only /dev and /run are writable, and a pod has its own /run.
    print("kernel", os.uname().release, flush=True)
    for virtual_mac in (True, False):
        with Lab.simple(2) as lab:
            survive_a_handover(lab, virtual_mac=virtual_mac)
        print(f"passed: {virtual_mac=}", flush=True)


if __name__ == "__main__":
    main()
