"""Predicts what would keep the static pod from working on the node on which the command runs."""

import os
import socket
import stat
import struct
import sys
from collections.abc import Iterator
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from pathlib import Path

from carp_common.kernel import netlink
from carp_common.kernel.rtnetlink import RTM_GETADDR, RTM_NEWADDR
from carp_common.runtime.file_access import closed_to_root, resolution_steps
from carp_common.runtime.output import shell_quote
from carp_protocol.settings.config import GroupConfig

# linux/if_addr.h
_IFA_ADDRESS = 1
_PREFIX_LENGTH = struct.Struct("=xB6x")
"""A ``struct ifaddrmsg``, of which we need only one field."""
_READ_BYTES = 1 << 15
_TIMEOUT_S = 2.0


def unusable_in_pod(root: Path, volume: str, name: str, access: int) -> str:
    """Return why the pod cannot use the file ``name`` of a hostPath volume, or "" if it can.

    The node's files are below ``root``. The pod runs as root, but cannot override permissions. It
    sees only the volume, so the folders above that do not matter.
    """
    folder = Path(os.path.realpath(root / volume.removeprefix("/")))
    for step in resolution_steps(folder / name):
        if step.is_relative_to(folder) and os.path.islink(step):  # noqa: PTH114 - it never raises
            link = volume / step.relative_to(folder)
            if not Path(os.path.normpath(link.parent / step.readlink())).is_relative_to(volume):
                return (
                    f"the link {link} leaves {volume}, which the pod mounts; replace it with a copy"
                )
    for closed in closed_to_root(folder / name, access):
        if closed.is_relative_to(folder):
            path = shell_quote(str(volume / closed.relative_to(folder)))
            status = closed.stat()
            if status.st_uid:
                return f"{path} belongs to user {status.st_uid}; run: chown root {path}"
            return (
                f"{path} has the mode {stat.S_IMODE(status.st_mode):04o}; run: chmod u+rwX {path}"
            )
    return ""


def interface_note(group: GroupConfig) -> str:
    """Return why the group would not start here, or "" if it would or we cannot tell."""
    if sys.platform != "linux":
        return ""
    try:
        names = {name for _, name in socket.if_nameindex()}
        # A /32 or /128 may be the virtual IP of a pod that runs already.
        subnets = [own for own in _addresses() if own.network.num_addresses > 1]
    except OSError:
        return ""
    for own in subnets:
        if own.ip in group.addresses:
            return f"this node has {own.ip} already; if it is its own, choose a free address"
    if group.interface and group.interface not in names:
        return (
            f"this node has no interface {group.interface}, so the group would wait; "
            "correct --interface"
        )
    first = group.addresses[0]
    if not (group.interface or any(first in own.network for own in subnets)):
        return (
            f"no interface of this node is in the subnet of {first}, so the group would wait; "
            "choose a free address of the node's subnet, or add --interface"
        )
    return ""


def _addresses() -> Iterator[IPv4Interface | IPv6Interface]:
    """Yield the addresses of all interfaces. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.settimeout(_TIMEOUT_S)
        kernel.send(netlink.request(RTM_GETADDR, netlink.DUMP, _PREFIX_LENGTH.pack(0)))
        while True:
            for message in netlink.messages(kernel.recv(_READ_BYTES)):
                if message.kind != RTM_NEWADDR:
                    return
                if message.body[0] in (socket.AF_INET, socket.AF_INET6):
                    (length,) = _PREFIX_LENGTH.unpack_from(message.body)
                    attributes = dict(netlink.attributes(message.body[_PREFIX_LENGTH.size :]))
                    yield ip_interface((attributes[_IFA_ADDRESS], length))
