"""Turns spread on for the nodes of ``lab.hosts.detour_nodes``, and waits for their shares."""

import socket

from carp_common.documents.detour_view import Endpoint, Frontend, Rank, Spread, packed
from lab.hosts.detour_nodes import ADDRESSES

PODS = {4: packed("10.244.0.2"), 16: packed("fd44::2")}


def fields(members="abc", terminating="", **settings):
    pods = tuple(Endpoint(b"", 80, name, Rank.TERMINATING if name in terminating else Rank.READY) for name in "abc")
    frontends = [
        Frontend(
            "default/web",
            packed(address),
            protocol,
            80,
            tuple(pod._replace(address=PODS[len(packed(address))]) for pod in pods),
            **settings,
        )
        for address in ADDRESSES
        for protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP)
    ]
    spread = (Spread(ADDRESSES, tuple(members)),) if members else ()
    return {"frontends": tuple(frontend._replace(policy_local=True) for frontend in frontends), "spread": spread}


def spread(nodes, *arguments, **settings):
    nodes.view = fields(*arguments, **settings)
    for name in nodes.names:
        nodes.show(name)


def wait_shares(nodes, master, serving, **left_out):
    """Until the master reports this for both addresses."""
    expected = [(list(ADDRESSES), dict.fromkeys(serving) | left_out)] if serving else []

    def shares(status):
        return [
            (one["addresses"], {node["name"]: node.get("reason") for node in one["nodes"]})
            for one in status.get("spread", ())
        ]

    nodes.detours[master].wait(lambda status: shares(status) == expected, f"{master} reports {expected}")
