"""A short interruption, or one that is the observer's own, costs no connection. The test plays the election."""

import contextlib
import socket
import time

import pytest

from lab.hosts.detour_nodes import ask
from lab.hosts.detour_setups import Setup, running
from lab.hosts.sidecar import VIP4

pytestmark = pytest.mark.needs("netns", "nft")
acceptance = pytest.mark.acceptance


def open_connections(service, count=12):
    """Each with the node of its pod."""
    return {connection: ask(connection) for connection in (service.connect(VIP4) for _ in range(count))}


def send(connections):
    for connection in connections:
        connection.send(b"?")


def answers(connections):
    return {connection: connection.recv(1).decode() for connection in connections}


@pytest.mark.parametrize(
    "setup, fault",
    [
        pytest.param(Setup(3, "Local"), "pause", marks=pytest.mark.slow),
        pytest.param(Setup(2, "Cluster"), "pause", marks=acceptance),
        pytest.param(Setup(3, "Cluster"), "cut", marks=acceptance),
        pytest.param(Setup(2, "Local"), "cut", marks=acceptance),
        pytest.param(Setup(3, "spread"), "pause", marks=acceptance),
        pytest.param(Setup(3, "spread Cluster"), "unplug", marks=acceptance),
        pytest.param(Setup(3, "Local", "second NIC"), "unplug", marks=acceptance),
    ],
    ids=str,
)
def test_the_connections_of_a_returning_master_and_of_its_successor_survive(setup, fault):
    # A busy machine must not turn the interruption into a long one.
    with running(setup, flags=["--reset-after=20s"]) as service:
        lab = service.lab
        old = open_connections(service)
        with service.detours["a"].frozen() if fault == "pause" else contextlib.nullcontext():
            (lab.unplug if fault == "unplug" else lab.cut)(lab["a"], "eth0")
            time.sleep(0.2)
            service.give_address("b", take_back=False)
            send(old)
            time.sleep(0.6)
            new = open_connections(service)
            lab.heal(lab["a"])
            service.give_address("a")
            send(new)
        assert answers(old | new) == old | new


@acceptance
@pytest.mark.timing
def test_the_connections_between_two_quick_handovers_survive():
    with running(Setup(3, "Local")) as service:
        with service.detours["c"].frozen():
            service.give_address("b")
            connections = open_connections(service)
            service.give_address("c")
            send(connections)
        assert answers(connections) == connections


@acceptance
def test_the_connections_of_living_nodes_do_not_wait_for_a_silent_one():
    with running(Setup(3, "Local"), flags=["--reset-after=1m"]) as service:
        (of_a,) = open_connections(service, 1)
        service.give_address("b")
        service.wait_ready()
        of_b = open_connections(service)
        service.give_address("c")
        service.lab.cut(service.lab["a"])
        send([of_a, *of_b])
        assert answers(of_b) == of_b
        of_a.settimeout(2)
        with pytest.raises(TimeoutError):
            of_a.recv(1)


@acceptance
@pytest.mark.parametrize("fault", ["cut", "unplug"])
@pytest.mark.parametrize("setup", [Setup(2, "Cluster"), Setup(3, "spread")], ids=str)
def test_no_node_counts_as_dead_while_the_switch_restarts(setup, fault):
    with running(setup, flags=["--reset-after=2s"]) as service:
        lab = service.lab
        connections = open_connections(service)
        time.sleep(3.5)  # The master has noted the client as a bystander.
        for name in service.names:
            getattr(lab, fault)(lab[name])
        time.sleep(5)
        assert "Dead" not in service.detours["a"].avoided().values()
        lab.heal(lab["a"])
        send(connections)
        time.sleep(0.3)
        for name in service.names[1:]:
            lab.heal(lab[name])
        assert answers(connections) == connections


@acceptance
@pytest.mark.timing
@pytest.mark.parametrize("flag, limits", [("0s", ()), ("3s", ((VIP4, 0),))], ids=["detour", "group"])
def test_with_0s_the_first_packet_at_the_successor_is_reset(flag, limits):
    with running(Setup(3, "Local"), flags=[f"--reset-after={flag}"]) as service:
        service.view = {"reset_after": limits}
        service.show_all()
        connections = open_connections(service)
        time.sleep(1)
        service.lab.cut(service.lab["a"])
        time.sleep(0.3)
        service.give_address("b", take_back=False)
        send(connections)
        time.sleep(0.1)
        assert all(connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) for connection in connections)
