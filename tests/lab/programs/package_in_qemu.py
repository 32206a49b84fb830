"""The program that tests/acceptance/test_arm64.py runs after it has installed the Debian package.

Two hosts boot from the files of the machine, each with its own systemd, and run the service of the package.
"""

import contextlib
import json
import os
import subprocess
from functools import partial
from pathlib import Path

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4, VIP6
from lab.hosts.systemd import NAME, Systemd
from lab.traffic.silent_clients import Clients, serve, wait_outcome

LIMIT_S = 60
CONFIGURE = f"""
install -d /etc/kubecarp
(umask 077; {NAME} key > /etc/kubecarp/key)
cat > /etc/kubecarp/sidecar.toml <<EOF
[[group]]
name = "web"
vhid = 200
addresses = ["{VIP4}", "{VIP6}"]
authentication = {{ key_file = "/etc/kubecarp/key" }}
EOF
"""


def group(system):
    output = system.run("sh", "-c", f"{NAME} status -o json || true")
    return json.loads(output)["groups"][0] if output.startswith("{") else None


def has_clients(system, count):
    status = group(system)
    return status and status["client_list"]["state"] == "Copied" and status["client_list"]["connections"] >= count


def fail_over(lab, master, backup, system_of_backup, cause):
    """Asserts that ``cause`` wakes the silent clients of the master, and that they can connect to the backup."""
    with Clients(lab.client.namespace) as clients:
        for address in (VIP4, VIP6):
            clients.open(address, ("listens", "waits"), master)
        wait_until(partial(has_clients, system_of_backup, len(clients.all)), LIMIT_S, "the backup has the list", 1)
        cause()
        wait_outcome(clients.all, "reset")
        for address in (VIP4, VIP6):
            clients.connect(address, backup)


def main():
    print(f"machine: {os.uname().machine} with pages of {os.sysconf('SC_PAGESIZE')} bytes")
    print("kernel:", os.uname().release)
    subprocess.run(["sh", "-ec", CONFIGURE], timeout=LIMIT_S, check=True)
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        systems = {}
        for name, state in ("a", "MASTER"), ("b", "BACKUP"):
            stack.enter_context(serve(lab[name].namespace, name))
            (lab.directory / name).mkdir()
            system = systems[name] = stack.enter_context(Systemd.clean(lab[name], Path("/"), lab.directory / name))
            system.run("systemctl", "start", NAME)
            wait_until(lambda one=system, goal=state: (group(one) or {}).get("state") == goal, LIMIT_S, state, 1)
            print(system.run(NAME, "status", "web"))

        fail_over(lab, "a", "b", systems["b"], lambda: systems["a"].run(NAME, "handover", "web"))
        print("passed: handover")
        fail_over(lab, "b", "a", systems["a"], lambda: lab.kill(lab["b"]))
        print("passed: death")


if __name__ == "__main__":
    main()
