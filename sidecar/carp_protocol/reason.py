"""The reasons why a member of a CARP group changes its state.

This is separate from ``effects.py`` because the program ``carp-detour`` needs only the reasons, and
importing the dataclasses of ``effects.py`` would cost it 1.4 MB of memory.
"""

__all__ = ["Reason"]

from enum import Enum


class Reason(Enum):
    """Why a state changed.

    The values appear in metric labels, logs and the arguments of hook programs.
    """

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
    """The master has a larger penalty in the election than this member, or is less able to serve.
    """
    NOBODY_THERE = "nobody-there"
    """No master answered when this member started."""
    PREEMPTED_WORSE = "preempted-worse-master"
    BETTER_MASTER = "better-master"
    PARKED_ELSEWHERE = "parked-elsewhere"
    """Another host still serves the addresses while its CARP process is being replaced."""
    SUCCESSOR_HEARD = "successor-heard"
    """The member that takes over in a handover has sent its first advert."""
    NO_SUCCESSOR = "no-successor"
    REQUESTED = "requested"
    """A handover was requested."""
    EXCLUDED = "excluded"
    """This member may no longer be master, for example because of a health check."""
    STALLED = "stalled"
    """This process was paused for so long that a backup may have taken over."""
    ADDRESS_FAILED = "address-failed"
    """This host could not add or keep the addresses."""
