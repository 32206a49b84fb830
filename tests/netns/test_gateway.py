"""The two NAT gateways of examples/gateway keep both addresses together, and connections survive a failover."""

import contextlib
import socket
import threading
import time
import tomllib
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab, Segment
from lab.hosts.sidecar import STEADY, Sidecar, hand_over

pytestmark = pytest.mark.needs("netns", "conntrackd", "conntrack")

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "gateway"
INSIDE, OUTSIDE = "10.0.0.1", "203.0.113.10"
SERVER = "203.0.113.1", 7
_KNOWN_S = 0.5
"""After this time, the other gateway knows a new connection."""


def firewall() -> str:
    """One that drops packets by default, with the rules that the README gives."""
    (rules,) = (
        block
        for block in code_blocks("examples/gateway/README.md", "Set up the gateways")
        if block.startswith("input:")
    )
    chains = {
        chain: ["ct state established,related accept", "icmp type echo-request accept"]
        for chain in ("input", "forward")
    }
    for line in rules.splitlines():
        chain, _, rule = line.partition(":")
        chains[chain].append(rule.strip())
    hooks = (
        f"chain {name} {{ type filter hook {name} priority 0; policy drop; {'; '.join(rules)}; }}"
        for name, rules in chains.items()
    )
    return "\n".join(["table ip filter {", *hooks, "}"])


class Gateway:
    """One of the two, set up as the README of the example says."""

    def __init__(
        self, lab: Lab, number: int, inside: Segment, outside: Segment, *, own_address: bool = True, **fields: str
    ) -> None:
        self.host = lab.host(f"gateway-{number}")
        lab.plug_in(self.host, inside, "eth0", f"10.0.0.{number + 1}/24")
        lab.plug_in(self.host, outside, "eth1", *([f"203.0.113.{number + 1}/24"] if own_address else []))
        self.host.namespace.run("sysctl", "--load", str(EXAMPLE / "gateway.conf"))
        self.host.namespace.run("nft", "-f", str(EXAMPLE / "nat.nft"))
        self.host.namespace.run("nft", "-f", "-", stdin=firewall())
        text = (EXAMPLE / f"conntrackd-{number}.conf").read_text()
        for path in ("/run/conntrackd.lock", "/run/conntrackd.sock"):  # the hosts of a lab share all files
            text = text.replace(path, str(lab.directory / f"{number}-{Path(path).name}"))
        settings = lab.directory / f"conntrackd-{number}.conf"
        settings.write_text(text)
        hook = lab.directory / f"connections-{number}.sh"
        hook.write_text((EXAMPLE / "connections.sh").read_text().replace("conntrackd -", f"conntrackd -C {settings} -"))
        hook.chmod(0o755)
        self._start_conntrackd = partial(
            self.host.namespace.start, ["conntrackd", "-C", str(settings)], lab.directory / f"conntrackd-{number}.log"
        )
        self._conntrackd = self._start_conntrackd()
        groups = tomllib.loads((EXAMPLE / f"gateway-{number}.toml").read_text())["group"]
        if not own_address:
            (groups[1],) = tomllib.loads(code_blocks("examples/gateway/README.md", "Only one public address")[0])[
                "group"
            ]
            groups[1]["priority"] = groups[0]["priority"]
            del groups[0]["health_checks"]
        groups[0]["hook"] = [str(hook)]
        for group in groups:
            del group["authentication"]
            group.update(fields)
        self.sidecar = Sidecar(lab, self.host, groups).start()

    @property
    def addresses(self) -> list[str]:
        """Those of the two virtual ones that the kernel has."""
        return [address for address in (INSIDE, OUTSIDE) if address in self.host.held_addresses(address)]

    def forget_connections(self) -> None:
        """Be without any, as after a reboot."""
        self._conntrackd.terminate()
        self._conntrackd.wait(10)
        self.host.namespace.run("conntrack", "--flush")
        self._conntrackd = self._start_conntrackd()

    @property
    def knows_the_other(self) -> bool:
        """Whether it has verified the other one in both networks."""
        return all(group["peers"] for group in self.sidecar.status()["groups"])


class Conversation:
    """A TCP connection from inside to a server that sends back what it gets, every 10 ms."""

    def __init__(self, client: Host) -> None:
        self.longest_s = 0.0
        self._end = threading.Event()
        self._socket = client.namespace.socket(socket.AF_INET, socket.SOCK_STREAM)
        self._socket.settimeout(10)
        self._socket.connect(SERVER)
        self.peer = self._socket.recv(64).decode()
        """Who the server thinks has connected."""
        self._thread = threading.Thread(target=self._talk, daemon=True)
        self._thread.start()
        time.sleep(_KNOWN_S)

    def _talk(self) -> None:
        last = time.monotonic()
        while not self._end.is_set():
            try:
                self._socket.sendall(b".")
                self._socket.recv(1)
            except OSError:
                return
            now = time.monotonic()
            self.longest_s, last = max(self.longest_s, now - last), now
            self._end.wait(0.01)

    def wait_working_ms(self) -> float:
        """Fails unless the connection still works. Returns its longest pause since the last call."""
        before, self.longest_s = self.longest_s, 0.0
        wait_until(lambda: self.longest_s, 10, "the connection works")
        return max(before, self.longest_s) * 1000

    def close(self) -> None:
        self._end.set()
        self._thread.join(10)
        self._socket.close()


def serve(server: socket.socket) -> None:
    """Tell each client its address, and then send back what it sends."""

    def answer(connection: socket.socket, peer: str) -> None:
        with connection, contextlib.suppress(OSError):
            connection.sendall(peer.encode())
            while data := connection.recv(64):
                connection.sendall(data)

    with contextlib.suppress(OSError):
        while True:
            connection, (peer, _) = server.accept()
            threading.Thread(target=answer, args=(connection, peer), daemon=True).start()


@pytest.fixture
def network(request: pytest.FixtureRequest) -> Iterator[tuple[Lab, Gateway, Gateway, Host]]:
    """Both gateways, the first of them master, and a host behind them. The parameter has options for ``Gateway``."""
    options = getattr(request, "param", {})
    with Lab() as lab:
        inside, outside = lab.segment("inside"), lab.segment("outside")
        provider, client = lab.host("provider"), lab.host("client")
        lab.plug_in(provider, outside, "eth0", f"{SERVER[0]}/24")
        lab.plug_in(client, inside, "eth0", "10.0.0.50/24")
        first = Gateway(lab, 1, inside, outside, **options)
        wait_until(lambda: first.addresses == [INSIDE, OUTSIDE], 20, "the first gateway serves", every_s=0.1)
        second = Gateway(lab, 2, inside, outside, **options)
        client.namespace.ip(f"route add default via {INSIDE}")
        with provider.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as server:
            server.bind(SERVER)
            server.listen()
            threading.Thread(target=serve, args=(server,), daemon=True).start()
            wait_until(
                lambda: first.addresses == [INSIDE, OUTSIDE] and not second.addresses,
                20,
                "the first gateway has both addresses",
            )
            wait_until(lambda: all(one.knows_the_other for one in (first, second)), 10, "the gateways know each other")
            yield lab, first, second, client


def moved(source: Gateway, target: Gateway) -> None:
    """Until both addresses are on ``target``."""
    wait_until(
        lambda: target.addresses == [INSIDE, OUTSIDE] and not source.addresses,
        10,
        f"{target.host.name} has both addresses",
    )


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "network", [{}, {"own_address": False}], ids=["own-addresses", "one-public-address"], indirect=True
)
def test_a_connection_outlives_its_gateway(network: tuple[Lab, Gateway, Gateway, Host], goal) -> None:
    lab, first, second, client = network
    with contextlib.closing(Conversation(client)) as conversation:
        assert conversation.peer == OUTSIDE
        hand_over(first.sidecar, second.sidecar, "inside")
        moved(first, second)
        goal("pause at a handover", conversation.wait_working_ms(), limit_ms=300)
        lab.kill(second.host)
        wait_until(lambda: first.addresses == [INSIDE, OUTSIDE], 10, "the first gateway has both addresses again")
        goal("pause at a failover", conversation.wait_working_ms(), limit_ms=2000)


@pytest.mark.slow
@pytest.mark.parametrize("network", [STEADY], ids=["steady"], indirect=True)
def test_a_gateway_that_was_rebooted_learns_the_connections(network: tuple[Lab, Gateway, Gateway, Host], goal) -> None:
    _, first, second, client = network
    with contextlib.closing(Conversation(client)) as conversation:
        second.forget_connections()
        wait_until(
            lambda: "ESTABLISHED" in second.host.namespace.run("conntrack", "-L", "-p", "tcp"),
            10,
            "the other gateway has sent them",
        )
        hand_over(first.sidecar, second.sidecar, "inside")
        moved(first, second)
        goal("pause at a handover", conversation.wait_working_ms(), limit_ms=300)


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
@pytest.mark.acceptance
def test_a_dead_link_moves_both_addresses(network: tuple[Lab, Gateway, Gateway, Host], interface: str, goal) -> None:
    lab, first, second, client = network
    with contextlib.closing(Conversation(client)) as conversation:
        lab.unplug(first.host, interface)
        moved(first, second)
        goal("pause at a failover", conversation.wait_working_ms(), limit_ms=2000)


@pytest.mark.acceptance
def test_a_gateway_without_internet_gives_way(network: tuple[Lab, Gateway, Gateway, Host]) -> None:
    """Its own link is up, but the way behind it is cut."""
    lab, first, second, client = network
    lab.mute(first.host, "eth1")
    moved(first, second)
    with contextlib.closing(Conversation(client)) as conversation:
        assert conversation.peer == OUTSIDE
