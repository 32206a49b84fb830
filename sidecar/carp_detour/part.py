"""What the loop expects of each of its parts, which own the rules in the kernel."""

__all__ = ["RENEW_S", "Part"]

from typing import Any, Protocol

from carp_common.detour_view import View
from carp_detour.plan.snapshot import Verdicts

RENEW_S = 1.0


class Part(Protocol):
    """If a method raises, the status shows the error, and the loop calls ``update`` again after
    ``RENEW_S``.

    Other parts go on.
    """

    def update(self, view: View, verdicts: Verdicts) -> None:
        """One of the two has changed. A view that has not changed is the same object."""

    def renew(self) -> None:
        """Extend the lease of the rules. Called every ``RENEW_S`` once ``update`` has succeeded."""

    def status(self) -> dict[str, Any]:
        """Fields for ``status.detour`` of the CarpNode.

        Each change costs a request to the API server.
        """

    def close(self, view: View | None) -> None:
        """The process ends. ``view`` is the newest one, if there is any."""
