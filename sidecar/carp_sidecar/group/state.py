"""The state that the parts of one running CARP group share.

``GroupRunner`` creates one ``GroupState`` and passes it to the other classes of this package.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from carp_common.runtime.logs import log_event
from carp_protocol.election.engine import Engine
from carp_protocol.election.ownership import Ownership
from carp_protocol.settings.config import GroupConfig
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.group.desired import DesiredState
from carp_sidecar.group.statistics import Statistics
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.address_plan import AddressPlan

_log = logging.getLogger(__package__)


@dataclass(slots=True, kw_only=True)
class GroupState:
    """The shared state of one group.

    Only ``Placement``, which reconciles the host, assigns ``config``, ``desired`` and ``plan``.
    """

    services: HostServices
    """What all groups of the daemon share, such as the event loop and netlink."""
    engine: Engine
    """The state machine of the election."""
    ownership: Ownership
    """The state machine that decides when the virtual IPs are added and removed."""
    breaker: Breaker
    """Catches unexpected exceptions, and pauses the group after each."""
    process: Callable[[], None]
    """Carries out what ``engine`` and ``ownership`` have decided.

    Call it after each input to either of them, but not while one of their decisions is being
    carried out.
    """
    config: GroupConfig
    """The configuration in effect, with the MAC that the daemon has chosen."""
    desired: DesiredState | None = None
    """The desired state of the host. It is None while the group has no interface."""
    plan: AddressPlan | None = None
    """The encoded netlink requests for the addresses. It is None until the MAC is chosen."""
    statistics: Statistics = field(default_factory=Statistics)

    def now(self) -> float:
        """Return the time of the event loop."""
        return self.services.loop.time()

    def follow_up(self, function: Callable[[], object]) -> None:
        """Queue work that no client waits for, behind the takeovers of other groups.

        Clients may well wait for a hook, so nothing of a group with such a program is held up.
        """
        if self.config.hook or self.config.prepare or self.config.sync_group:
            self.services.idle_queue.call(function)
        else:
            self.services.deferred_work.afterwards(function)

    def log(self, level: int, sentence: str) -> None:
        """Log the message ``sentence`` with the name of the group."""
        log_event(_log, level, sentence, group=self.config.name)
