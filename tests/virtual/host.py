"""A host with a real sidecar on the virtual clock, and everything that a test can do to it."""

import asyncio
import contextlib
import json
import os
from dataclasses import dataclass

from carp_common.documents.departure import DEPARTURE_FILE
from carp_common.kernel.frames import PROTOCOL_CARP
from carp_common.kernel.netlink import split
from carp_sidecar.daemon.config_file import load
from carp_sidecar.daemon.daemon import Daemon
from carp_sidecar.demo.simulated.world import GUARDIAN_S
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.host.state_file import StateDir
from carp_sidecar.runtime.subprocesses import Outcome
from lab.hosts.sidecar import KEY, to_toml
from virtual.clock import Loop
from virtual.kernel import Kernel

LIMIT_S = 120.0
"""No start, stop or request may take longer."""
CHECK = {"name": "service", "exec": {"command": ["/service"]}, "period": "200ms", "failure_threshold": 1}


class Refused(Exception):
    """The sidecar has refused a request."""


@dataclass
class Program:
    """What a hook or a health check does when it is run."""

    exit_code: int = 0
    takes_s: float = 0.005


@dataclass
class Call:
    """One run of a program. ``ended`` stays None if it is killed."""

    argv: list
    environment: dict
    began: float
    ended: float | None = None


class Host:
    """One simulated host. The files of its sidecar are real. They survive a reboot, and so do its cables."""

    def __init__(self, world, name, number):
        self.name = name
        self.number = number
        self.address = f"10.77.0.{number}"
        self.kernel = Kernel(world.clock, name)
        self.is_pod = False
        """Whether the sidecar behaves as it does beside an agent."""
        self.programs = {}
        """By name. One that is missing here ends with 0 after 5 ms."""
        self.calls = []
        self.events = []
        """What ``carp-sidecar watch`` would have shown, for all runs of the sidecar.

        Each has its virtual time as ``at``.
        """
        self.logs = []
        self.daemon = None
        self.loop = None
        self.directory = world.directory / name
        self.directory.mkdir()
        self._world = world
        self._nics = {}
        self._settings = {"node": name, "state_dir": str(self.directory / "state"), "metrics_address": ""}
        self._state_dir = None
        self.write_key(KEY)

    def __repr__(self):
        return self.name

    # ---- files -----------------------------------------------------------------------------------

    def write_key(self, key, name="key"):
        path = self.directory / name
        path.touch(mode=0o600)
        path.write_text(key + "\n")
        return str(path)

    def configure(self, *groups, **settings):
        """Write the configuration. ``lab.hosts.sidecar.group`` makes the groups. The sidecar does not read it yet."""
        self._settings |= settings
        authentication = {"authentication": {"mode": "Strict", "key_file": str(self.directory / "key")}}
        lines = [f"{name} = {to_toml(value)}" for name, value in self._settings.items()]
        for one in groups:
            lines += ["[[group]]", *(f"{name} = {to_toml(value)}" for name, value in (authentication | one).items())]
        (self.directory / "sidecar.toml").write_text("\n".join(lines) + "\n")
        return self

    def service(self, name="/service"):
        """The program of this name, so that a test can change what it does. By default it is the one of ``CHECK``."""
        return self.programs.setdefault(name, Program())

    def report_departure(self, report):
        """Write the file in which the agent of a pod says whether another sidecar will follow."""
        (self.directory / DEPARTURE_FILE).write_bytes(report)

    # ---- the process -----------------------------------------------------------------------------

    def start(self):
        """Start the sidecar. No time passes, so several hosts can start at the same instant."""
        assert self.daemon is None, f"{self.name} runs already"
        self.loop = Loop(self._world.clock, self.kernel, self._world.errors, self._run_program)
        self._world.loops.append((self.loop, self))
        self.loop.call(self._make_daemon, os.getgid() if self.is_pod else None)
        self._spawn(self.daemon.start())
        return self

    def _make_daemon(self, agent_group):
        path = str(self.directory / "sidecar.toml")
        config = load(path)
        self._state_dir = StateDir(config.state_dir)
        self._guardian = GuardianLink(self.loop, None)
        self.daemon = Daemon(path, config, self._state_dir, self._guardian, agent_group=agent_group)
        self.daemon.subscribe(lambda event: self.events.append({**event, "at": self._world.now}))

    def _spawn(self, coroutine):
        task = self.loop.create_task(coroutine)
        # The loop reports an exception.
        task.add_done_callback(lambda done: done.cancelled() or done.result())
        return task

    def _wait(self, task):
        self._world.until(task.done, LIMIT_S)
        return task.result()

    def begin_stop(self, *, may_restart=True):
        """Stop the sidecar as `systemctl restart` does, or as `stop`. Returns the task that ends with the process."""
        loop = self.loop

        async def stop():
            await self.daemon.stop(may_restart=may_restart)
            loop.call_soon(loop.call_soon, self.end_process)

        return self._spawn(stop())

    def stop(self, **options):
        """Send the signal of ``begin_stop``, and wait for the end of the process."""
        self.begin_stop(**options)
        self._world.until(lambda: self.daemon is None, LIMIT_S)

    def end_process(self):
        """End the sidecar and its guardian at once, as SIGKILL for a whole container does."""
        if self.daemon is None:
            return
        self.loop.kill()
        self.kernel.sockets.clear()
        self.kernel.monitors.clear()
        self._state_dir.close()
        self.daemon = None

    def kill(self):
        """Send SIGKILL to the sidecar alone.

        Its guardian sends the bow-outs, and removes the addresses a little later.
        """
        self.end_process()
        kernel = self.kernel
        for cleanup in self._guardian._cleanups.values():
            if cleanup.handover:
                kernel.nftables.renew(cleanup.handover[0], int.from_bytes(cleanup.handover[1][0][-4:]))
            for frame in [frame for peer, frame in cleanup.bow_outs if not peer]:
                kernel.send(cleanup.advert_interface, frame)
            self._world.clock.after(GUARDIAN_S, kernel.exchange, list(split(cleanup.drop + cleanup.rest)))

    def freeze(self, seconds=None):
        """Send SIGSTOP, and SIGCONT after that time. The kernel goes on."""
        self.loop.freeze()
        if seconds is not None:
            self._world.clock.after(seconds, self.loop.thaw)

    def thaw(self):
        self.loop.thaw()

    @contextlib.contextmanager
    def suspended(self):
        """Inside, the host is a suspended virtual machine. It hears nothing, and its clocks stand still."""
        began = self._world.now
        self.cut()
        self.freeze()
        yield
        self.loop.lose_time(self._world.now - began)
        self.kernel.nftables.lose_time(self._world.now - began)
        self.heal()
        self.thaw()

    def wait_for_advert(self):
        """Let time pass until the sidecar has just sent its next packet."""
        sent = self.group()["adverts"]["sent"]
        self._world.until(lambda: self.group()["adverts"]["sent"] > sent)

    def freeze_before_next_advert(self, seconds):
        """Freeze the sidecar when it has signed its next multicast advert, but has not sent it yet."""
        loop = self.loop

        def stall(frame):
            if frame[23 if frame[12:14] == b"\x08\x00" else 20] == PROTOCOL_CARP:
                loop.before_send = lambda _: None
                loop.stall(seconds)

        loop.before_send = stall

    async def _run_program(self, argv, *, timeout_s, environment=None, on_start=None, user=""):
        program = self.programs.get(argv[0], Program())
        call = Call(list(argv), dict(environment or {}), self._world.now)
        self.calls.append(call)
        await asyncio.sleep(min(program.takes_s, timeout_s))
        if program.takes_s > timeout_s:
            return Outcome(None, "", f"was killed after {timeout_s:g} s", timed_out=True)
        call.ended = self._world.now
        return Outcome(program.exit_code, "", f"exit code {program.exit_code}" if program.exit_code else "")

    # ---- the control socket ----------------------------------------------------------------------

    def begin_request(self, command, **fields):
        """Send a request without waiting. Returns the task that has the answer."""
        line = json.dumps({"command": command} | fields).encode()
        return self._spawn(self.daemon._control._answer(line, None))

    def request(self, command, **fields):
        """Send a request, and let time pass until it is answered. Raises Refused."""
        answer = self._wait(self.begin_request(command, **fields))
        if not answer["ok"]:
            raise Refused(answer["error"])
        return answer["result"]

    def reload(self, *groups, **settings):
        self.configure(*groups, **settings)
        self.request("reload")

    def status(self):
        return self.loop.call(self.daemon.status)

    def group(self, name=None):
        """The status of one group, by default of the first."""
        return self.loop.call(self.daemon.status, [name or self.daemon.group_names()[0]])["groups"][0]

    def states(self):
        """The state of each group by its name. Tests poll it, so it avoids the work of a whole status."""
        return {name: runner.engine.state.value for name, runner in self.daemon._runners.items()}

    @property
    def state(self):
        return self.states()[self.daemon.group_names()[0]]

    # ---- what has happened -----------------------------------------------------------------------

    def takeovers(self, since=0.0, name=None):
        """The reason of each transition to MASTER."""
        transitions = [
            one
            for one in self.events
            if one["event"] == "transition" and one["at"] >= since and name in (None, one["group"])
        ]
        return [one["reason"] for one in transitions if one["to"] == "MASTER"]

    def hook_states(self, since=0.0, program="/hook"):
        """The new state in each call of the hook."""
        return [
            call.environment["KUBECARP_TO"] for call in self.calls if call.argv[0] == program and call.began >= since
        ]

    def has(self, address):
        return bool(self.kernel.find(address))

    def log(self):
        return "\n".join(self.logs)

    # ---- power and cables ------------------------------------------------------------------------

    def plug_in(self, segment, interface, *addresses):
        mac = f"02:00:00:00:{len(self._nics):02x}:{self.number:02x}"
        self._nics[interface] = segment.add_port(self.number, mac, self.kernel), addresses
        self.add_nic(interface)

    def add_nic(self, interface):
        """Give the kernel a NIC for a cable that it has, as at a boot or after ``kernel.remove_link``."""
        self.kernel.add_nic(interface, *self._nics[interface])

    def port(self, interface="eth0"):
        return self._nics[interface][0]

    def cut_power(self):
        self.end_process()
        self.kernel.is_running = False

    def boot(self):
        """Start a new kernel, and the sidecar."""
        self.cut_power()
        self.kernel = Kernel(self._world.clock, self.name)
        for interface, (port, _) in self._nics.items():
            port.receiver = self.kernel
            self.add_nic(interface)
        return self.start()

    def unplug(self, interface="eth0"):
        """The NIC loses its carrier."""
        self.port(interface).segment.unplug(self.port(interface))
        self.kernel.carrier_changed()

    def cut(self, interface="eth0"):
        """No frame passes any more, but the NIC keeps its carrier."""
        self.port(interface).is_mute = True
        self.port(interface).is_deaf = True

    def heal(self, interface="eth0"):
        """End ``unplug`` and ``cut``."""
        port = self.port(interface)
        port.has_carrier = True
        port.is_mute = False
        port.is_deaf = False
        self.kernel.carrier_changed()
