"""Two nodes in a VLAN in which they have no addresses. Their default route leads to no client."""

import socket

NETWORK = {
    "subnets": ["198.51.100.0/24", "2001:db8:1::/64"],
    # The last two are typing errors, which name the networks of the nodes and of the pods.
    "routes": [
        "default via 198.51.100.1",
        "default via 2001:db8:1::1",
        "10.77.0.0/25 via 198.51.100.1",
        "10.244.0.0/25 via 198.51.100.1",
    ],
}
POD_PORT, NODE_PORT = 80, 81


def forward(host):
    host.namespace.sysctl("net.ipv4.ip_forward", 1)
    host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)


def build(lab):
    """The clients near and far, the router c between them, and the nodes a and b with a pod and kube-proxy's NAT."""
    vlan, beyond = lab.segment("vlan"), lab.segment("beyond")
    lab.plug_in(lab.host("near"), vlan, "eth0", "198.51.100.99/24", "2001:db8:1::99/64")
    lab.plug_in(lab["c"], vlan, "eth1", "198.51.100.1/24", "2001:db8:1::1/64")
    lab.plug_in(lab["c"], beyond, "eth2", "203.0.113.1/24", "2001:db8:2::1/64")
    lab.plug_in(lab.host("far"), beyond, "eth0", "203.0.113.5/24", "2001:db8:2::5/64")
    lab["far"].namespace.ip("route add default via 203.0.113.1", "route add default via 2001:db8:2::1")
    forward(lab["c"])
    for node in (lab["a"], lab["b"]):
        pod, pods = lab.host(f"pod{node.name}"), lab.segment(f"pods{node.name}")
        rules = f"""
            ip daddr 198.51.100.0/24 tcp dport {POD_PORT} dnat ip to 10.244.0.2
            ip6 daddr 2001:db8:1::/64 tcp dport {POD_PORT} dnat ip6 to fd44::2
            ip daddr 198.51.100.0/24 tcp dport {NODE_PORT} dnat ip to {node.address()}
            ip6 daddr 2001:db8:1::/64 tcp dport {NODE_PORT} dnat ip6 to {node.address(6)}
        """
        node.namespace.run(
            "nft", f"table inet proxy {{ chain services {{ type nat hook prerouting priority -100; {rules} }}; }}"
        )
        lab.plug_in(node, vlan, "eth1")
        lab.plug_in(node, pods, "cni0", "10.244.0.1/24", "fd44::1/64")
        lab.plug_in(pod, pods, "eth0", "10.244.0.2/24", "fd44::2/64")
        pod.namespace.ip("route add default via 10.244.0.1", "route add default via fd44::1")
        node.namespace.ip(
            "route add default via 10.77.0.254",
            "route add default via fd77::fe",
            "link add cali1 type veth peer name lxc1",
        )
        node.namespace.sysctl("net.ipv4.conf.eth1.rp_filter", 2)
        forward(node)


def connect(client, address, port, server):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        server.namespace.socket(family, socket.SOCK_STREAM) as listener,
        client.namespace.socket(family, socket.SOCK_STREAM) as caller,
    ):
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", port))
        listener.listen()
        caller.settimeout(10)
        assert caller.connect_ex((address, port)) == 0, f"{client.name} does not reach {server.name} at {address}"


def leftovers(node):
    listed = (
        node.namespace.run("ip", version, *what.split())
        for version in ("-4", "-6")
        for what in ("rule", "route show table all")
    )
    return [line for text in listed for line in text.splitlines() if "proto 112" in line]


def build_with_index(lab, index):
    """Like ``build``, but the VLAN has this index on the node a."""
    node = lab["a"].namespace
    while (last := max(link["ifindex"] for link in node.ip_json("link"))) < index - 1:
        node.ip(f"link add other{last} type bridge")
    build(lab)
    assert node.ip_json("link", "show", "eth1")[0]["ifindex"] == index
