"""Sets up the hosts of a cell on the virtual clock, with their servers and hooks."""

import functools
import math
import subprocess
from pathlib import Path

import carp_sidecar
from chaos.connections.rules import RETRY_S, Call
from chaos.sweep.cells import AGE_S
from chaos.sweep.groups import OUTER, groups_of
from virtual.host import Program

_SOURCES = Path(carp_sidecar.__file__).parents[1]
"""The programs of the version that is played. The lab may be that of another version."""
_START_S = 4.0
_HOOK = ["/bin/echo"]
_CHECK = ["/service"]
_SERVICES = {"": Program(), "fails": Program(exit_code=1), "hangs": Program(takes_s=math.inf)}


@functools.cache
def _output_of(*argv):
    """Run a hook. An imported one is a shell script that decides which of the user's scripts to call."""
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout


class Site:
    """The members of a cell in a ``World``."""

    def __init__(self, world, cell):
        self.world = world
        self.calls = []
        self.segments = {"eth0": world.lan}
        self._has_hook = "hook" in cell.traits
        self._started = set()
        """The kernels on which a hook has started the server."""
        for host in world.add_hosts(len(cell.members)):
            host.configure(*groups_of(cell, host.name, _SOURCES, _HOOK, _CHECK))
            host._run_program = functools.partial(self._run_program, host, host._run_program)
            self.add_routes(host)
        if cell.has_advert_network:
            self._add_network("eth1", 78)
        if "sync" in cell.traits:
            self._add_network(OUTER["interface"], 79)

    def _add_network(self, interface, subnet):
        self.segments[interface] = self.world.add_segment()
        for host in self.world.hosts:
            addresses = f"10.{subnet}.0.{host.number}/24", f"fd{subnet}::{host.number}/64"
            host.plug_in(self.segments[interface], interface, *addresses)

    def elect(self):
        """Start all members, and make the best one master. Only a handover makes a new master an established one."""
        best, second, *others = self.world.hosts
        second.start()
        self.world.run(_START_S)
        for host in (best, *others):
            host.start()
        aged_s = self.world.now + AGE_S
        self.world.run(_START_S)
        master = second if second.state == "MASTER" else best  # With preemption, the best one takes it back.
        master.request("handover")
        self.world.run(1)
        master.request("undemote")
        self.world.run(aged_s - self.world.now)
        assert self.world.masters() == best.name

    def add_routes(self, host):
        host.kernel.default_routes.add("eth0")

    def set_service(self, host, state):
        """Let the service of a host fail or hang, as in ``Step.service``. An empty state repairs it."""
        host.programs[_CHECK[0]] = _SERVICES[state]

    def is_fit(self, kernel):
        """Return whether a host has a healthy service and its routes."""
        (host,) = [host for host in self.world.hosts if host.kernel is kernel]
        return host.service(_CHECK[0]) == _SERVICES[""] and bool(kernel.default_routes)

    def has_server(self, kernel):
        return not self._has_hook or kernel in self._started

    def _run_program(self, host, run, argv, **options):
        if list(argv) != _CHECK:
            for line in _output_of(*argv).splitlines():
                words = line.split()
                self._apply(host.kernel, Call(host.name, self.world.now, words[0], *words[3:6]))
        return run(argv, **options)

    def _apply(self, kernel, call):
        self.calls.append(call)
        if call.stops:
            for connection in self.world.client().connections.values():
                if connection.server is kernel and connection.key in kernel.tcp.accepted:
                    self._send_fin(connection, RETRY_S)
            kernel.tcp.accepted.clear()
            self._started.discard(kernel)
        if call.state == "MASTER":
            self._started.add(kernel)

    def _send_fin(self, connection, retry_s):
        """Tell a client that its server has closed the connection. TCP repeats that until it arrives."""
        if self.world.client().receivers() == [connection.server]:
            connection.reset_at = min(connection.reset_at, self.world.now)
        else:
            self.world.clock.after(retry_s, self._send_fin, connection, 2 * retry_s)
