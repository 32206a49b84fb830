"""Looks for a route to the clients while the interface of a group has no address that would bring one, and at the default route."""

__all__ = ["RouteWatch"]

from collections.abc import Callable

from carp_protocol.effects import State
from carp_sidecar.group.state import GroupState
from carp_sidecar.group.subnet import Subnet
from carp_sidecar.kernel.main_routes import default_interfaces, destinations_over, lacks_ipv4_route

_SETTLED_S = 60.0
"""By then the hook of a former master has removed its routes."""


class RouteWatch:
    """Calls ``changed`` when ``lacks_route`` or ``has_lost_default_route`` has another value."""

    def __init__(self, group: GroupState, changed: Callable[[], None]) -> None:
        self.lacks_route: bool | None = None
        """None until the first look."""
        self._group, self._changed = group, changed
        self._is_looking = False
        self.has_lost_default_route = False
        self._had_default_route = default_interfaces()
        """The names of the interfaces."""

    def look(self) -> None:
        """The kernel reports routes only all together, and a router has a million. So call this every few seconds."""
        self._look_at_default_route()
        group = self._group
        wanted = group.wanted
        if wanted is None or self._is_looking:
            return
        lost = wanted.lost_subnet
        index = wanted.link.index
        # A look at the main table is cheap. Only if that leaves a doubt, the netlink thread asks for the routes of all tables.
        is_in_doubt = lost or (wanted.needs_route and lacks_ipv4_route(wanted.link.name))
        if not is_in_doubt:
            self._conclude(lacks_route=False)
            return
        version = (
            lost.version if lost else 4
        )  # Without a lost subnet, ``needs_route`` is only about IPv4.
        found: list[Subnet] = []

        def ask(_routes: object) -> None:
            found.extend(destinations_over(index, version))

        def answered(error: int) -> None:
            self._is_looking = False
            is_on_same_interface = group.wanted and group.wanted.link.index == index
            if is_on_same_interface:
                # A lost subnet needs a route that leads there. For an interface that never had one, any route counts.
                has_route = any(lost is None or destination.overlaps(lost) for destination in found)
                self._conclude(
                    lacks_route=not (has_route or error)
                )  # A request that failed proves nothing.

        self._is_looking = True
        group.services.netlink.run(ask, group.breaker.around(answered))

    def _look_at_default_route(self) -> None:
        """The kernel drops it when an interface goes down for a moment. A route that only a master has may belong to that role."""
        group, engine = self._group, self._group.engine
        is_settled_backup = (
            engine.state is State.BACKUP and group.now() - engine.since >= _SETTLED_S
        )
        is_expected = group.wanted is not None and group.wanted.link.name in self._had_default_route
        has_lost = False
        if not _brings_default_route(group) and (is_expected or is_settled_backup):
            interfaces = default_interfaces()
            has_lost = is_expected and not interfaces
            if is_settled_backup:
                self._had_default_route |= interfaces
        if has_lost != self.has_lost_default_route:
            self.has_lost_default_route = has_lost
            self._changed()

    def _conclude(self, *, lacks_route: bool) -> None:
        former, self.lacks_route = self.lacks_route, lacks_route
        if lacks_route != former and self._group.wanted and self._group.wanted.needs_route:
            self._changed()


def _brings_default_route(group: GroupState) -> bool:
    """The groups of a gateway may get theirs from another group of their sync group."""
    config = group.config
    return bool(config.routes or config.network or config.sync_group)
