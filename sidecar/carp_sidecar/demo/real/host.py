"""One host of the demo: a namespace with a cable to the switch, and a sidecar with a folder of its own."""

__all__ = ["Host"]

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


class Host:
    """It begins without power. Its port on the switch is ``port``."""

    _namespace: Namespace
    _guardian: "subprocess.Popen[str]"

    def __init__(self, name: str, address: str, folder: Path, key_file: Path) -> None:
        self.name = name
        self.port = f"port-{name}"
        self._address = address
        self._power = contextlib.ExitStack()
        self._config, self._log, self._socket = (
            folder / "sidecar.json",
            folder / "log",
            folder / "control.sock",
        )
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
        self._config.write_text(
            json.dumps(
                {
                    "state_dir": str(folder / "state"),
                    "control_socket": str(self._socket),
                    "group": [group],
                }
            )
        )

    def power_on(self, switch: Namespace) -> None:
        """Boot with an empty kernel, and without a sidecar."""
        self._namespace = Namespace(self.name)
        self._power.callback(self._namespace.close)
        self._power.callback(
            wait_until, self._kill_all, TIMEOUT_S, f"the processes of {self.name} end"
        )
        self._namespace.sysctl("net.ipv4.ip_default_ttl", TTLS[self.name])
        switch.ip(
            f"link add {self.port} type veth peer name eth0 address 02:00:00:00:00:0{self.name} netns {self._namespace.pid}"
        )
        # Some kernels have no macvlan. We find that out now, while the demo can still choose the simulation.
        self._namespace.ip("link add trial link eth0 type macvlan", "link del trial")
        self._namespace.ip("link set eth0 up", f"address add {self._address}/24 dev eth0")

    def power_off(self) -> None:
        """End every process and the namespace, if the host has power."""
        self._power.close()

    def _kill_all(self) -> bool:
        """Whether all have ended. A guardian that is just starting may enter the namespace only after we have looked."""
        self._namespace.kill_all()
        return not self._namespace.processes()

    def start(self) -> Client:
        """Start the sidecar, and return a connection to it."""
        # The sidecar has to be this very program, however it was installed. With -P it imports nothing from the current folder.
        command = [sys.executable, "-P", "-m", "carp_sidecar", "run", "--config", str(self._config)]
        self._guardian = self._namespace.start(
            command, self._log, {"PYTHONPATH": os.pathsep.join(sys.path)}
        )
        wait_until(self._accepts, TIMEOUT_S, f"the sidecar on {self.name} starts")
        return self.connect()

    def _accepts(self) -> bool:
        if self._guardian.poll() is not None:
            last_line = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise SceneFailed(f"the sidecar on {self.name} has ended: {last_line}")
        with contextlib.suppress(CommandFailed), self.connect():
            return True
        return False

    def connect(self) -> Client:
        """A connection to the control socket."""
        return Client(str(self._socket))

    def terminate(self) -> None:
        """Send SIGTERM, and wait for the end."""
        self._guardian.terminate()
        self._guardian.wait(TIMEOUT_S)

    def kill(self) -> None:
        """Send SIGKILL to the sidecar. Its guardian cleans up, and gets SIGTERM because it would start a new sidecar."""
        for pid in self._namespace.processes():
            if pid != self._guardian.pid:
                os.kill(pid, signal.SIGKILL)
        self.terminate()

    def errors(self) -> list[str]:
        """The errors in the log of the sidecar, each with its cause."""
        errors = []
        with contextlib.suppress(
            OSError, ValueError
        ):  # There may be no log yet, or half a line at its end.
            for line in self._log.read_text(errors="replace").splitlines():
                if line.startswith("{") and (entry := json.loads(line))["level"] == "error":
                    cause = entry.get("exception", "").strip().rpartition("\n")[2]
                    errors.append(f"{entry['msg']} {cause}".strip())
        return errors
