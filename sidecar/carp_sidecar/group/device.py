"""The macvlan of one group, which has its virtual MAC, and the ARP settings of the interface below it."""

__all__ = ["Device", "apply_settings"]

import asyncio
import errno
import logging
import os
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from typing import Any

from carp_common.logs import log_event
from carp_protocol.config import GroupConfig
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel import macvlan
from carp_sidecar.kernel.address_plan import AddressPlan, plan_addresses
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.macvlan import DeviceAlias
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.kernel.requests import Sysctl, encode_device_sysctls, encode_link_mtu
from carp_sidecar.kernel.sysctls import read_sysctl

_log = logging.getLogger("carp_sidecar.device")

_REMOVE_LIMIT_S = 15.0
"""The kernel needs 15 ms to make or remove a macvlan, and 255 groups may leave together that have just started."""


class Device:
    """Making and removing take the kernel a while. Of several such steps that overlap, only the last one calls its ``done``."""

    def __init__(self, group: str, services: HostServices, breaker: Breaker) -> None:
        self.refusal = ""
        """Why the kernel will never make the device, a phrase; empty: it has made it, or may do so later."""
        self._group = group
        self._services, self._netlink = services, services.netlink
        self._breaker = breaker
        self._index: int | None = None
        """That of the macvlan, which has to be removed in the end."""
        self._silent: set[int] = set()
        self._has_spare_claims = False
        self._is_released = False
        self._parent: int | None = None
        self._has_copied_forwarding = False
        self._steps = 0
        self._idle = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether the kernel has not answered yet."""
        return self._steps > 0

    def _step(self, then: Callable[[Any], None]) -> Callable[..., None]:
        """The device is busy until the kernel's answer is passed to the function that this returns."""

        def answered(answer: object = None) -> None:
            self._steps -= 1
            self._breaker.call(then, answer)
            if not self._steps:
                self._idle.set()

        self._steps += 1
        self._idle.clear()
        return answered

    def _finish(self, done: Callable[[], None], _answer: object) -> None:
        if not self.is_busy:
            done()

    def silence(self, links: Collection[Link]) -> None:
        """Keep these interfaces from answering ARP for addresses of other devices. Former ones stay silent until ``use``."""
        former, self._silent = self._silent, {link.index for link in links}
        self._has_spare_claims |= not former <= self._silent
        self._netlink.submit(
            [
                request
                for link in links
                for request in self._services.arp_sysctls.claim(link, self._group)
            ]
        )

    def _put_back(self) -> tuple[bytes, ...]:
        self._has_spare_claims = False
        self._services.arp_sysctls.yield_back(self._group, keep=self._silent)
        return self._services.arp_sysctls.put_back()

    def restore_sysctls(self) -> None:
        """Undo what another program wrote, as ``sysctl --system`` does for patterns such as net.ipv4.conf.*.arp_ignore."""
        for link in filter(None, map(self._netlink.snapshot.get, self._silent)):
            ignore, announce = _read(link, Sysctl.ARP_IGNORE), _read(link, Sysctl.ARP_ANNOUNCE)
            if ignore is not None and announce is not None:
                self._netlink.submit(
                    self._services.arp_sysctls.changed(
                        link.index, replace(link, arp_ignore=ignore, arp_announce=announce)
                    )
                )
        device = self._macvlan()
        if device and any(
            _read(device, setting) not in (None, value)
            for setting, value in macvlan.SYSCTLS.items()
        ):
            apply_settings(self._netlink, device)
        self._copy_forwarding()

    def _copy_forwarding(self) -> None:
        """A host may forward on single interfaces only. Clients that use the address as their gateway send to the device instead."""
        device, parent = self._macvlan(), self._netlink.snapshot.get(self._parent or 0)
        if not (device and parent):
            return
        forwards = bool(_read(parent, Sysctl.FORWARDING))
        is_missing = forwards and _read(device, Sysctl.FORWARDING) == 0
        if is_missing or (self._has_copied_forwarding and not forwards):
            self._has_copied_forwarding = forwards
            self._netlink.submit(
                [encode_device_sysctls(device.index, {Sysctl.FORWARDING: int(forwards)})]
            )

    def plan(self, config: GroupConfig, parent: Link) -> AddressPlan:
        """The requests of the group as the kernel is now."""
        return plan_addresses(config, parent, self._netlink.snapshot, self._mark(parent))

    def _mark(self, parent: Link) -> DeviceAlias:
        return DeviceAlias(
            macvlan.owner(self._services.state_dir),
            self._group,
            self._services.arp_sysctls.before(parent),
        )

    def _macvlan(self) -> Link | None:
        found = self._netlink.snapshot.get(self._index) if self._index else None
        return found if found and found.kind == "macvlan" else None

    def use(self, device: Link, parent: Link, done: Callable[[], None]) -> None:
        """The addresses belong on ``device`` now. If that is ``parent`` and there is a macvlan, it is removed, and ``done`` follows."""
        if device.index != parent.index:
            self._index, self._parent = device.index, parent.index
            self._copy_forwarding()
        elif self._macvlan():
            self._remove(partial(self._finish, done))
            return
        if (
            device.mtu != parent.mtu
        ):  # The kernel lowers it with that of the parent, but never raises it.
            self._netlink.submit([encode_link_mtu(device.index, parent.mtu)])
        if self._has_spare_claims:
            self._netlink.submit(self._put_back())

    def make(self, config: GroupConfig, parent: Link, done: Callable[[str], None]) -> None:
        """Create the device. ``done`` gets a sentence if that fails, and an empty text otherwise."""
        plan, alias = self.plan(config, parent), self._mark(parent).alias

        def make(routes: Any) -> None:
            if (
                self._is_released
            ):  # Hundreds of devices may wait for their turn, and a stop has only seconds.
                raise OSError(errno.ENODEV, "the group has left")
            macvlan.make(routes, parent, plan.device_name, plan.mac, alias)

        def made(error: int) -> None:
            later = (0, errno.ENODEV, errno.EEXIST)
            self.refusal = (
                ""
                if error in later
                else f"the kernel refuses the device of the virtual MAC ({os.strerror(error)})"
            )
            found = self._netlink.snapshot.named(plan.device_name)
            if found and not error:
                self._index = found.index
                apply_settings(self._netlink, found)
            trouble = ""
            if error or not found or found.vrf != parent.vrf:
                trouble = self._trouble(plan, found, error)
            if not self.is_busy:
                done(trouble)

        self._remove(lambda _: None)  # Another program may have renamed the former one.
        self._is_released = False
        self._netlink.run(make, self._step(made))

    @staticmethod
    def _trouble(plan: AddressPlan, found: Link | None, error: int) -> str:
        mark = DeviceAlias.read(found.alias) if found else None
        if error == errno.EEXIST and mark:
            holder = f"group {mark.group} of the carp-sidecar with state_dir {mark.owner}"
            return f"{plan.device_name}, the device of this VHID, belongs to {holder}; give each group on the interface its own vhid"
        why = os.strerror(error or errno.ENODEV)
        remedy = 'the sidecar tries again; to do without the device, set mac_address = "Interface"'
        return f"the virtual MAC device cannot be made: {why}; {remedy}"

    def _remove(self, then: Callable[[int], None]) -> None:
        device, self._index = self._macvlan(), None
        if device:
            self._netlink.run(partial(macvlan.remove, device.index), self._step(then))
        else:
            then(0)

    def release(self, done: Callable[[], None]) -> None:
        """Remove the device, if there is one, and restore the settings of interfaces that no other group needs."""

        def restore(_error: int) -> None:
            self._netlink.submit(self._put_back(), self._step(partial(self._finish, done)))

        def remove_when_made(_answer: None) -> None:
            self._remove(restore)

        self._silent = set()
        self._is_released = True
        if self.is_busy:  # A device that is being made would be left behind.
            self._netlink.after_tasks(self._step(remove_when_made))
        else:
            self._remove(restore)

    async def released(self) -> None:
        """Wait for the end of ``release``."""
        try:
            async with asyncio.timeout(_REMOVE_LIMIT_S):
                await self._idle.wait()
        except TimeoutError:
            log_event(
                _log,
                logging.WARNING,
                "the device was not removed or the ARP settings not restored in time",
                group=self._group,
            )


def _read(link: Link, setting: Sysctl) -> int | None:
    return read_sysctl(f"ipv4/conf/{link.name}/{setting.name.lower()}")


def apply_settings(netlink: Netlink, device: Link) -> None:
    """Give a device the sysctls that a virtual MAC needs."""
    netlink.submit([encode_device_sysctls(device.index, macvlan.SYSCTLS)])
    _ignore_router_adverts(device.name)


def _ignore_router_adverts(name: str) -> None:
    """Keep the kernel from taking an address or a route from a router, if /proc/sys can be written."""
    try:
        with open(f"/proc/sys/net/ipv6/conf/{name}/accept_ra", "wb") as file:
            file.write(b"0")
    except OSError as error:
        _log.debug("%s: accept_ra stays as it is: %s", name, error.strerror)
