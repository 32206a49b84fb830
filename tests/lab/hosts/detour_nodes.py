"""Lab hosts as nodes, each with a real sidecar, a real detour, a pod and a stand-in for kube-proxy.

The stand-in implements the traffic policy Local.

A pod answers a datagram or a piece of a stream with the name of its node. It answers "large" with many bytes, and
"client" with the address of the client. After "hold" it keeps its side of the connection open. It acknowledges "think",
and never answers it.
"""

import contextlib
import selectors
import socket
import threading
import time

from carp_common.documents.departure import DEPARTURE_FILE
from carp_common.documents.detour_view import Host, View
from lab.hosts.detour import SOURCES, Detour, leads_to
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import CALM, VIP4, VIP6, start_cluster, wait_single_master

ADDRESSES = (VIP4, VIP6)
LARGE = 20_000
WAIT_S = 15
STALL_S = 0.04
"""Half of the delay after which a named successor gives way to the bid of another backup."""
WITHOUT_DUP = dict.fromkeys("abc", ("dup",))
"""As on Talos."""
NO_PINGS = (
    "table inet firewall {{ chain input {{ type filter hook input priority 0; "
    "{source} icmp type echo-request drop; }}; }}"
)
_TRANSLATION = """table {family} kube-proxy {{
    chain services {{
        type nat hook prerouting priority dstnat
        {family} daddr {address} meta l4proto {{ tcp, udp }} th dport 80 dnat to {pod};
    }}
    chain forwarded {{ type filter hook forward priority 0; ct state invalid drop; }}
}}
"""


def ask(connection, question=b"?"):
    connection.send(question)
    return connection.recv(100).decode()


def is_acknowledged(connection):
    """Whether the other end has acknowledged all data, so that TCP has nothing to repeat."""
    return not any(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28)[24:])  # tcpi_unacked


def behind_a_small_mtu(lab):
    """Makes the client a router, and returns a host behind it.

    That announces segments for 1500 bytes, but its link takes only 1300.
    """
    router, far = lab.client.namespace, lab.host("far").namespace
    for setting, value in (
        ("ipv4.ip_forward", 1),
        ("ipv6.conf.all.forwarding", 1),
        ("ipv6.conf.default.accept_dad", 0),
    ):
        router.sysctl(f"net.{setting}", value)
    router.ip(f"link add far mtu 1300 type veth peer name eth0 mtu 1500 netns {far.pid}", "link set far up")
    router.ip("addr add 10.88.0.1/24 dev far", "addr add fd88::1/64 dev far")
    far.ip("link set eth0 up", "addr add 10.88.0.2/24 dev eth0", "addr add fd88::2/64 dev eth0 nodad")
    far.ip("route add default via 10.88.0.1", "route add default via fd88::1")
    for name in "abc":
        lab[name].namespace.ip("route add default via 10.77.0.200", "route add default via fd77::200")
    return far


class Nodes(contextlib.ExitStack):
    """``view``: further fields of the view that each detour gets.

    ``kernel_lacks`` and ``sources``: by node, as for a ``Detour``.
    """

    def __init__(self, lab, names="abc", kernel_lacks=None, sources=None):
        super().__init__()
        self._kernel_lacks = kernel_lacks or {}
        self._trees = sources or {}
        self.lab, self.names = lab, names
        self.view, self.detours = {}, {}
        self._downloads = {}
        """The pod's end of each download, by the port of its client."""
        self.pods_paused = threading.Lock()
        """While a test holds this lock, the kernels of the pods acknowledge requests, but no pod answers."""
        self._selector, self._stop = self.enter_context(selectors.DefaultSelector()), threading.Event()
        for name in names:
            self._add_pod(lab[name])
            self.start(name)
        server = threading.Thread(target=self._serve, daemon=True)
        server.start()
        self.callback(self._close_pods, server)

    def _add_pod(self, host):
        pod = self.lab.host(f"pod-{host.name}").namespace
        for namespace in (host.namespace, pod):
            namespace.sysctl("net.ipv6.conf.default.accept_dad", 0)
        host.namespace.ip(f"link add pod type veth peer name eth0 netns {pod.pid}", "link set pod up")
        host.namespace.ip("addr add 10.244.0.1/24 dev pod", "addr add fd44::1/64 dev pod")
        pod.ip("link set eth0 up", "addr add 10.244.0.2/24 dev eth0", "addr add fd44::2/64 dev eth0")
        pod.ip("route add default via 10.244.0.1", "route add default via fd44::1")
        for setting in ("ipv4.ip_forward", "ipv6.conf.all.forwarding", "ipv4.conf.all.rp_filter"):
            host.namespace.sysctl(f"net.{setting}", 1)
        for family, address, target in (("ip", VIP4, "10.244.0.2"), ("ip6", VIP6, "fd44::2")):
            host.namespace.run("nft", "-f", "-", stdin=_TRANSLATION.format(family=family, address=address, pod=target))
        self._listen(pod, host.name)

    def _listen(self, pod, name):
        listener = pod.call(lambda: socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True))
        datagrams = pod.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        datagrams.bind(("::", 80))
        self._selector.register(listener, selectors.EVENT_READ, (self._accept, name))
        self._selector.register(datagrams, selectors.EVENT_READ, (self._reply, name))

    def _serve(self):
        while not self._stop.is_set():
            for key, _ in self._selector.select(0.05):
                handle, name = key.data
                with self.pods_paused:
                    handle(key.fileobj, name)

    def _accept(self, listener, name):
        self._selector.register(listener.accept()[0], selectors.EVENT_READ, (self._answer, name))

    def _reply(self, datagrams, name):
        datagrams.sendto(name.encode(), datagrams.recvfrom(1)[1])

    def _answer(self, connection, name):
        with contextlib.suppress(OSError):
            if request := connection.recv(100):
                if request.startswith(b"download "):
                    self._downloads[int(request.split()[1])] = self.enter_context(
                        self._selector.unregister(connection).fileobj
                    )
                    return
                answers = {
                    b"large": bytes(LARGE),
                    b"think": b"",
                    b"client": connection.getpeername()[0].removeprefix("::ffff:").encode(),
                }
                connection.sendall(answers.get(request, name.encode()))
                if request == b"hold":
                    self.enter_context(self._selector.unregister(connection).fileobj)
                return
        self._selector.unregister(connection).fileobj.close()

    def _close_pods(self, server):
        self._stop.set()
        server.join()
        for key in list(self._selector.get_map().values()):
            key.fileobj.close()

    def start(self, name):
        flags = [f"--control-socket={self.lab.directory}/sidecar-{name}/control.sock"]
        self.detours[name] = Detour(
            self.lab,
            self.lab[name],
            flags=flags,
            sources=self._trees.get(name, SOURCES),
            kernel_lacks=self._kernel_lacks.get(name, ()),
        )
        self.show(name)

    def show(self, name, **fields):
        hosts = tuple(Host(other, (self.lab[other].address(4), self.lab[other].address(6))) for other in self.names)
        self.detours[name].show(View(name, hosts, addresses=ADDRESSES, **self.view | fields))

    def stop(self, name, departure):
        detour = self.detours[name]
        (detour.folder / DEPARTURE_FILE).write_bytes(departure)
        assert detour.stop() == 0
        (detour.folder / "status.json").unlink()

    def wait(self, name, **fields):
        self.detours[name].wait(lambda status: fields.items() <= status.items(), f"{name} reports {fields}")

    def wait_ring(self, names):
        for name, following in zip(names, names[1:] + names[0], strict=True):
            self.wait(name, neighbors=[self.lab[following].address(4), self.lab[following].address(6)])

    def elect(self, **fields):
        """The first node becomes master. The group has three members."""
        self.sidecars = start_cluster(self.lab, 3, addresses=list(ADDRESSES), host_ports="Closed", **CALM, **fields)
        self.wait_ring(self.names)

    def wait_claimant(self, claimant, names=None):
        """Until the other nodes would pass packets of both IP versions to this one."""

        def ring(name, family):
            # One nft can show the target TEE for only one family. The table of slots names nodes too, but it serves no
            # older connection.
            return self.lab[name].namespace.run("nft", f"list table {family} kubecarp-older", check=False)

        def passes(name, version, family):
            by_address = {self.lab[one].address(version): one for one in self.names}
            start, goal = (self.lab[one].address(version) for one in (name, claimant))
            return leads_to(
                start, goal, lambda address: ring(by_address[address], family) if address in by_address else ""
            )

        others = [name for name in names or self.names if name != claimant]
        wait_until(
            lambda: all(passes(name, 4, "ip") and passes(name, 6, "ip6") for name in others),
            40,
            f"{claimant} is a claimant",
            0.1,
        )

    def hand_over(self, name):
        """A move for which the nodes are ready."""
        self.wait_claimant(wait_single_master(self.sidecars).host.name)
        self.move_to(name)

    def move_to(self, name):
        """Move the group to this node.

        The node may miss its turn only if a busy machine has kept the two sidecars waiting for a processor. The member
        that has the group afterwards is then asked again.
        """
        successor = self.sidecars[self.names.index(name)]

        def has_moved():
            former = wait_single_master(self.sidecars)
            before_s = former.run_delay_s() + successor.run_delay_s()
            former.request("handover", group="web", to=successor.host.address())
            master = wait_single_master(self.sidecars)
            delay_s = former.run_delay_s() + successor.run_delay_s() - before_s
            assert master is successor or delay_s > STALL_S, f"{master.host.name} has the group instead of {name}"
            return master is successor

        wait_until(has_moved, 30, f"{name} takes over", 0.5)

    def connect(self, address, kind=socket.SOCK_STREAM, origin=None, port=0):
        """A socket that is closed with the nodes."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        connection = self.enter_context((origin or self.lab.client.namespace).socket(family, kind))
        connection.settimeout(WAIT_S)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, bool(port))
        connection.bind(("", port))
        connection.connect((address, 80))
        return connection

    def download(self, connections, seconds):
        """Lets the pods send a stream to these clients, and read it.

        When this returns, the pods pause, but they have not finished.
        """
        by_port = {connection.getsockname()[1]: connection for connection in connections}
        for port in by_port.keys() - self._downloads.keys():
            by_port[port].send(b"download %d" % port)
        wait_until(lambda: by_port.keys() <= self._downloads.keys(), WAIT_S, "the pods have the requests")
        for _ in range(round(seconds / 0.1)):
            time.sleep(0.1)
            for port, connection in by_port.items():
                self._downloads[port].send(b"data")
                assert connection.recv(100) == b"data"

    def pod_ends(self, connections):
        """Take the other end of each connection away from its pod, and return it."""
        self.download(connections, 0.1)
        return [self._downloads.pop(connection.getsockname()[1]) for connection in connections]

    def end_download(self, connection):
        """The pod closes the connection first, and then the client."""
        self._downloads.pop(connection.getsockname()[1]).close()
        assert connection.recv(1) == b""
        connection.close()

    def uses_tee(self, name, table):
        """In both IP versions. The usual listing shows the target as ``dup to``."""
        listings = [
            self.lab[name].namespace.run("nft", "--debug=netlink", f"list table {family} {table}")
            for family in ("ip", "ip6")
        ]
        return all("target name TEE" in listing and "[ dup " not in listing for listing in listings)

    def rules(self, name):
        return self.lab[name].namespace.run("nft", "list ruleset")
