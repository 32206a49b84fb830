"""What the parts of one group share."""

__all__ = ["GroupState"]

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from carp_common.logs import log_event
from carp_protocol.config import GroupConfig
from carp_protocol.engine import Engine
from carp_protocol.ownership import Ownership
from carp_sidecar.group.breaker import Breaker
from carp_sidecar.group.desired import DesiredState
from carp_sidecar.group.statistics import Statistics
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.kernel.address_plan import AddressPlan

_log = logging.getLogger(__package__)


@dataclass(slots=True, kw_only=True)
class GroupState:
    """All parts read it. Only ``placement`` replaces ``config``, ``wanted`` and ``plan``."""

    services: HostServices
    engine: Engine
    ownership: Ownership
    breaker: Breaker
    process: Callable[[], None]
    """Carries out what ``engine`` and ``ownership`` have decided. Call it after each input for them, but not during an effect."""
    config: GroupConfig
    """With the MAC that the sidecar has chosen."""
    wanted: DesiredState | None = None
    """None while the group has no interface."""
    plan: AddressPlan | None = None
    """The requests for the addresses; None until the MAC is chosen."""
    statistics: Statistics = field(default_factory=Statistics)

    def now(self) -> float:
        return self.services.loop.time()

    def log(self, level: int, sentence: str) -> None:
        log_event(_log, level, sentence, group=self.config.name)
