"""Sets up the hosts of a cell on the virtual clock, with their servers and hooks."""

import functools
import math
import socket
import subprocess
import sys
from pathlib import Path

import carp_sidecar
from chaos.connections.rules import RETRY_S, Call
from chaos.sweep.cells import AGE_S, DELAY_S
from chaos.sweep.groups import OUTER, groups_of
from lab.hosts.sidecar import VIP4, VIP6
from virtual.host import Host, Program
from virtual.tcp import reaches

_SOURCES = Path(carp_sidecar.__file__).parents[1]
"""The programs of the version that is played. The lab may be that of another version."""
_START_S = 4.0
_HOOK = ["/bin/echo"]
_CHECK = ["/service"]
_NETWORK_CHECK = ["/ping"]
_CHECKS = {"check": _CHECK, "network-check": _NETWORK_CHECK}
_ROUTER = 254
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
        self._traits = cell.traits
        self._router = Host(world, "router", _ROUTER)
        self._router.plug_in(world.lan, "eth0", f"{self._router.address}/24")
        world.client().is_sending = False
        self.client = world.client(VIP6 if "ipv6" in cell.traits else VIP4)
        self.client.is_sending = True
        for host in world.add_hosts(len(cell.members)):
            host.configure(*groups_of(cell, host.name, _SOURCES, _HOOK, _CHECKS))
            (host.directory / "sidecar.toml").chmod(0o600)  # It may have a password.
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
        if self._traits >= {"preemption", "delay"}:
            self.world.run(DELAY_S)
        master = second if second.state == "MASTER" else best  # With preemption, the best one takes it back.
        master.request("handover")
        self.world.run(1)
        master.request("undemote")
        self.world.run(aged_s - self.world.now)
        assert self.world.masters() == best.name

    def add_routes(self, host):
        """Give a host its default routes. The simulated kernels of earlier releases have no gateway and no IPv6."""
        kernel = host.kernel
        kernel.default_routes.add("eth0")
        kernel.ipv6_default_routes = {"eth0"}
        if "router" in self._traits:
            gateway = b"%08X" % int.from_bytes(socket.inet_aton(self._router.address), sys.byteorder)
            default = b"eth0\t00000000\t"
            read = functools.partial(type(kernel).read_proc, kernel)
            kernel.read_proc = lambda path: read(path).replace(default + b"00000000", default + gateway)

    def keep_only_unused_route(self, host):
        """Leave a host with only the default route of the address family that no client uses."""
        self.add_routes(host)
        self._used_routes(host.kernel).clear()

    def _used_routes(self, kernel):
        return kernel.ipv6_default_routes if "ipv6" in self._traits else kernel.default_routes

    def set_service(self, host, state):
        """Let the service of a host fail or hang, as in ``Step.service``. An empty state repairs it."""
        host.programs[_CHECK[0]] = _SERVICES[state]

    def wait_for_check(self, host):
        """Let time pass until a host has just begun to check its service."""
        known = len(host.calls)
        self.world.until(lambda: any(call.argv == _CHECK for call in host.calls[known:]))

    def is_fit(self, kernel):
        """Return whether a host has a healthy service and its routes."""
        (host,) = [host for host in self.world.hosts if host.kernel is kernel]
        return host.service(_CHECK[0]) == _SERVICES[""] and bool(self._used_routes(kernel))

    def has_server(self, kernel):
        return not self._has_hook or kernel in self._started

    def _run_program(self, host, run, argv, **options):
        if list(argv) == _NETWORK_CHECK:
            host.programs[argv[0]] = _SERVICES["" if reaches(host.kernel, self._router.kernel) else "hangs"]
        elif list(argv) != _CHECK:
            for line in _output_of(*argv).splitlines():
                words = line.split()
                self._apply(host.kernel, Call(host.name, self.world.now, words[0], *words[3:6]))
        return run(argv, **options)

    def _apply(self, kernel, call):
        self.calls.append(call)
        if call.stops:
            for connection in self.client.connections.values():
                if connection.server is kernel and connection.key in kernel.tcp.accepted:
                    self._send_fin(connection, RETRY_S)
            kernel.tcp.accepted.clear()
            self._started.discard(kernel)
        if call.state == "MASTER":
            self._started.add(kernel)

    def _send_fin(self, connection, retry_s):
        """Tell a client that its server has closed the connection. TCP repeats that until it arrives."""
        if self.client.receivers() == [connection.server]:
            connection.reset_at = min(connection.reset_at, self.world.now)
        else:
            self.world.clock.after(retry_s, self._send_fin, connection, 2 * retry_s)
