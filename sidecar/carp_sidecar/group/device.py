"""Manages the macvlan device that has a group's virtual MAC, and the sysctls that it needs.

With a virtual MAC, the virtual IPs are on a macvlan on top of the group's interface (the "parent").
Linux answers ARP for any local address on any interface, so the parent and other NICs on the same
network also need ARP settings that keep them from answering with their own MAC.
"""

import asyncio
import errno
import logging
import os
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from typing import Any

from carp_common.kernel.sysctl import read_sysctl
from carp_common.runtime.logs import log_event
from carp_protocol.settings.config import GroupConfig
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel import macvlan
from carp_sidecar.kernel.address_plan import AddressPlan, plan_addresses
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.macvlan import DeviceAlias
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.kernel.poll import Poll
from carp_sidecar.kernel.requests import Sysctl, encode_device_sysctls, encode_link_mtu

_log = logging.getLogger("carp_sidecar.device")

_REMOVE_TIMEOUT_S = 15.0
"""How long we wait for the macvlan to be deleted.

The kernel needs 15 ms to create or delete one, and 255 groups that have just started may leave
together.
"""


class Device:
    """The macvlan of one group.

    Creating and deleting a device are slow, so they run in the netlink thread and end with a
    ``done`` callback. If several such steps overlap, only the last one calls its ``done``.
    """

    def __init__(self, group: str, services: HostServices, breaker: Breaker) -> None:
        self.refusal = ""
        """Why the kernel will never create the device.

        It is empty if the device was created, or if a retry may succeed.
        """
        self._group = group
        self._services = services
        self._netlink = services.netlink
        self._breaker = breaker
        self._index: int | None = None
        """The interface index of the macvlan that we have to delete when the group leaves."""
        self._silenced: set[int] = set()
        """The indices of the interfaces that must not answer ARP for the group's addresses."""
        self._has_unused_settings = False
        """Whether this group still holds ARP settings on an interface that no longer needs them.

        Groups share these settings, so each one acquires and releases them.
        """
        self._is_released = False
        self._parent: int | None = None
        self._has_copied_forwarding = False
        self._pending_steps = 0
        self._idle = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether a step is still waiting for the kernel."""
        return self._pending_steps > 0

    def _begin_step(self, then: Callable[[Any], None]) -> Callable[..., None]:
        """Mark the device as busy, and return a callback that ends the step and calls ``then``."""

        def on_result(result: object = None) -> None:
            self._pending_steps -= 1
            self._breaker.call(then, result)
            if not self._pending_steps:
                self._idle.set()

        self._pending_steps += 1
        self._idle.clear()
        return on_result

    def _finish(self, done: Callable[[], None], _result: object) -> None:
        if not self.is_busy:
            done()

    def silence(self, links: Collection[Link]) -> None:
        """Keep these interfaces from answering ARP for the addresses of other devices.

        Interfaces from an earlier call stay silent until ``use`` is called.
        """
        previous = self._silenced
        self._silenced = {link.index for link in links}
        self._has_unused_settings |= not previous <= self._silenced
        acquire = self._services.arp_sysctls.acquire
        self._netlink.submit([request for link in links for request in acquire(link, self._group)])

    def _restore_requests(self) -> tuple[bytes, ...]:
        """Release the ARP settings that we no longer need. Return the requests that undo them."""
        self._has_unused_settings = False
        self._services.arp_sysctls.yield_back(self._group, keep=self._silenced)
        return self._services.arp_sysctls.put_back()

    def restore_sysctls(self, poll: Poll | None = None) -> None:
        """Write our sysctls again if another program has overwritten them.

        ``sysctl --system`` overwrites them if a file has a pattern such as
        ``net.ipv4.conf.*.arp_ignore``.
        """
        poll = poll or Poll()
        for link in filter(None, map(self._netlink.snapshot.get, self._silenced)):
            ignore = _read_setting(poll, link, Sysctl.ARP_IGNORE)
            announce = _read_setting(poll, link, Sysctl.ARP_ANNOUNCE)
            if ignore is not None and announce is not None:
                actual = replace(link, arp_ignore=ignore, arp_announce=announce)
                self._netlink.submit(self._services.arp_sysctls.changed(link.index, actual))
        device = self._macvlan()
        if device and any(
            _read_setting(poll, device, setting) not in (None, value)
            for setting, value in macvlan.SYSCTLS.items()
        ):
            apply_settings(self._netlink, device)
        self._copy_forwarding(poll)

    def _copy_forwarding(self, poll: Poll) -> None:
        """Give the macvlan the ``forwarding`` setting of its parent.

        A host may enable forwarding only on particular interfaces. But clients that use a virtual
        IP as their gateway send their packets to the macvlan.
        """
        device = self._macvlan()
        parent = self._netlink.snapshot.get(self._parent or 0)
        if not (device and parent):
            return
        forwards = bool(_read_setting(poll, parent, Sysctl.FORWARDING))
        is_missing = forwards and _read_setting(poll, device, Sysctl.FORWARDING) == 0
        if is_missing or (self._has_copied_forwarding and not forwards):
            self._has_copied_forwarding = forwards
            self._netlink.submit(
                [encode_device_sysctls(device.index, {Sysctl.FORWARDING: int(forwards)})]
            )

    def plan(self, config: GroupConfig, parent: Link) -> AddressPlan:
        """Encode the group's netlink requests for the current state of the host."""
        return plan_addresses(config, parent, self._netlink.snapshot, self._alias(parent))

    def _alias(self, parent: Link) -> DeviceAlias:
        """Return the interface alias that marks the macvlan as ours."""
        return DeviceAlias(
            macvlan.owner(self._services.state_dir),
            self._group,
            self._services.arp_sysctls.before(parent),
        )

    def _macvlan(self) -> Link | None:
        device = self._netlink.snapshot.get(self._index) if self._index else None
        return device if device and device.kind == "macvlan" else None

    def use(self, device: Link, parent: Link, done: Callable[[], None]) -> None:
        """Record that the addresses belong on ``device`` from now on.

        If ``device`` is the parent itself and a macvlan exists, the macvlan is deleted, and
        ``done`` is called afterwards.
        """
        if device.index != parent.index:
            self._index = device.index
            self._parent = parent.index
            self._copy_forwarding(Poll())
        elif self._macvlan():
            self._remove(partial(self._finish, done))
            return
        # The kernel lowers a macvlan's MTU with that of its parent, but never raises it.
        if device.mtu != parent.mtu:
            self._netlink.submit([encode_link_mtu(device.index, parent.mtu)])
        if self._has_unused_settings:
            self._netlink.submit(self._restore_requests())

    def make(self, config: GroupConfig, parent: Link, done: Callable[[str], None]) -> None:
        """Create the macvlan. ``done`` receives an error message, which is empty on success."""
        plan = self.plan(config, parent)
        alias = self._alias(parent).alias

        def make(routes: Any) -> None:
            # Hundreds of devices may be in the queue, and a shutdown has only seconds.
            if self._is_released:
                raise OSError(errno.ENODEV, "the group has left")
            macvlan.make(routes, parent, plan.device_name, plan.mac, alias)

        def on_created(error: int) -> None:
            if error in (0, errno.ENODEV, errno.EEXIST):  # These errors may go away.
                self.refusal = ""
            else:
                cause = os.strerror(error)
                self.refusal = f"the kernel refuses the device of the virtual MAC ({cause})"
            device = self._netlink.snapshot.named(plan.device_name)
            if device and not error:
                self._index = device.index
                apply_settings(self._netlink, device)
            message = ""
            if error or not device or device.vrf != parent.vrf:
                message = self._error_message(plan, device, error)
            if not self.is_busy:
                done(message)

        self._remove(lambda _: None)  # Another program may have renamed the previous macvlan.
        self._is_released = False
        self._netlink.run(make, self._begin_step(on_created))

    @staticmethod
    def _error_message(plan: AddressPlan, device: Link | None, error: int) -> str:
        alias = DeviceAlias.read(device.alias) if device else None
        if error == errno.EEXIST and alias:
            owner = f"group {alias.group} of the carp-sidecar with state_dir {alias.owner}"
            return (
                f"{plan.device_name}, the device of this VHID, belongs to {owner}; "
                "give each group on the interface its own vhid"
            )
        cause = os.strerror(error or errno.ENODEV)
        remedy = 'the sidecar tries again; to do without the device, set mac_address = "Interface"'
        return f"the virtual MAC device cannot be made: {cause}; {remedy}"

    def _remove(self, then: Callable[[int], None]) -> None:
        device = self._macvlan()
        self._index = None
        if device:
            self._netlink.run(partial(macvlan.remove, device.index), self._begin_step(then))
        else:
            then(0)

    def release(self, done: Callable[[], None]) -> None:
        """Delete the macvlan, and restore the settings of interfaces that no other group needs."""

        def restore(_error: int) -> None:
            self._netlink.submit(
                self._restore_requests(), self._begin_step(partial(self._finish, done))
            )

        def remove_when_made(_result: None) -> None:
            self._remove(restore)

        self._silenced = set()
        self._is_released = True
        if self.is_busy:  # A device that is still being created would be left behind.
            self._netlink.after_tasks(self._begin_step(remove_when_made))
        else:
            self._remove(restore)

    async def released(self) -> None:
        """Wait until ``release`` has finished, or log a warning after a timeout."""
        try:
            async with asyncio.timeout(_REMOVE_TIMEOUT_S):
                await self._idle.wait()
        except TimeoutError:
            log_event(
                _log,
                logging.WARNING,
                "the device was not removed or the ARP settings not restored in time",
                group=self._group,
            )


def _read_setting(poll: Poll, link: Link, setting: Sysctl) -> int | None:
    return poll.read(read_sysctl, f"ipv4/conf/{link.name}/{setting.name.lower()}")


def apply_settings(netlink: Netlink, device: Link) -> None:
    """Give a device the sysctls that a virtual MAC needs."""
    netlink.submit([encode_device_sysctls(device.index, macvlan.SYSCTLS)])
    _ignore_router_adverts(device.name)


def _ignore_router_adverts(name: str) -> None:
    """Keep the device from getting addresses or routes by SLAAC, if /proc/sys is writable."""
    try:
        with open(f"/proc/sys/net/ipv6/conf/{name}/accept_ra", "wb") as file:
            file.write(b"0")
    except OSError as error:
        _log.debug("%s: accept_ra stays as it is: %s", name, error.strerror)
