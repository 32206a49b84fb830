"""What the groups of one process share, handed to each of them."""

__all__ = ["HostServices"]

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from carp_protocol.config import GroupConfig
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.host.fence import Fence
from carp_sidecar.host.interface import Interface
from carp_sidecar.host.servers import ServerInspector
from carp_sidecar.host.state_file import StateStore
from carp_sidecar.kernel.arp_sysctls import ArpSysctls
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.runtime.logs import RejectedPackets
from carp_sidecar.runtime.measurements import Measurements
from carp_sidecar.runtime.timers import IdleQueue, Timers


@dataclass(frozen=True, slots=True)
class HostServices:
    """Made once by the daemon. ``report`` takes a change, ``identity_changed`` an epoch and whether another member has the same id."""

    loop: asyncio.AbstractEventLoop
    started: float
    """When the process began (time of the loop)."""
    timers: Timers
    idle_queue: IdleQueue
    netlink: Netlink
    guardian: GuardianLink
    fence: Fence
    measurements: Measurements
    rejected: RejectedPackets
    arp_sysctls: ArpSysctls
    state_dir: str
    store: StateStore
    open_interface: Callable[[Link], Interface]
    close_interface: Callable[[Interface], None]
    is_used: Callable[[bytes], bool]
    """Whether a group has the address that this request would remove."""
    report: Callable[[GroupConfig, dict[str, Any]], None]
    identity_changed: Callable[..., None]
    sync: Callable[[str], None]
    """A group of this sync group may have another state."""
    servers: ServerInspector = field(default_factory=ServerInspector)
