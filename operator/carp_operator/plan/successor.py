"""Who takes over when the master goes: the order in which those who wait act, which is the order of what they say in their adverts."""

__all__ = ["successor"]

import functools
from collections.abc import Mapping

from carp_protocol.config import Authentication, Dialect, GroupConfig, Mode
from carp_protocol.election import own_rank
from carp_protocol.fitness import Fitness


def successor(
    waiting: Mapping[str, tuple[int, int]],
    mode: Mode = Mode.STRICT,
    dialect: Dialect = Dialect.COMMON,
    fitness: Mapping[str, Fitness] | None = None,
) -> str:
    """The best of those who could take over, given as demotion and advskew by node: the fittest, least demoted, best ranked.

    Empty if no backup is ready.
    """
    levels = {node: one.level for node, one in (fitness or {}).items()}
    return min(
        waiting,
        key=lambda node: (levels.get(node, 0), *_said(*waiting[node], mode, dialect), node),
        default="",
    )


@functools.lru_cache(maxsize=4096)
def _said(demotion: int, advskew: int, mode: Mode, dialect: Dialect) -> tuple[int, int]:
    """What such a member says of itself."""
    authentication = Authentication(mode=mode, dialect=dialect)
    rank = own_rank(
        GroupConfig(name="", vhid=1, addresses=(), advskew=advskew, authentication=authentication),
        demotion,
        sender_id=0,
    )
    return rank.demotion, rank.advskew
