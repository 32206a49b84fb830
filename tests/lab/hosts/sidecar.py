"""Runs real ``carp-sidecar`` daemons on the hosts of a lab, which are network namespaces.

A test uses ``Sidecar`` to write a configuration, to start and stop the daemon, to inject faults such as SIGKILL and
SIGSTOP, and to wait for a state. It observes the daemon only through what a user has: the control socket, the command
line and the log.

``carp-sidecar run`` is two processes. The *guardian* is the one that is started. It forks the *sidecar*, which runs the
elections, and cleans up and restarts it if it dies.
"""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from lab.hosts.namespace import COMMAND_TIMEOUT_S, LabError, wait_until
from lab.hosts.network import Host, Lab

VIP4 = "10.77.0.100"
VIP6 = "fd77::64"
SOURCES = Path(__file__).resolve().parents[3] / "sidecar"
PROGRAM = [sys.executable, "-m", "carp_sidecar"]
_HEAP = ("arena_max=1", "tcache_count=0", "mmap_threshold=65536", "trim_threshold=65536")
MALLOC = {"GLIBC_TUNABLES": ":".join(f"glibc.malloc.{setting}" for setting in _HEAP)}
"""The same malloc settings as in the Dockerfile, which explains them."""
ENVIRONMENT = {"PYTHONPATH": str(SOURCES)} | MALLOC
KEY = "9f" * 32
READY_TIMEOUT_S = 20.0
"""Python starts in 0.2 s, but a busy machine can take much longer."""
PROGRAM_TIMEOUT_S = 90.0
"""The timeout for a command such as ``carp-sidecar check``, which needs far more CPU time than ip or nft."""
STOP_TIMEOUT_S = 15.0
BURST_S = 4.5
"""How long a new master sends its burst of gratuitous ARP. Afterwards it sends one a minute."""
PLANNED = ("master-bowed-out", "master-demoted", "preempted-worse-master")
"""The reason codes of a planned takeover, in which the old master serves until the new one does."""
_WITH_AGENT = 'mount -t tmpfs none /run; mount -t tmpfs none /var/lib; exec "$@" --agent-group "$(id -g)"'
AS_IN_A_POD = ["unshare", "--mount", "sh", "-ec", _WITH_AGENT, "sh"]
"""Starts a sidecar as if it had an agent. That one has default paths, which must not be those of this machine."""

CALM: dict[str, Any] = {"advertisement_interval": "500ms"}
"""Group settings for a test that must see no spurious failover.

A master that is late by three intervals is replaced, and a virtual machine may pause for half a second. With the 200 ms
of ``group``, which keep failovers short, a pause of 350 ms can be enough.
"""
NO_RETURN = {"reset_after": "0s"}
"""With this, a master that was paused or unplugged stays a backup, however soon it is back."""
STEADY: dict[str, Any] = {"advertisement_interval": "2s"}
"""Group settings with which a process can pause for three seconds without any effect on its group.

A start, a stop and a handover are as quick as ever. But the death of a host takes up to 2 s to notice, and the lease of
the nftables fence lasts 5 s.
"""


def group(name: str = "web", vhid: int = 1, *, virtual_mac: bool = True, **fields: Any) -> dict[str, Any]:
    """Return the settings of a quick group, whose hosts are interchangeable unless it has a hook or is Compatible.

    ``Sidecar`` adds the lab's key unless they have ``authentication``.
    """
    defaults = {
        "name": name,
        "vhid": vhid,
        "interface": "eth0",
        "addresses": [VIP4],
        "advertisement_interval": "200ms",
        "mac_address": "Virtual" if virtual_mac else "Interface",
    }
    if not (
        fields.get("hook") or "suspicion" in fields or fields.get("authentication", {}).get("mode") == "Compatible"
    ):
        defaults["detection"] = "Probe"
    return defaults | fields


def to_toml(value: object) -> str:
    """Format a value as inline TOML. JSON syntax works for everything except tables."""
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{name} = {to_toml(item)}" for name, item in value.items()) + " }"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(to_toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


class Sidecar:
    """One ``carp-sidecar run`` on one host, with its own files below the lab's directory.

    ``settings`` are the top-level keys of its configuration.
    """

    def __init__(
        self, lab: Lab, host: Host, groups: Sequence[Mapping[str, Any]], *, name: str = "", **settings: Any
    ) -> None:
        self.host = host
        self.directory = lab.directory / f"sidecar-{name or host.name}"
        self.directory.mkdir()
        self.config_path = self.directory / "sidecar.toml"
        self.log_path = self.directory / "log"
        self.socket_path = self.directory / "control.sock"
        self.state_dir = self.directory / "state"
        self.key_file = self.directory / "key"
        self.write_key(KEY)
        self._settings = {"state_dir": str(self.state_dir), "control_socket": str(self.socket_path)} | settings
        self._process: subprocess.Popen[str] | None = None
        self._pid = 0
        self.configure(groups)

    def use_agent_folder(self) -> None:
        """Move the configuration into a folder that an agent may write, for ``AS_IN_A_POD``."""
        folder = self.directory / "agent"
        folder.mkdir()
        folder.chmod(0o2770)
        self.config_path = self.config_path.rename(folder / self.config_path.name)

    def write_key(self, key: str) -> None:
        """Write the key file that groups without their own ``authentication`` use."""
        self.key_file.touch(mode=0o600)
        self.key_file.write_text(key + "\n")

    def configure(self, groups: Sequence[Mapping[str, Any]], **settings: Any) -> None:
        """Write the configuration file again. The sidecar does not read it yet."""
        self._settings |= settings
        authentication = {"authentication": {"mode": "Strict", "key_file": str(self.key_file)}}
        lines = [f"{name} = {to_toml(value)}" for name, value in self._settings.items()]
        for entry in groups:
            lines += ["", "[[group]]"]
            lines += [f"{name} = {to_toml(value)}" for name, value in (authentication | dict(entry)).items()]
        self.config_path.write_text("\n".join(lines) + "\n")

    def start(self, wait: bool = True, under: Sequence[str] = ()) -> "Sidecar":
        """Start the daemon and, with ``wait``, wait until its control socket answers.

        ``under`` is a wrapper command such as prlimit, which has to exec the daemon.
        """
        argv = [*under, *PROGRAM, "run", "--config", str(self.config_path)]
        self._process = self.host.namespace.start(argv, self.log_path, ENVIRONMENT)
        self._pid = 0
        return self.wait_ready() if wait else self

    def wait_ready(self) -> "Sidecar":
        """Wait until the control socket answers."""
        try:
            wait_until(self._is_ready, READY_TIMEOUT_S, f"the sidecar on {self.host.name} answers")
        except LabError as error:
            raise LabError(f"{error}:\n{self.log()[-2000:]}") from None
        return self

    def _is_ready(self) -> bool:
        if self._process is not None and self._process.poll() is not None:
            raise LabError(f"the sidecar on {self.host.name} ended with {self._process.returncode}")
        try:
            return bool(self.status())
        except OSError:
            return False

    @property
    def guardian(self) -> int:
        """The PID of the guardian."""
        assert self._process is not None
        return self._process.pid

    @property
    def pid(self) -> int:
        """The PID of the sidecar process. While the guardian has no child, this is that of the last one."""

        def child() -> int:
            with contextlib.suppress(OSError):
                for pid in Path(f"/proc/{self.guardian}/task/{self.guardian}/children").read_text().split():
                    self._pid = int(pid)
            return self._pid

        return wait_until(child, READY_TIMEOUT_S, f"the guardian on {self.host.name} has started the sidecar")

    @property
    def running(self) -> bool:
        """Whether the guardian is running."""
        return self._process is not None and self._process.poll() is None

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the guardian, as systemd and container runtimes do."""
        os.kill(self.guardian, number)

    def reap(self, timeout_s: float = STOP_TIMEOUT_S) -> int:
        """Wait until the guardian exits, and return its exit code."""
        assert self._process is not None
        return self._process.wait(timeout_s)

    def stop(self) -> int:
        """Send SIGTERM, wait, and return the exit code."""
        self.signal(signal.SIGTERM)
        return self.reap()

    def crash(self) -> None:
        """Send SIGKILL to the sidecar process. The guardian cleans up and restarts it."""
        os.kill(self.pid, signal.SIGKILL)

    def kill(self) -> None:
        """Like ``crash``, but make the guardian exit after its cleanup, and wait for that."""
        self.crash()
        self.signal(signal.SIGTERM)
        self.reap()

    def kill_all(self) -> None:
        """Send SIGKILL to both processes, as when a container runtime or the kernel kills a whole cgroup."""
        sidecar_pid = self.pid
        os.kill(self.guardian, signal.SIGSTOP)  # so that neither sees the other die
        os.kill(sidecar_pid, signal.SIGKILL)
        os.kill(self.guardian, signal.SIGKILL)
        self.reap()

    def freeze(self) -> None:
        """Send SIGSTOP to the sidecar process, so that it hangs while its host stays alive."""
        os.kill(self.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        """Send SIGCONT to the sidecar process."""
        os.kill(self.pid, signal.SIGCONT)

    def companions(self) -> list[int]:
        """Return the PIDs of the host's other processes: the guardian, and any running hooks."""
        return [pid for pid in self.host.namespace.processes() if pid != self.pid]

    def request(self, command: str, **fields: Any) -> Any:
        """Send one request to the control socket, and return its result. Raises LabError if it fails."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as client:
            client.settimeout(COMMAND_TIMEOUT_S)
            client.connect(str(self.socket_path))
            client.sendall(json.dumps({"command": command} | fields).encode() + b"\n")
            with client.makefile("rb") as answers:
                line = answers.readline()
        if not line:
            raise ConnectionError(f"the sidecar on {self.host.name} hung up")
        answer = json.loads(line)
        if not answer["ok"]:
            raise LabError(f"{command} on {self.host.name}: {answer['error']}")
        return answer["result"]

    def status(self) -> dict[str, Any]:
        """Return the status document."""
        status: dict[str, Any] = self.request("status")
        return status

    def group(self, name: str | None = None) -> dict[str, Any]:
        """Return the status of the named group, by default of the first."""
        return next(entry for entry in self.status()["groups"] if name in (None, entry["name"]))

    @property
    def state(self) -> str:
        """The state of the first group: INIT, BACKUP, MASTER or HANDOVER."""
        state: str = self.group()["state"]
        return state

    def wait_for(
        self, predicate: Callable[[dict[str, Any]], Any], what: str, timeout_s: float = 15.0, name: str | None = None
    ) -> dict[str, Any]:
        """Wait until the status of a group satisfies ``predicate``, and return that status.

        After a timeout, the error contains the last status and the end of the log.
        """
        last: dict[str, Any] = {}

        def satisfied() -> bool:
            last.update(self.group(name))
            return bool(predicate(last))

        try:
            wait_until(satisfied, timeout_s, f"{self.host.name}: {what}")
        except (LabError, OSError) as error:
            raise LabError(f"{error}\nlast status: {json.dumps(last)}\nlog:\n{self.log()[-3000:]}") from error
        return last

    def wait_state(self, state: str, timeout_s: float = 15.0, name: str | None = None) -> dict[str, Any]:
        """Wait until a group is in ``state``, and the kernel has added or removed its addresses accordingly."""
        held = {"MASTER": {True}, "BACKUP": {False}}.get(state, {True, False})

        def has_state(status: dict[str, Any]) -> bool:
            return bool(status["state"] == state) and {address["held"] for address in status["addresses"]} <= held

        return self.wait_for(has_state, f"becomes {state}", timeout_s, name)

    def wait_advert_sent(self) -> None:
        """Wait until the master has just sent an advert.

        Call this before ``freeze``. A master that is frozen between signing and sending an advert would send it when it
        resumes.
        """
        sent = self.group()["adverts"]["sent"]
        self.wait_for(lambda status: status["adverts"]["sent"] > sent, "sends an advert")

    def wait_long_lifetimes(self, *addresses: str) -> None:
        """Wait until these addresses would outlive a killed daemon by more than a minute.

        They get that lifetime with the first renewal after the nftables fence is in place.
        """

        def are_long() -> bool:
            entries = (entry for link in self.host.namespace.ip_json("addr") for entry in link["addr_info"])
            return set(addresses) <= {entry["local"] for entry in entries if entry["valid_life_time"] > 60}

        wait_until(are_long, 15, f"the addresses on {self.host.name} have long lifetimes")

    def cli(self, *argv: str) -> "subprocess.CompletedProcess[str]":
        """Run a ``carp-sidecar`` command on the host, with this daemon's control socket if it needs one."""
        control = [] if argv[0] in ("check", "key", "run") else ["--socket", str(self.socket_path)]
        return subprocess.run(
            self.host.namespace.command([*PROGRAM, argv[0], *control, *argv[1:]]),
            env=os.environ | ENVIRONMENT,
            capture_output=True,
            text=True,
            timeout=PROGRAM_TIMEOUT_S,
            check=False,
        )

    def run_delay_s(self) -> float:
        """Return for how long the daemon's event loop has waited for a processor, or 0 if the kernel does not count."""
        counters = Path(f"/proc/{self.status()['pid']}/schedstat")
        return int(counters.read_text().split()[1]) / 1e9 if counters.exists() else 0.0

    def log(self) -> str:
        """Return the log so far."""
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def wait_logged(self, text: str, timeout_s: float = 15.0) -> None:
        """Wait until the log contains ``text``. A thread writes the log, so it lags behind the status."""
        try:
            wait_until(lambda: text in self.log(), timeout_s, f"{self.host.name} logs {text!r}")
        except LabError as error:
            raise LabError(f"{error}\nlog:\n{self.log()[-3000:]}") from error

    def memory_kb(self) -> int:
        """Return the resident memory of the sidecar process."""
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))

    def cpu_s(self) -> float:
        """Return the user and system CPU time that the sidecar process has used."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def wait_single_master(sidecars: Sequence[Sidecar], name: str | None = None, timeout_s: float = 15.0) -> Sidecar:
    """Wait until exactly one sidecar is MASTER and has the addresses, and all others are BACKUP. Return the master."""
    states: dict[str, str] = {}

    def settled() -> bool:
        groups = {sidecar.host.name: sidecar.group(name) for sidecar in sidecars}
        states.update({host: status["state"] for host, status in groups.items()})
        addresses_match = all(
            address["held"] == (status["state"] == "MASTER")
            for status in groups.values()
            for address in status["addresses"]
        )
        return addresses_match and sorted(states.values()) == ["BACKUP"] * (len(sidecars) - 1) + ["MASTER"]

    try:
        wait_until(settled, timeout_s, "exactly one master")
    except LabError as error:
        raise LabError(f"{error}: {states}") from error
    return next(sidecar for sidecar in sidecars if states[sidecar.host.name] == "MASTER")


def wait_master(master: Sidecar, *others: Sidecar, name: str | None = None, timeout_s: float = 15.0) -> None:
    """Wait until ``master`` is MASTER and all others are BACKUP."""
    master.wait_state("MASTER", timeout_s, name)
    for other in others:
        other.wait_state("BACKUP", timeout_s, name)


def hand_over(
    master: Sidecar, successor: Sidecar, name: str | None = None, *, among: Sequence[Sidecar] = (), **fields: Any
) -> None:
    """Move a group from ``master`` to ``successor``, and wait until both have settled.

    A refusal raises LabError. But a master waits only 400 ms for the successor of a handover that it has begun. On a
    busy machine it may therefore take the group back, and is then asked again. A third member may also step in for a
    late successor. If ``among`` lists all members, that one is then asked.
    """
    members = among or [master, successor]

    def has_moved() -> bool:
        nonlocal master
        master.request("handover", **({"group": name} if name else {}), **fields)
        master = wait_single_master(members, name)
        return master is successor

    wait_until(has_moved, 30, f"{successor.host.name} takes over", every_s=0.5)


def start_cluster(lab: Lab, count: int = 2, step: int = 50, **fields: Any) -> list[Sidecar]:
    """Start one group on the first ``count`` hosts, with the advskews 0, ``step`` and so on.

    When this returns, the first sidecar is MASTER, and the others are BACKUP.
    """
    members = [
        Sidecar(lab, host, [group(**{"advskew": rank * step} | fields)])
        for rank, host in enumerate(list(lab.members())[:count])
    ]
    members[0].start().wait_state("MASTER")
    for member in members[1:]:
        member.start(wait=False)
    for member in members[1:]:
        member.wait_ready().wait_for(
            lambda status: status["state"] == "BACKUP" and status["master"] is not None, "hears the master"
        )
    return members


def stays(sidecars: Sequence[Sidecar], states: Sequence[str], duration_s: float) -> None:
    """Assert that the sidecars stay in these states for ``duration_s``."""
    ends = time.monotonic() + duration_s
    while time.monotonic() < ends:
        seen = [sidecar.state for sidecar in sidecars]
        if seen != list(states):
            raise LabError(f"states became {seen}, expected {list(states)} to last {duration_s:g} s")
        time.sleep(0.02)
