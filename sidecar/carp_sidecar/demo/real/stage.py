"""Runs the steps of ``carp-sidecar demo`` with real daemons (sidecars).

The hosts and the switch are network namespaces, which have no connection to the machine's own
network. If the machine cannot provide them, ``Unavailable`` tells the user why, and the demo falls
back on a simulation.
"""

import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

from carp_common.documents.control_requests import (
    HandoverRequest,
    WatchRequest,
)
from carp_common.status.sidecar import SidecarStatus
from carp_sidecar.console.client import Client, CommandFailed, result_of
from carp_sidecar.demo.real.client import pinging
from carp_sidecar.demo.real.host import NamespaceHost
from carp_sidecar.demo.real.namespace import (
    COMMAND_TIMEOUT_S,
    Namespace,
    NamespaceError,
    leave_network,
)
from carp_sidecar.demo.scenes import (
    GROUP,
    TIMEOUT_S,
    Scene,
    SceneFailed,
    Stage,
    Unavailable,
    new_story,
)
from carp_sidecar.demo.story import Outcome
from carp_sidecar.runtime.event_text import describe_change, describe_reason

_ERRORS = (NamespaceError, CommandFailed, OSError, subprocess.SubprocessError)
_ERRORS_SHOWN = 3
"""How many of each sidecar's last errors to show after a failed step."""
_PACKAGES = {
    "ip": "iproute2",
    "unshare": "util-linux",
    "nsenter": "util-linux",
    "setpriv": "util-linux",
}
"""The programs that we need, and the package that provides each."""
_MAX_FOLDER_BYTES = 60
"""The longest path that we accept for the system's temporary directory.

The path of a Unix socket is limited to 107 bytes. The rest is left for the demo's own
subdirectories and the name of each control socket.
"""


@contextlib.contextmanager
def real_stage() -> Iterator[Stage]:
    """Set up the hosts, the switch and the client, and remove them on exit.

    Raises Unavailable if this machine does not allow it.
    """
    # We find our namespaces by PID in /proc. If /proc belongs to another PID namespace, we might
    # enter the network namespaces of other programs.
    if Path("/proc/self").resolve().name != str(os.getpid()):
        raise Unavailable(
            "Real sidecars need a /proc that shows this process. To run them, mount one."
        )
    advice = _privilege_advice()
    try:
        leave_network()
    except OSError as error:
        raise Unavailable(f"Real sidecars need network namespaces. {advice}") from error
    os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"
    for program, package in _PACKAGES.items():
        if not shutil.which(program):
            raise Unavailable(
                f"Real sidecars need the program `{program}`. "
                f"To run them, install the package {package}."
            )
    if not find_spec("pyroute2"):
        raise Unavailable(
            "Real sidecars need the Python package pyroute2. "
            "To run them, install kubecarp with pip."
        )
    with contextlib.ExitStack() as cleanup:
        try:
            ip_version = subprocess.run(
                ["ip", "-Version"], check=False, capture_output=True, timeout=COMMAND_TIMEOUT_S
            )
            if ip_version.returncode != 0:
                raise Unavailable(
                    "Real sidecars need a complete `ip`, which BusyBox lacks. "
                    "To run them, install the package iproute2."
                )
            stage = _RealStage(cleanup)
        except _ERRORS as error:
            raise Unavailable(
                f"Real sidecars cannot run here ({str(error).splitlines()[0]}). {advice}"
            ) from error
        yield stage


def _privilege_advice() -> str:
    if os.geteuid() == 0:
        return "If this is a container, start it with `--privileged` to run them."
    program = Path(sys.argv[0]).absolute()
    command = "the demo with sudo"
    # sudo has its own PATH, which lacks the user's virtual environment.
    if program.name == "carp-sidecar":
        command = f"`sudo {shlex.quote(str(program))} demo`"
    return f"To run them, run {command}, or use a machine that allows user namespaces."


class _RealStage(Stage):
    """Three hosts on a Linux bridge. ``cleanup`` receives everything that must be removed."""

    errors = (SceneFailed, *_ERRORS)

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        super().__init__(new_story())
        folder = Path(cleanup.enter_context(_temporary_folder()))
        key_file = folder / "key"
        key_file.touch(mode=0o600)
        key_file.write_text(os.urandom(32).hex())
        self._switch = cleanup.enter_context(contextlib.closing(Namespace("switch")))
        self._switch.ip(
            "link add lan address 02:00:00:00:00:01 type bridge forward_delay 0 mcast_snooping 0",
            "address add 10.0.0.200/24 dev lan",  # The client pings from the switch itself.
            "link set lan up",
        )
        self._hosts = {
            name: NamespaceHost(name, status.address, folder / name, key_file)
            for name, status in self.story.hosts.items()
        }
        for name, host in self._hosts.items():
            cleanup.callback(host.power_off)
            self.return_power(name)
        cleanup.enter_context(pinging(self.story, self._switch))

    def play(self, scene: Scene) -> Outcome:
        """Run a step. If it fails, copy the errors from the sidecars' logs into ``story``.

        The log files are deleted when the demo exits.
        """
        outcome = super().play(scene)
        if outcome.error:
            for name, host in self._hosts.items():
                for error in host.errors()[-_ERRORS_SHOWN:]:
                    self.story.tell(name, f"error: {error}")
        return outcome

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def start_sidecar(self, name: str) -> None:
        sidecar = self._hosts[name].start()
        threading.Thread(
            target=self._follow, args=(name, sidecar), name=f"watch-{name}", daemon=True
        ).start()

    def _follow(self, name: str, sidecar: Client) -> None:
        """Record the state changes of a sidecar until it exits."""
        status = self.story.hosts[name]
        with contextlib.suppress(CommandFailed), sidecar:
            response = sidecar.ask(TIMEOUT_S, **WatchRequest(command="watch"))
            document: SidecarStatus = result_of(response)
            for group in document["groups"]:
                status.state = group["state"]
                self.story.tell(name, f"{group['state']}: {describe_reason(group['reason'])}")
            while True:
                if change := sidecar.read(TIMEOUT_S):
                    status.state = change.get("to", status.state)
                    self.story.tell(name, describe_change(change))
        status.state = ""

    def cut_power(self, name: str) -> None:
        # Disconnect first. Otherwise the guardian, the process that supervises the sidecar, could
        # still tell the backups to take over.
        self.cut_off(name)
        self._hosts[name].power_off()
        # The kernel removes the veth pair with the namespace, but perhaps not before the host
        # returns.
        self._switch.run("ip", "link", "del", self._hosts[name].port, check=False)

    def return_power(self, name: str) -> None:
        self._hosts[name].power_on(self._switch)
        self.reconnect(name)

    def hand_over(self, name: str) -> None:
        with self._hosts[name].connect() as sidecar:
            answer = sidecar.ask(TIMEOUT_S, **HandoverRequest(command="handover", group=GROUP))
        if not answer["ok"]:
            self.story.tell(name, answer["error"])

    def terminate(self, name: str) -> None:
        self._hosts[name].terminate()

    def kill(self, name: str) -> None:
        self._hosts[name].kill()

    def cut_off(self, name: str) -> None:
        self._switch.ip(f"link set {self._hosts[name].port} nomaster")

    def reconnect(self, name: str) -> None:
        self._switch.ip(f"link set {self._hosts[name].port} master lan up")


def _temporary_folder() -> "tempfile.TemporaryDirectory[str]":
    try:
        parent = tempfile.gettempdir()
        if len(os.fsencode(parent)) > _MAX_FOLDER_BYTES:
            parent = "/tmp"  # noqa: S108 - the folder in it gets a random name
        return tempfile.TemporaryDirectory(prefix="kubecarp-demo-", dir=parent)
    except OSError as error:
        raise Unavailable(
            "Real sidecars need temporary files. "
            "To run them, set TMPDIR to a writable folder with a short path."
        ) from error
