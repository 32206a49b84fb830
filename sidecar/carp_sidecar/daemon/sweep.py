"""Removes the addresses, routes and devices that an earlier run has left in the kernel."""

import logging
from collections.abc import Collection, Mapping, Sequence
from functools import partial

from carp_common.runtime.logs import log_event
from carp_protocol.settings.config import GroupConfig
from carp_sidecar.group.device import apply_settings
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.interface_choice import choose_interface
from carp_sidecar.kernel.leftovers import find_leftovers, parked_removals
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.macvlan import remove, set_down

_log = logging.getLogger("carp_sidecar.daemon")

_DEVICES_ADOPTED_S = 2.0
"""Within this time after the start, each group that can run has adopted its macvlan device."""


def sweep(
    services: HostServices,
    groups: Sequence[GroupConfig],
    parked_names: Collection[str],
    runners: Mapping[str, GroupRunner],
) -> dict[str, tuple[bytes, ...]]:
    """Remove all leftovers but those of the parked groups.

    For each parked group, return the netlink requests that would remove its addresses and routes.
    """
    netlink = services.netlink
    snapshot = netlink.snapshot
    choices = [(group, choose_interface(snapshot, group)) for group in groups]
    placed = [(group, link) for group, link in choices if isinstance(link, Link)]
    state_dir = services.state_dir
    parked = {
        group.name: parked_removals(snapshot, state_dir, group, link)
        for group, link in placed
        if group.name in parked_names
    }
    # We identify an address or a route by the request that removes it. Parked addresses and
    # routes stay until the election has decided.
    spared = {removal for removals in parked.values() for removal in removals}
    leftovers = find_leftovers(snapshot, state_dir, placed, services.fence.knows, spared)
    for note in leftovers.notes:
        log_event(_log, logging.WARNING, note)
    netlink.submit(leftovers.addresses)
    netlink.submit(
        [removal for removal in services.store.routes.take_left() if removal not in spared]
    )
    for device in leftovers.kept:  # An earlier release may have created it with other sysctls.
        apply_settings(netlink, device)
    # The aliases of the unused devices are the only record of the host's own ARP settings.
    services.arp_sysctls.remember(leftovers.parents)
    for index in leftovers.unused:
        netlink.run(partial(remove, index))
    # An interface needs our ARP settings until those devices are gone.
    netlink.after_tasks(lambda: netlink.submit(services.arp_sysctls.put_back()))
    # Setting a device down at once would delay the takeover of a group that needs it again.
    for index in leftovers.up:
        set_down_if_unused = partial(
            set_down, index, unless=partial(_is_device_used, runners, index)
        )
        services.loop.call_later(_DEVICES_ADOPTED_S, netlink.run, set_down_if_unused)
    return parked


def _is_device_used(runners: Mapping[str, GroupRunner], index: int) -> bool:
    """Return whether a group uses this device.

    The netlink thread calls this, so it iterates over a copy of the runners.
    """
    plans = [runner.plan for runner in tuple(runners.values())]
    return any(plan and plan.macvlan == index for plan in plans)
