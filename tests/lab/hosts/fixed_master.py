"""Gives the detours of three ``Nodes`` a spread Service, whose master is a."""

import contextlib
import socket

from carp_common.documents.detour_view import Endpoint, Frontend, Host, Spread, View, packed
from lab.hosts.detour_nodes import ADDRESSES, Nodes
from lab.hosts.namespace import wait_until

POD_NETWORKS = "10.244.0.", "fd44::"


@contextlib.contextmanager
def with_fixed_master(lab, sources=None):
    """The node a has the addresses. No sidecar runs, so they stay there on a busy machine too."""
    with Nodes(lab, sources=sources) as nodes:
        lab["a"].namespace.ip(*(f"addr add {address} dev eth0 nodad preferred_lft 0" for address in ADDRESSES))
        yield nodes


def show(nodes, ready="abc", hosts="abc", members="abc", **settings):
    """Give each detour a view in which the pods of these nodes are ready."""
    known = tuple(Host(name, (nodes.lab[name].address(4), nodes.lab[name].address(6))) for name in hosts)
    frontends = tuple(
        Frontend(
            "default/web",
            packed(address),
            socket.IPPROTO_TCP,
            80,
            tuple(Endpoint(packed(f"{network}2"), 80, name) for name in ready),
            **settings,
        )
        for address, network in zip(ADDRESSES, POD_NETWORKS, strict=True)
    )
    for name, detour in nodes.detours.items():
        detour.show(View(name, known, frontends, ADDRESSES, spread=(Spread(ADDRESSES, tuple(members)),)))


def wait_slots(nodes, serving, **reasons):
    """Return the slots of each node, once the master gives them to these nodes in both families."""

    def slots():
        reports = nodes.detours["a"].status().get("spread", ())
        entries = reports[0]["nodes"] if len(reports) == 1 else ()
        found = {entry["name"]: entry["slots"] for entry in entries if entry["slots"]}
        has_reasons = reasons.items() <= {(entry["name"], entry.get("reason")) for entry in entries}
        return found.keys() == set(serving) and has_reasons and found

    return wait_until(slots, 40, f"{serving} have the slots, and {reasons}", 0.1)


def spread(nodes, **settings):
    show(nodes, **settings)
    for name in "bc":
        nodes.wait_claimant(name)
    return wait_slots(nodes, "abc")


def scale(nodes, ready):
    """Make the pods of these nodes the ready ones, and wait until the slots have followed."""
    show(nodes, ready=ready)
    wait_slots(nodes, ready)
