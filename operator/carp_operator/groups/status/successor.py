"""Predicts which backup takes over if the master fails.

The backups take over in the order of the ranks that they advertise, so the prediction uses the same
ranking as the election itself.
"""

import functools
from collections.abc import Mapping

from carp_protocol.election.rules import own_rank
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import Authentication, Dialect, GroupConfig, Mode, Preemption


def successor(
    waiting: Mapping[str, tuple[int, int]],
    mode: Mode = Mode.STRICT,
    dialect: Dialect = Dialect.COMMON,
    fitness: Mapping[str, Fitness] | None = None,
    *,
    preempts: bool = False,
) -> str:
    """Return the name of the best backup, or "" if there is none.

    ``waiting`` maps each ready backup to its demotion and its advskew. ``fitness`` says how well
    each backup can serve clients. The healthiest backup wins, then the least demoted, then the one
    with the lowest advskew.
    """
    levels = {node: node_fitness.level for node, node_fitness in (fitness or {}).items()}
    ranks = {
        node: (levels.get(node, 0), _advertised_rank(*settings, mode, dialect, preempts), node)
        for node, settings in waiting.items()
    }
    return min(ranks, key=ranks.__getitem__, default="")


@functools.lru_cache(maxsize=4096)
def _advertised_rank(
    demotion: int, advskew: int, mode: Mode, dialect: Dialect, preempts: bool
) -> tuple[int, int]:
    """Return the demotion and the advskew that a member with these settings puts in its adverts."""
    config = GroupConfig(
        name="",
        vhid=1,
        addresses=(),
        advskew=advskew,
        authentication=Authentication(mode=mode, dialect=dialect),
        preemption=Preemption(enabled=preempts),
    )
    rank = own_rank(config, demotion, sender_id=0)
    return rank.demotion, rank.advskew
