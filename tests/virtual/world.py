"""Hosts with real sidecars, their network and a client, on a virtual clock. One seed decides everything.

Only the operating system is replaced (``system.py``). A test is an ordinary function, and time passes only when it says
so::

    def test_the_best_backup_takes_over(world):
        a, b, c = world.start_group(3)
        a.cut_power()
        assert world.watch(1) == ["", "b"]
"""

import asyncio
import contextlib
import logging
from random import Random

from carp_common.runtime.logs import JsonFormatter
from lab.hosts.sidecar import VIP4, group
from virtual.client import Client
from virtual.clock import Clock
from virtual.host import Host
from virtual.segment import Segment
from virtual.system import EPOCH_S, installed


class World(logging.Handler):
    """Use it as a context manager.

    An exception in a sidecar fails the test, also if the breaker of a group has caught it.
    """

    def __init__(self, directory, seed=0, *, has_client_list=False):
        super().__init__()
        self._has_client_list = has_client_list
        self.directory = directory
        self.dice = Random(seed)
        self.clock = Clock()
        self.errors = []
        self.loops = []
        self.hosts = []
        self.lan = self.add_segment()
        self._clients = {}
        self._exit = contextlib.ExitStack()
        self.clock.after_instant = self._let_clients_look

    def __enter__(self):
        self._exit.enter_context(installed(self.clock, self.dice, has_client_list=self._has_client_list))
        logger = logging.getLogger("carp_sidecar")
        self._exit.callback(logger.setLevel, logger.level)
        self._exit.callback(logger.removeHandler, self)
        logger.setLevel(logging.INFO)
        logger.addHandler(self)
        self.client(VIP4)
        return self

    def __exit__(self, *_):
        with self._exit:
            errors = list(self.errors)
            for host in self.hosts:
                host.cut_power()
            for loop, _ in self.loops:
                loop.close()
        if errors:
            raise errors[0]

    def emit(self, record):
        """Give a line of the log to the host that wrote it."""
        record.created = EPOCH_S + self.now
        for loop, host in self.loops:
            if loop is asyncio._get_running_loop():
                host.logs.append(JsonFormatter().format(record))
                # for the report of a failed test
                record.msg = f"{host.name} {self.now:.4f} {record.getMessage()}"
                record.args = ()
        if record.exc_info and record.levelno >= logging.ERROR:
            self.errors.append(record.exc_info[1])

    # ---- building --------------------------------------------------------------------------------

    def add_segment(self):
        return Segment(self.clock, self.dice)

    def add_hosts(self, count):
        """Hosts a, b, c and so on, with 10.77.0.N and fd77::N on eth0. Their sidecars do not run yet."""
        for _ in range(count):
            number = len(self.hosts) + 1
            host = Host(self, chr(ord("a") + number - 1), number)
            host.plug_in(self.lan, "eth0", f"{host.address}/24", f"fd77::{number}/64")
            self.hosts.append(host)
        return self.hosts[-count:]

    def start_group(self, count=3, step=50, **fields):
        """Start one group with the advskews 0, ``step`` and so on. The first host is master when this returns."""
        hosts = self.add_hosts(count)
        for place, host in enumerate(hosts):
            host.configure(group(**{"advskew": place * step} | fields))
        return self.start_in_order(*hosts)

    def start_in_order(self, first, *others):
        """Start configured hosts, so that the first one is master of all its groups and the others follow it."""
        first.start()
        self.until(lambda: set(first.states().values()) == {"MASTER"}, 30)
        for host in others:
            host.start()
        self.run(max(2.0, 5 * first.group()["interval_s"]))
        return [first, *others]

    def client(self, address=VIP4, segment=None):
        """The client of this address. It begins to ping at the first call."""
        if address not in self._clients:
            self._clients[address] = Client(self.clock, segment or self.lan, address)
        return self._clients[address]

    def add_client_beside(self, host):
        """A second client, which is on the side of this host in a partition."""
        self._clients[host] = Client(self.clock, self.lan, VIP4, host.number)
        return self._clients[host]

    def partition(self, *hosts):
        """These hosts reach only each other, and the client stays with the rest.

        Without hosts, this ends the partition.
        """
        apart = {host.number for host in hosts}
        self.lan.network.partition(apart, {port.number for port in self.lan.ports} - apart)

    # ---- time ------------------------------------------------------------------------------------

    @property
    def now(self):
        return self.clock.now

    def _let_clients_look(self):
        for client in self._clients.values():
            client.look()

    def run(self, seconds):
        self._let_clients_look()
        self.clock.run(seconds)
        if self.errors:
            raise self.errors[0]

    def until(self, condition, limit_s=10.0):
        """Let time pass until the condition holds, and return how long that took."""
        began = self.now
        self._let_clients_look()
        has_happened = self.clock.run(limit_s, lambda: self.errors or condition())
        if self.errors:
            raise self.errors[0]
        assert has_happened, f"it did not happen within {limit_s:g} s"
        return self.now - began

    def watch(self, seconds, address=VIP4):
        """Let time pass, and return the hosts that replied to the client, in order. An empty name is an outage."""
        began = self.now
        self.run(seconds)
        return self.client(address).servers(began)

    def masters(self, name=None):
        """The names of the running hosts that are MASTER of a group, as one text."""
        running = [host for host in self.hosts if host.daemon and host.daemon.group_names()]
        return "".join(host.name for host in running if (host.states()[name] if name else host.state) == "MASTER")
