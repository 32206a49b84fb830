"""Plays one cell of the layer ``spread``: three nodes with real detours, and a Service with or without spread."""

import time

from chaos.sweep.cells import LONG_S
from chaos.sweep.costs import Costs
from lab.hosts.detour_nodes import ask
from lab.hosts.detour_setups import Setup, running
from lab.hosts.sidecar import VIP4
from lab.traffic.connections import EVERY_S, NewConnections, OpenConnections

_POLICIES = {"cluster": ("Cluster", "spread Cluster"), "local": ("Local", "spread")}
_VICTIMS = {"master": "a", "backup": "b"}
_OLDER_PORTS = range(20000, 20024)
_REUSED_PORTS = range(21000, 21045)
_SETTLE_S = 3.0
"""A NAT needs a moment before it reuses a port, and the nodes need one to follow a change."""


def play(cell, _number, sources, *, is_spread):
    """Return the costs of one play, and the log of each detour."""
    setup = Setup(3, _POLICIES[cell.setup][is_spread])
    with running(setup, sources=sources) as service:
        client = service.lab.client.namespace
        with OpenConnections(client) as older, OpenConnections(client) as newer:
            for connection in _connect(service, _OLDER_PORTS):
                older.add(connection)
            with NewConnections(client, VIP4) as stream:
                _FAULTS[cell.step.fault](service, _VICTIMS[cell.step.victim], newer)
                time.sleep(_SETTLE_S)
            costs = Costs(
                outage_s=EVERY_S * sum(not call.answered for call in stream.calls),
                lost_older=len(older.lost()),
                lost_newer=len(newer.lost()),
            )
        return costs.rounded(), {name: detour.log.read_text() for name, detour in service.detours.items()}


def _connect(service, ports):
    connections = [service.connect(VIP4, port=port) for port in ports]
    for connection in connections:
        ask(connection)
    return connections


def _publish(service, except_to=""):
    """Tell the detours and the kube-proxies which pods are ready now."""
    for name in service.names.replace(except_to, ""):
        service.write_proxy_rules(name)
    service.show_all()


def _replaced_pod(service, victim, newer):
    for connection in _connect(service, _REUSED_PORTS):
        connection.close()
    service.pods = service.names.replace(victim, "")
    _publish(service)
    if victim == service.master and "Cluster" not in service.setup.policy:
        service.give_address("c")
    time.sleep(_SETTLE_S)
    for connection in _connect(service, _REUSED_PORTS):
        newer.add(connection)
    service.renumber_pod(victim)
    service.pods = service.names
    _publish(service)


def _flush(service, victim, _newer):
    service.lab[victim].namespace.run("nft", "flush table ip kube-proxy")
    time.sleep(LONG_S)
    service.write_proxy_rules(victim)


def _stale_proxy(service, victim, _newer):
    former = service.pod_address(victim)
    service.renumber_pod(victim)
    _publish(service, except_to=victim)
    time.sleep(_SETTLE_S)  # The former pod serves on for a moment, and finishes its connections.
    refusal = f"type filter hook input priority 0; ip daddr {former} tcp flags syn reject with tcp reset"
    service.lab[f"pod-{victim}"].namespace.run("nft", f"table ip stopped {{ chain got {{ {refusal}; }}; }}")
    time.sleep(2 * LONG_S)


_FAULTS = {"replaced-pod": _replaced_pod, "flush": _flush, "stale-proxy": _stale_proxy}
