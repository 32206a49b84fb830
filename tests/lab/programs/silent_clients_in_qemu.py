"""The program that tests/acceptance/test_client_list_kernel.py runs on Debian's own kernel."""

import contextlib
import os
import socket

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, VIP6, hand_over, start_cluster
from lab.traffic.silent_clients import (
    STRICT_FIREWALL,
    Clients,
    serve,
    sockets_at,
    wait_copied,
    wait_outcome,
    wait_rules,
)

QUIET = ("listens", "waits")


def main():
    print("kernel", os.uname().release, flush=True)
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        for name in "ab":
            stack.enter_context(serve(lab[name].namespace, name))
        a, b = start_cluster(lab, 2, addresses=[VIP4, VIP6], reset_after="600ms", **STEADY)
        wait_rules(a)
        wait_rules(b)
        lab.client.namespace.run("nft", STRICT_FIREWALL)
        lab.client.namespace.run(
            "nft", "--check", "-f", "-", stdin=a.host.namespace.run("nft", "list", "table", "inet", wait_rules(a))
        )
        clients = stack.enter_context(Clients(lab.client.namespace))

        # Before Linux 6.0, the kernel refuses to abort what remains of these sockets.
        listener = stack.enter_context(a.host.namespace.call(socket.create_server, ("", 81)))
        for _ in range(10):
            stack.enter_context(lab.client.namespace.call(socket.create_connection, (VIP4, 81), 30))
            listener.accept()[0].close()
        first = clients.open(VIP4, QUIET, "a")
        wait_copied(b, len(first))
        hand_over(a, b)
        wait_outcome(first, "reset")
        wait_until(lambda: not sockets_at(a.host, VIP4), 30, "the former master has closed its sockets")
        assert a.group()["client_list"]["unprotected"] == []
        print("passed: handover", flush=True)

        second = clients.open(VIP4, QUIET, "b") + clients.open(VIP6, QUIET, "b")
        wait_copied(a, len(second))
        lab.kill(b.host)
        wait_outcome(second, "reset")
        print("passed: death", flush=True)


if __name__ == "__main__":
    main()
