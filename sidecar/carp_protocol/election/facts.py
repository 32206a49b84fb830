"""What the caller knows and the engine cannot find out, as one value for each subject."""

import math
from collections.abc import Sequence
from typing import NamedTuple

from carp_protocol.settings.config import Preemption


class SenderFacts(NamedTuple):
    """What the packets of a member say about its host. Compatible packets have only a source."""

    sources: Sequence[str] = ()
    """The IP addresses from which the member sends. They break ties in Compatible mode."""
    mac: bytes = b""
    """The MAC that the host has on the clients' network, if the adverts use another one."""
    generation: int = 0
    """The version number of the configuration."""


class SyncGroupFacts(NamedTuple):
    """What a group knows of the other groups of its sync group on this host."""

    counts_fitness: bool = True
    """Whether the fitness (``fitness.py``) is part of the rank.

    Compatible groups compare only demotions. A Strict group in the same sync group has to do the
    same, or the two groups could end up on different hosts.
    """
    has_hook: bool = False
    """Whether any of the groups has a hook, so that none returns alone."""
    flapping_until: float = -math.inf
    """Until when any of the groups is flapping. This never shortens a group's own time."""
    is_first_elsewhere: bool = False
    """Whether this is not the first group, and this host is not the master of the first one."""


class SharedPreemption(NamedTuple):
    """How the whole sync group on this host preempts after a lost carrier (``returns.py``)."""

    settings: Preemption
    """Preemption is enabled if it is in all groups, and has the longest of their delays."""
    has_master: bool = False
    """Whether this host is master of one of the groups, so that the others must not stay behind."""


class HoldFacts(NamedTuple):
    """What the host has found out that bears on the hold of a master (``hold.py``)."""

    is_possible: bool = True
    """Whether this host can drop resets, without which there is no hold."""
    has_given_up: bool = False
    """Whether the former master has given its connections up."""
    contacts: Sequence[float] = ()
    """For each new sign that this master is not cut off, since when other hosts have reached it."""
