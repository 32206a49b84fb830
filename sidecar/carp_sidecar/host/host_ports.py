"""Polls the hostPorts of the pods on this Kubernetes node, for the status document.

A hostPort answers on every address of the node, including virtual IPs. The operator uses this list
to report such conflicts.

The status document is the JSON that the daemon returns for ``carp-sidecar status``. The hostPorts
are read from the node's NAT rules. ``legacy`` means that a rule is in iptables-legacy, where we
cannot close the port for virtual IPs.
"""

import asyncio
import contextlib

from carp_common.status.sidecar import HostPortStatus
from carp_sidecar.kernel.host_ports import HostPort, read_host_ports

_POLL_S = 5.0


class HostPorts:
    """The current list of hostPorts. It is empty until ``start`` is called."""

    def __init__(self) -> None:
        self._ports: list[HostPort] = []
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to poll."""
        self._task = asyncio.create_task(self._poll(), name="hostPorts")

    def close(self) -> None:
        """Stop polling."""
        if self._task:
            self._task.cancel()

    def status(self) -> list[HostPortStatus]:
        """Return ``host_ports`` of the status document."""
        return [
            {"port": host_port.port, "protocol": host_port.protocol, "legacy": host_port.is_legacy}
            for host_port in self._ports
        ]

    async def _poll(self) -> None:
        while True:
            # We ignore an error and keep the previous list. Either another program is replacing the
            # NAT rules just now, or nftables is missing, which ``fence.py`` already reports.
            with contextlib.suppress(OSError):
                self._ports = await asyncio.to_thread(read_host_ports)
            await asyncio.sleep(_POLL_S)
