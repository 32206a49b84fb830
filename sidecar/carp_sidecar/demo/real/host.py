"""One host of ``carp-sidecar demo``: a network namespace that runs the real daemon.

A veth pair connects the host to the demo's switch. The daemon (the sidecar) runs as it does in
production, as the child of a guardian process that cleans up if it crashes.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from carp_sidecar.console.client import Client, CommandFailed
from carp_sidecar.demo.real.client import TTLS
from carp_sidecar.demo.real.namespace import Namespace, wait_until
from carp_sidecar.demo.scenes import ADDRESS, ADVSKEWS, GROUP, TIMEOUT_S, SceneFailed


class NamespaceHost:
    """A demo host, initially powered off. ``port`` is the name of its port on the switch."""

    _namespace: Namespace
    _guardian: "subprocess.Popen[str]"

    def __init__(self, name: str, address: str, folder: Path, key_file: Path) -> None:
        self.name = name
        self.port = f"port-{name}"
        self._address = address
        self._cleanup = contextlib.ExitStack()
        self._config = folder / "sidecar.json"
        self._log = folder / "log"
        self._socket = folder / "control.sock"
        group = {
            "name": GROUP,
            "vhid": 1,
            "interface": "eth0",
            "addresses": [ADDRESS],
            "advskew": ADVSKEWS[name],
            "mac_address": "Virtual",
            "preemption": {"enabled": True},
            "authentication": {"mode": "Strict", "key_file": str(key_file)},
        }
        folder.mkdir(mode=0o700)
        self._config.touch(mode=0o600)
        config = {
            "state_dir": str(folder / "state"),
            "control_socket": str(self._socket),
            "group": [group],
        }
        self._config.write_text(json.dumps(config))

    def power_on(self, switch: Namespace) -> None:
        """Create a fresh namespace and connect it to ``switch``.

        This does not start the sidecar.
        """
        self._namespace = Namespace(self.name)
        self._cleanup.callback(self._namespace.close)
        self._cleanup.callback(
            wait_until, self._kill_all, TIMEOUT_S, f"the processes of {self.name} end"
        )
        self._namespace.sysctl("net.ipv4.ip_default_ttl", TTLS[self.name])
        switch.ip(
            f"link add {self.port} type veth peer name eth0 address 02:00:00:00:00:0{self.name} "
            f"netns {self._namespace.pid}"
        )
        # Some kernels lack macvlan. Find that out now, while the demo can still fall back on the
        # simulation.
        self._namespace.ip("link add test0 link eth0 type macvlan", "link del test0")
        self._namespace.ip("link set eth0 up", f"address add {self._address}/24 dev eth0")

    def power_off(self) -> None:
        """Kill all processes and remove the namespace, if the host is on."""
        self._cleanup.close()

    def _kill_all(self) -> bool:
        """Kill all processes, and return whether none is left.

        The caller repeats this, because a guardian that is just starting may enter the namespace
        after our scan.
        """
        self._namespace.kill_all()
        return not self._namespace.processes()

    def start(self) -> Client:
        """Start the sidecar, and return a connection to it."""
        # Run this same program, however it was installed. -P keeps Python from importing anything
        # from the current directory.
        command = [sys.executable, "-P", "-m", "carp_sidecar", "run", "--config", str(self._config)]
        self._guardian = self._namespace.start(
            command, self._log, {"PYTHONPATH": os.pathsep.join(sys.path)}
        )
        wait_until(self._accepts_connections, TIMEOUT_S, f"the sidecar on {self.name} starts")
        return self.connect()

    def _accepts_connections(self) -> bool:
        if self._guardian.poll() is not None:
            last_line = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise SceneFailed(f"the sidecar on {self.name} has ended: {last_line}")
        with contextlib.suppress(CommandFailed), self.connect():
            return True
        return False

    def connect(self) -> Client:
        """Open a connection to the sidecar's control socket."""
        return Client(str(self._socket))

    def terminate(self) -> None:
        """Send SIGTERM, and wait for the sidecar to exit."""
        self._guardian.terminate()
        self._guardian.wait(TIMEOUT_S)

    def kill(self) -> None:
        """Send SIGKILL to the sidecar, and let its guardian clean up.

        The guardian then gets SIGTERM, because it would otherwise start a new sidecar.
        """
        for pid in self._namespace.processes():
            if pid != self._guardian.pid:
                os.kill(pid, signal.SIGKILL)
        self.terminate()

    def errors(self) -> list[str]:
        """Return the errors in the sidecar's log, each with its cause."""
        errors = []
        # The log may not exist yet, or may end with half a line.
        with contextlib.suppress(OSError, ValueError):
            for line in self._log.read_text(errors="replace").splitlines():
                if line.startswith("{") and (entry := json.loads(line))["level"] == "error":
                    cause = entry.get("exception", "").strip().rpartition("\n")[2]
                    errors.append(f"{entry['msg']} {cause}".strip())
        return errors
