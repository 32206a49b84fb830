"""Runs the real daemon on a simulated kernel, by replacing its interfaces to the operating system.

The daemon's code is not changed for this. ``installed`` patches, in each of its modules, the few functions through
which it reaches the operating system. Each replacement finds its simulated host through the running event loop. Only
the kinds of socket in ``sockets.py`` can be opened, and a thread or a subprocess fails the test, so nothing here can
reach the machine.
"""

import asyncio
import contextlib
import errno
import io
import os
import random
import secrets
import socket
import sys
import threading
import time
from functools import partial
from types import SimpleNamespace

from carp_common.kernel.events import KernelEvents
from carp_common.kernel.nft_encoding import extend_transaction
from carp_common.kernel.routes import destinations_over, matching_route
from carp_common.kernel.sysctl import read_sysctl
from carp_sidecar.clients.service import SilentClients
from carp_sidecar.console.control import ControlSocket
from carp_sidecar.daemon import daemon  # noqa: F401 - it loads all modules of a running sidecar
from carp_sidecar.daemon.nftables_watch import NftablesWatch
from carp_sidecar.demo.simulated.host import KernelBehaviour as Mood
from carp_sidecar.demo.simulated.world import KERNEL_S
from carp_sidecar.fencing import fence
from carp_sidecar.fencing.rules import Tables
from carp_sidecar.guardian.supervisor import close_early
from carp_sidecar.kernel import macvlan
from carp_sidecar.kernel.host_ports import read_host_ports
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.kernel.nft_portmap import Exemptions
from carp_sidecar.packets import sockets
from carp_sidecar.packets.client_sensor import ClientSensor
from carp_sidecar.runtime.subprocesses import run_program
from carp_sidecar.runtime.timers import in_slices
from carp_sidecar.virtual_mac import interface_scanner
from virtual import tcp
from virtual.nftables import Transactions
from virtual.sockets import Socket, open_socket

PACKAGES = ("carp_sidecar", "carp_common", "carp_protocol", "lab.hosts.hands")
EPOCH_S = 1_800_000_000
"""What the wall clock shows when the virtual one shows 0."""
NETLINK_S = 0.0001
"""How long a prompt kernel needs for the requests of one turn."""


def kernel():
    return asyncio.get_running_loop().kernel


class NetlinkWithoutThread(Netlink):
    """The real netlink queues and callbacks, with a timer that does the work of their thread in the same order."""

    async def start(self):
        self._kernel = kernel()
        self._is_pending = False
        self._reports = []
        links = self._kernel.links
        self._replace(list(links), [address for link in links for address in links.addresses(link.index)])
        self._kernel.monitors.append(self._on_report)

    def close(self):
        self._work_off()
        self._kernel.monitors.remove(self._on_report)

    def _on_report(self, method, argument):
        self._reports.append(partial(self._apply, method, argument))
        self._wake()

    def _apply(self, method, argument):
        if change := method(self.snapshot, argument):
            self.on_change(change)

    def _wake_now(self):
        self._waking = False
        if not self._is_pending:
            self._is_pending = True
            self._loop.call_later(KERNEL_S if self._kernel.mood is Mood.SLOW else NETLINK_S, self._work_off)

    def _work_off(self):
        self._is_pending = False
        if self._kernel.mood is Mood.SILENT:
            self._loop.call_later(0.01, self._wake_now)
            return
        while True:
            if self._urgent:
                self._send(self._kernel)
            elif self._reports:
                self._hand_to_loop(self._notifications, *self._reports)
                self._reports.clear()
            elif self._after_notifications:
                self._hand_to_loop(self._notifications, self._after_notifications.popleft())
            elif self._tasks:
                self._run_next_task(self._kernel)
            else:
                return


class ControlWithoutSocket(ControlSocket):
    """Tests give their requests to ``_answer``."""

    async def open(self):
        pass


class NoClients(SilentClients):
    """No group has a list of clients."""

    def configure(self, groups, port):
        pass

    async def close(self):
        pass


class SensorWithoutPackets(ClientSensor):
    """Clients only compute where their pings would end, so this asks them instead of a socket."""

    def count(self):
        port = kernel().ports.get(self._sockets.index)
        clients = port.segment.clients if port else []
        self._count += any(client.is_sending and kernel().name in client.server for client in clients)
        return self._count + kernel().tcp.packets


def closing_thread(target, **_):
    """The only threads that are left close a socket."""

    def start():
        assert isinstance(getattr(target, "__self__", None), Socket), (
            f"{target} needs a thread; give it a stand-in in {__file__}"
        )
        target()

    return SimpleNamespace(start=start)


def open_file(path, mode="r", **options):
    if str(path).startswith(("/proc/", "/sys/")):
        return io.BytesIO(kernel().read_proc(str(path)))
    return open(path, mode, **options)


def name_to_index(name):
    if link := kernel().links.named(name):
        return link.index
    raise OSError(errno.ENODEV, "no interface with this name")


class FenceThatCanWait(fence.Fence):
    """A fence whose requests wait while another program uses nftables, as the real one's thread does."""

    async def _exchange(self, *requests):
        while kernel().nftables.is_busy:  # noqa: ASYNC110 - time costs nothing here
            await asyncio.sleep(0.01)
        return await super()._exchange(*requests)


def exchange_with_nftables(transactions):
    return next(filter(None, [transaction(kernel().nftables) for transaction in transactions]), 0)


def watch_nftables(on_change, on_review, *_):
    """Report the removal of the tables, after which the daemon checks them."""
    kernel().nftables.on_removal = lambda: (on_change(), on_review(()))
    return SimpleNamespace(close=lambda: None)


def overlay(module, **replacements):
    return SimpleNamespace(**vars(module) | replacements)


def stand_ins(clock, dice):
    """Return pairs of an object that the daemon uses, and its replacement."""

    def monotonic():
        """The clock of a host that was suspended is behind."""
        loop = asyncio._get_running_loop()
        return loop.time() if loop else clock.now

    return [
        (time, overlay(time, time=lambda: EPOCH_S + clock.now, monotonic=monotonic)),
        (os, overlay(os, urandom=dice.randbytes, fsync=lambda _: None)),
        (
            secrets,
            overlay(
                secrets,
                randbits=dice.getrandbits,
                randbelow=dice.randrange,
                choice=dice.choice,
                token_bytes=dice.randbytes,
            ),
        ),
        (
            socket,
            overlay(
                socket,
                socket=lambda *how: open_socket(asyncio.get_running_loop(), *how),
                if_nametoindex=name_to_index,
                if_indextoname=lambda index: kernel().links.get(index).name,
            ),
        ),
        (threading, overlay(threading, Thread=closing_thread)),
        (threading.Thread, closing_thread),
        (in_slices, lambda _loop, function, *arguments: function(*arguments)),
        (run_program, lambda *arguments, **options: asyncio.get_running_loop().run_program(*arguments, **options)),
        (close_early, lambda opened: opened),
        (ControlSocket, ControlWithoutSocket),
        (Netlink, NetlinkWithoutThread),
        (macvlan._find, lambda routes, name: routes.links.named(name)),
        (read_sysctl, lambda path: kernel().sysctls.get(path, 0)),
        (destinations_over, lambda index, version: kernel().destinations_over(index, version)),
        (matching_route, lambda destination, *_: kernel().default_route(destination)),
        (sockets._families, lambda: [4, 6]),
        (fence.Fence, FenceThatCanWait),
        (Tables, Transactions),
        (fence._exchange, exchange_with_nftables),
        (Exemptions, lambda _: SimpleNamespace(keep=lambda *_, **__: None)),
        (ClientSensor, SensorWithoutPackets),
        (extend_transaction, lambda transaction, _: transaction),
        (read_host_ports, list),
        (
            interface_scanner.InterfaceScanner,
            lambda: SimpleNamespace(sockets=(), rule_sets=(), note_nftables=lambda: None, close=lambda: None),
        ),
        (KernelEvents, lambda _: SimpleNamespace(close=lambda: None)),
        (NftablesWatch, watch_nftables),
    ]


@contextlib.contextmanager
def installed(clock, dice, *, has_client_list=False):
    """Apply ``stand_ins`` to every module that has imported those objects. All randomness comes from ``dice``."""
    of_client_list = tcp.stand_ins() if has_client_list else [(SilentClients, NoClients)]
    replacements = {id(original): stand_in for original, stand_in in stand_ins(clock, dice) + of_client_list}
    # A module that has also been imported under an old name is listed twice.
    modules = {module for name, module in sys.modules.items() if name.startswith(PACKAGES)}
    namespaces = list(map(vars, modules))
    replaced = [
        (names, name, value) for names in namespaces for name, value in names.items() if id(value) in replacements
    ]
    without_open = [names for names in namespaces if "open" not in names]
    state = random.getstate()
    random.seed(dice.random())
    for names, name, value in replaced:
        names[name] = replacements[id(value)]
    for names in without_open:
        names["open"] = open_file
    try:
        yield
    finally:
        for names, name, value in replaced:
            names[name] = value
        for names in without_open:
            del names["open"]
        random.setstate(state)
