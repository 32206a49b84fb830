"""Causes the same fault with and without the detour, and compares what the clients saw.

A seed always gives the same case.
"""

import contextlib
import random
import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from carp_detour.liveness.hosts import RESET_AFTER_S
from lab.hosts.detour_nodes import NO_PINGS, is_acknowledged
from lab.hosts.detour_setups import KEEPING, NETWORKS, POLICIES, TWO_NICS, Setup, running
from lab.hosts.sidecar import VIP4
from lab.traffic.connections import NewFlows, new_socket

CLIENTS_PER_NODE, EVERY_S, TAKEOVER_S = 4, 0.05, 0.2
ASK_AGAIN_S = 0.2


def _master_dies(service):
    service.lab.cut(service.lab["a"])
    time.sleep(TAKEOVER_S)
    service.give_address("b", take_back=False)


def _master_loses_its_cable(service):
    service.lab.cut(service.lab["a"], "eth0")
    time.sleep(TAKEOVER_S)
    service.give_address("b", take_back=False)


def _master_dies_after_pings_were_forbidden(service):
    service.lab[service.names[-1]].namespace.run("nft", NO_PINGS.format(source="").replace("firewall", "no-pings"))
    time.sleep(RESET_AFTER_S + 1)
    _master_dies(service)


def _former_master_dies(service):
    service.give_address("b")
    time.sleep(1)
    service.lab.cut(service.lab["a"])


def _outage(service):
    last = service.lab[service.names[-1]]
    service.lab.cut(last)
    time.sleep(2)
    service.lab.heal(last)


FAULTS = {
    "the master dies": _master_dies,
    "the master loses its cable": _master_loses_its_cable,
    "the master dies after pings were forbidden": _master_dies_after_pings_were_forbidden,
    "a handover": lambda service: service.give_address("b"),
    "the former master dies": _former_master_dies,
    "a node dies": lambda service: service.lab.cut(service.lab[service.names[-1]]),
    "a node is away for 2 s": _outage,
    "a node stalls": lambda service: service.stall(service.names[-1], 0.3),
}


class Case(NamedTuple):
    setup: Setup
    fault: str

    def __str__(self):
        return f"{self.fault}, {self.setup.nodes} nodes, {self.setup.policy}, {self.setup.network}"


def case_of(seed):
    """The faults take turns, so that a few seeds have them all."""
    chance, fault = random.Random(seed), list(FAULTS)[seed % len(FAULTS)]
    network = chance.choice(TWO_NICS if "cable" in fault else NETWORKS)
    policy = chance.choice(POLICIES[:2] if network in TWO_NICS else POLICIES)  # Spread needs one NIC.
    nodes = chance.choice((3, 5) if "pings" in fault else (2, 3, 5))
    return Case(Setup(nodes, policy, network), fault)


class Client:
    """Keeps its connection, and opens another one when that breaks.

    It never falls silent. If a node dies after it has acknowledged a request, and before its pod answers, TCP has
    nothing to repeat. Only a sidecar wakes such a client of a dead master, and this lab has none. So the client would
    hang with or without the detour, and chance would decide in which of the two runs. Therefore it asks again.
    """

    def __init__(self, namespace):
        self._namespace, self._connection = namespace, None
        self.pod = self._ask()
        self.is_lost, self.longest_s = False, 0.0

    def _ask(self):
        if self._connection is None:
            self._connection = new_socket(self._namespace, VIP4, 30)
            self._connection.connect((VIP4, 80))
        self._connection.send(b"?")
        answers = select.poll()
        answers.register(self._connection, select.POLLIN)
        deadline = time.monotonic() + self._connection.gettimeout()
        while not answers.poll(1000 * ASK_AGAIN_S):
            if time.monotonic() > deadline:
                raise TimeoutError
            if is_acknowledged(self._connection):
                self._connection.send(b"?")
        return self._connection.recv(100)[:1].decode()

    def run(self, stop):
        answered = time.monotonic()
        while not stop.wait(EVERY_S):
            try:
                is_answered = bool(self._ask())
            except OSError:
                is_answered = False
            now = time.monotonic()
            self.longest_s = max(self.longest_s, now - answered)
            if is_answered:
                answered = now
            elif not stop.is_set():
                self.is_lost = True
                self._connection.close()
                self._connection = None
        self._connection and self._connection.close()

    def interrupt(self):
        with contextlib.suppress(OSError, AttributeError):
            self._connection.shutdown(socket.SHUT_RDWR)


class Seen(NamedTuple):
    waits_s: dict
    """The longest wait of a client, by its first pod."""
    lost: set
    """The pods of which a connection broke."""
    lost_datagrams: int


def observe(case, watch_s, *, detour):
    with running(case.setup, detour=detour) as service:
        namespace, stop = service.lab.client.namespace, threading.Event()
        clients = [Client(namespace) for _ in range(CLIENTS_PER_NODE * case.setup.nodes)]
        with ThreadPoolExecutor(len(clients)) as pool, NewFlows(namespace, VIP4) as flows:
            runs = [pool.submit(client.run, stop) for client in clients]
            try:
                time.sleep(0.3)
                FAULTS[case.fault](service)
                time.sleep(watch_s)
            finally:
                stop.set()
                for client in clients:
                    client.interrupt()
        for run in runs:
            run.result()
    waits_s = {
        client.pod: round(client.longest_s, 2) for client in sorted(clients, key=lambda client: client.longest_s)
    }
    return Seen(
        waits_s, {client.pod for client in clients if client.is_lost}, sum(not call.answered for call in flows.calls)
    )


def compare(case, slack_s):
    """Returns both results, and a message for each way in which the detour was worse.

    A client may wait ``slack_s`` longer.
    """
    with ThreadPoolExecutor(2) as pool:
        off, on = pool.map(lambda detour: observe(case, RESET_AFTER_S + slack_s + 1.5, detour=detour), (False, True))
    # The clients of a silent node have their own limit, also if only a slot has brought them there.
    is_silent = case.fault in ("a node dies", "a node is away for 2 s") or "pings" in case.fault
    is_spread = case.setup.policy == "spread" and case.setup.network in KEEPING
    silent = {"abcde"[case.setup.nodes - 1]} if is_silent else set()
    silent |= {"a"} if is_spread and case.fault == "the former master dies" else set()
    faults = []
    for pod, wait_s in on.waits_s.items():
        # A client that connects again draws its pod by chance, so only the slowest ones can be compared.
        has_twin = pod in off.waits_s and pod not in off.lost
        limit_s = (off.waits_s[pod] if has_twin else max(off.waits_s.values())) + slack_s
        # Nobody can know that a master is dead and has not only paused, so its clients are held.
        is_held = pod in on.lost and "master" in case.fault
        if is_held or (pod in silent and (is_spread or case.fault == "a node dies")):
            limit_s = RESET_AFTER_S + slack_s
        if wait_s > limit_s:
            faults.append(f"a client of {pod} waited {wait_s} s, and {limit_s:.2f} s are allowed")
    # Without the detour, a client of a dead pod hangs instead of being reset.
    may_be_lost = (
        off.lost | ({"a"} if "master" in case.fault else set()) | (silent if "away" not in case.fault else set())
    )
    if case.fault == "a handover" and case.setup.network in KEEPING:
        may_be_lost = set()
    if lost := on.lost - may_be_lost:
        faults.append(f"connections to {sorted(lost)} were lost")
    if case.fault == "a node stalls" and on.lost_datagrams > off.lost_datagrams:
        faults.append(f"{on.lost_datagrams} datagrams were lost, instead of {off.lost_datagrams}")
    return off, on, faults
