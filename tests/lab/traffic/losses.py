"""Causes a fault while ``lab.traffic.mixed_clients`` run, and counts what it costs them at each address.

A connection is *older* if it had an answer before the fault began. All others are *new*: they were opened during the
fault, or soon after it.
"""

import contextlib
import selectors
import socket
import time

from lab.traffic.mixed_clients import BUSY, IDLE

KNOCK_S = 0.02
"""The time between two attempts to connect after a death."""
RESET_S = 4.0
"""A reset that an interruption causes has arrived this long after its start."""
DEATH_S = 10.0
"""A client that has neither an answer nor a reset this long after a death is still waiting."""
CONNECT_S = 15.0


def interrupt(clients, fault):
    """Call ``fault``, which returns when it is over, and return the counts of each address."""
    began = time.monotonic()
    fault()
    length_s = time.monotonic() - began
    time.sleep(max(2.0, RESET_S - length_s))
    # TCP doubles its timeout, so the next try may come as long after the fault as that has lasted.
    connections = clients.finish(length_s + RESET_S)
    # A busy machine can stretch a fault, which the report has to show.
    lasted = {"waits s": {"fault lasted": round(length_s, 3)}}
    return {address: count(connections, address, began) | lasted for address in clients.addresses}


def outlive(clients, victim, died, power_off, began=None):
    """Return the counts and times of each address. Call this as soon as the host ``victim`` is cut off for good.

    Losses count from ``began``, if something has led up to the death. Times always count from ``died``.
    ``power_off`` is called after the measurement, which it would slow down.
    """
    began = began or died
    try:
        connected = clients.namespace.call(_knock, clients.addresses)
        time.sleep(max(0.0, died + DEATH_S - time.monotonic()))
        connections = clients.finish(2.0)
    finally:
        power_off()
    found = {}
    for address in clients.addresses:
        older, _ = _split(connections, address, began)
        living = [one for one in older if one.server != victim.name]
        until_reset = [(one.kind, min(DEATH_S, one.ended_at - died)) for one in older if one.error]
        waits = {
            "new connections": [connected[address] - died if address in connected else CONNECT_S],
            "reset of a client that sends": [wait_s for kind, wait_s in until_reset if kind == BUSY],
            "reset of a silent client": [wait_s for kind, wait_s in until_reset if kind == IDLE],
            "pause of a survivor": [one.longest_wait_s for one in older if one.kind == BUSY and not one.error],
        }
        found[address] = count(connections, address, began) | {
            "lost with a living server": _lost(living),
            "with a living server": len(living),
            "waits s": {name: round(max(times), 3) for name, times in waits.items() if times},
        }
    return found


def count(connections, address, began):
    older, new = _split(connections, address, began)
    refused = sum(one.error == ConnectionRefusedError.__name__ for one in new)
    early = _lost(one for one in connections if one.address == address and one.ended_at < began)
    counts = {"lost": _lost(older), "of": len(older), "new lost": _lost(new), "new": len(new)}
    return counts | {"refused": refused, "lost before the fault": early}


def _split(connections, address, began):
    """Return the older and the new connections, without those that had ended before the fault."""
    affected = [one for one in connections if one.address == address and one.ended_at >= began]
    return [one for one in affected if one.accepted_at < began], [one for one in affected if one.accepted_at >= began]


def _lost(connections):
    return sum(bool(one.error) for one in connections)


def _knock(addresses):
    """Keep opening connections to each address until one succeeds, and return those moments."""
    connected = {}
    ends = time.monotonic() + CONNECT_S
    with selectors.DefaultSelector() as selector:
        while len(connected) < len(addresses) and time.monotonic() < ends:
            now = time.monotonic()
            for address in set(addresses) - connected.keys():
                attempt = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
                attempt.setblocking(False)
                attempt.connect_ex((address, 80))
                selector.register(attempt, selectors.EVENT_WRITE, (address, now))
            next_at = time.monotonic() + KNOCK_S
            while ended := selector.select(next_at - time.monotonic()):
                for key, _ in ended:
                    with selector.unregister(key.fileobj).fileobj as attempt, contextlib.suppress(OSError):
                        attempt.getpeername()
                        connected.setdefault(key.data[0], time.monotonic())
            for key in [key for key in selector.get_map().values() if key.data[1] < now - 0.5]:
                selector.unregister(key.fileobj).fileobj.close()
        for key in list(selector.get_map().values()):
            key.fileobj.close()
    return connected
