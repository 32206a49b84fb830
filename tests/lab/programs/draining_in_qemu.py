"""The program with which tests/acceptance/test_client_list_kernel.py drains connections on Debian's own kernel."""

import time

from lab.hosts.draining import ADDRESSES, running_servers, start, wait_draining, wait_in_ruleset, wait_no_leftovers
from lab.hosts.network import Lab
from lab.hosts.sidecar import hand_over
from lab.traffic.silent_clients import Clients, ask, wait_outcome

PATIENCE_S = 8


def main():
    with Lab.simple(2) as lab, running_servers(lab, "ab"), Clients(lab.client.namespace) as clients:
        a, b = start(lab, reset_after=f"{1.5 * PATIENCE_S:g}s")
        # In an emulator, loading the modules for the rules takes longer than the hold.
        for master, successor in (a, b), (b, a):
            hand_over(master, successor)
            wait_draining(master, "Idle")
        old = [clients.connect(address) for address in ADDRESSES]
        silent = [client for address in ADDRESSES for client in clients.open(address, ["waits"])]
        a.host.namespace.run("conntrack", "-D", "-d", ADDRESSES[0])  # as if they were older than the setting
        hand_over(a, b)
        wait_in_ruleset(b.host, "dup to")
        time.sleep(PATIENCE_S + 2)  # Without its probes, the draining would end in this time.
        assert "".join(map(ask, old)) == "aaAA"
        assert "".join(ask(clients.connect(address)) for address in ADDRESSES) == "bbBB"
        wait_draining(a, "Draining", connections=8)
        a.request("resign", group="web")
        wait_outcome(silent, "reset")
        wait_no_leftovers(a.host)
        print("passed: draining", flush=True)


if __name__ == "__main__":
    main()
