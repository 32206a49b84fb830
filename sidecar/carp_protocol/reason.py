"""The reasons why a member of a CARP group changes its state.

This is separate from ``effects.py`` because ``carp-detour`` needs only the reasons, and importing
the dataclasses there would cost it 1.4 MB of memory.
"""

__all__ = ["Reason"]

from enum import Enum


class Reason(Enum):
    """Why a state changed. The values appear in metric labels, logs and the arguments of hooks."""

    STARTED = "started"
    LINK_UP = "link-up"
    LINK_DOWN = "link-down"
    CLOSED = "closed"
    MASTER_TIMED_OUT = "master-timed-out"
    MASTER_HOST_DEAD = "master-host-dead"
    MASTER_PROCESS_DEAD = "master-process-dead"
    MASTER_BOWED_OUT = "master-bowed-out"
    """The master announced that it is leaving."""
    MASTER_DEMOTED = "master-demoted"
    NOBODY_THERE = "nobody-there"
    """No master answered when this member started."""
    PREEMPTED_WORSE = "preempted-worse-master"
    BETTER_MASTER = "better-master"
    PARKED_ELSEWHERE = "parked-elsewhere"
    SUCCESSOR_HEARD = "successor-heard"
    NO_SUCCESSOR = "no-successor"
    REQUESTED = "requested"
    EXCLUDED = "excluded"
    STALLED = "stalled"
    """This process was paused for so long that a backup may have taken over."""
    ADDRESS_FAILED = "address-failed"
