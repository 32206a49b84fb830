"""Extends the network of a random round by the traits of a cell."""

import itertools
import time

from chaos.connections.network import INNER_PORT, OUTSIDE, PORT, STREAM_KINDS, TESTED, VERSIONS, Network
from chaos.connections.rules import Connection
from chaos.connections.traffic import KINDS, SHORT
from chaos.sweep.groups import OUTER

_QUIET_KINDS = ("idle", "waiting", "occasional")
_FLOWS_PER_VERSION = 3


class Site(Network):
    """A network without twins, whose traffic would tell a successor that it is not cut off.

    For the same reason, the clients of a gateway send only to the far server. That server is in a second network if
    it can answer from there: through the outer group of a sync group, or to a gateway that masquerades.
    """

    groups = (TESTED,)

    def __init__(self, lab, setup, traffic, flows, cell):
        self._flows = flows
        self._is_quiet = "quiet" in cell.traits
        self._outer = None
        if "sync" in cell.traits or setup.gateway == "masquerade":
            self._outer = lab.segment("outer")
            for host in lab.members():
                lab.plug_in(
                    host, self._outer, OUTER["interface"], f"10.79.0.{host.number}/24", f"fd79::{host.number}/64"
                )
        super().__init__(lab, setup, traffic)

    def _add_far_host(self):
        if not self._outer:
            return super()._add_far_host()
        far = self._lab.host("far")
        self._lab.plug_in(far, self._outer, "eth0", "10.79.0.254/24", "fd79::254/64")
        return far

    def _far_side(self, group, version):
        return OUTER["addresses"][VERSIONS.index(version)] if self._outer else super()._far_side(group, version)

    def _add_far_server(self):
        super()._add_far_server()
        for address, port in itertools.product(TESTED.far.values(), (PORT, INNER_PORT)):
            self._flows.serve(self._lab["far"].namespace, address, port)

    def boot(self, name):
        super().boot(name)
        self.add_routes(name)
        for address in TESTED.addresses.values():
            self._flows.serve(self._lab[name].namespace, address, PORT)

    @property
    def router(self):
        """The default gateway of the members."""
        return self._lab["far" if self._setup.gateway else OUTSIDE]

    def add_routes(self, name):
        """Give a member its default routes."""
        self._lab[name].namespace.ip(*(f"route replace default via {self.router.address(one)}" for one in VERSIONS))

    def open_older(self):
        """Begin to open the connections and the flows that exist before the fault."""
        for kind, version in itertools.product(_QUIET_KINDS if self._is_quiet else KINDS, VERSIONS):
            self._open(kind, version)
        for version in () if self._is_quiet else VERSIONS * _FLOWS_PER_VERSION:
            self._flows.connect(self._lab.client.namespace, *self._destination(version))

    def open_last(self):
        """Begin to open connections which show whether the address works in the end."""
        for version in VERSIONS:
            self._open(SHORT, version)

    def open_in_gap(self):
        """Do nothing, because the stream gives a successor its clients."""

    def open_next_of_stream(self, number):
        """Begin to open one connection of the stream. Every third one reuses the port of an earlier connection."""
        version = VERSIONS[number % len(VERSIONS)]
        port = None if number % 3 else self._traffic.used_port(version)
        self._open(STREAM_KINDS[number % len(STREAM_KINDS)], version, port, is_of_stream=True)

    def _open(self, kind, version, port=None, *, is_of_stream=False):
        seen = Connection(kind, OUTSIDE, version, time.monotonic(), is_of_stream=is_of_stream)
        seen.port = port or next(self._ports)
        seen.is_incoming = not self._setup.gateway
        client = self._lab.client
        client.namespace.call(self._traffic.connect, seen, client.address(version), self._destination(version))

    def _destination(self, version):
        return self._through_gateway(TESTED, version) if self._setup.gateway else (TESTED.addresses[version], PORT)
