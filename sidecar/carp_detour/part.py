"""The interface between the detour's main loop and its parts."""

from typing import Protocol

from carp_common.documents.detour_view import View
from carp_common.objects.detour_report import DetourReport
from carp_detour.liveness.snapshot import HostSnapshot

TICK_S = 1.0
"""How often the loop calls ``Part.tick``."""


class Part(Protocol):
    """One feature of the detour, driven by ``DetourLoop``.

    If a method raises, the status shows the error, and the loop calls ``update`` again after
    ``TICK_S``. The other parts are not affected.
    """

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Apply a change of the cluster's Services and nodes (``view``) or of the hosts' states.

        If the view has not changed, it is the same object as in the last call.
        """

    def tick(self) -> None:
        """Restart the timeout (the lease) after which the kernel stops applying the rules.

        Once ``update`` has succeeded, this is called every ``TICK_S``, unless the part
        ``is_idle`` and the kernel has reported no change.
        """

    @property
    def is_idle(self) -> bool:
        """Whether ``tick`` has nothing to do as long as nftables and the network stay as they are.

        A part is not idle while it has a lease or a timer.
        """

    def status(self) -> DetourReport:
        """Return fields for ``status.detour`` of this node's CarpNode resource.

        Avoid values that change often, because each change costs a request to the API server.
        """

    def close(self, view: View | None) -> None:
        """Clean up before the process exits. ``view`` is the latest view, if there is one."""
