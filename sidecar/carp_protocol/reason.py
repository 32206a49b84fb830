"""The reasons why a member of a CARP group changes its state.

This is separate from ``effects.py`` because the program ``carp-detour`` needs only the reasons, and
importing the dataclasses of ``effects.py`` would cost it 1.4 MB of memory.
"""

from enum import Enum


class Reason(Enum):
    """Why a state changed.

    The values appear in metric labels, logs and the arguments of hook programs. `make pages`
    copies the docstrings of the members to docs/reference/reasons.md.
    """

    STARTED = "started"
    """The sidecar started."""
    LINK_UP = "link-up"
    """The interface came up."""
    LINK_DOWN = "link-down"
    """The interface went down. Remedy: Check the cable."""
    CLOSED = "closed"
    """The sidecar stops, or the group was removed."""
    MASTER_TIMED_OUT = "master-timed-out"
    """About three adverts of the master are missing."""
    MASTER_HOST_DEAD = "master-host-dead"
    """The master's host does not answer."""
    MASTER_PROCESS_DEAD = "master-process-dead"
    """The master's sidecar is dead."""
    MASTER_BOWED_OUT = "master-bowed-out"
    """The master left on purpose."""
    MASTER_DEMOTED = "master-demoted"
    """The master was less fit or more demoted than this host. Remedy: Look for a failed health
    check in its log."""
    NOBODY_THERE = "nobody-there"
    """No master answered at the start."""
    PREEMPTED_WORSE = "preempted-worse-master"
    """This host took over from a worse master. Remedy: If that repeats, set
    ``preemption.delay``."""
    RETURNED = "returned"
    """This host was master until it paused or lost its carrier, and is back in time to continue."""
    BETTER_MASTER = "better-master"
    """A better master sends adverts. Remedy: Read the reason on that host."""
    PARKED_ELSEWHERE = "parked-elsewhere"
    """This host cannot serve, and another host answers for the addresses."""
    SUCCESSOR_HEARD = "successor-heard"
    """The successor has taken over."""
    NO_SUCCESSOR = "no-successor"
    """No other member took over, so this host stays master."""
    REQUESTED = "requested"
    """You asked for a handover."""
    EXCLUDED = "excluded"
    """This host left the election."""
    STALLED = "stalled"
    """This host sent no advert for so long that a backup may have replaced it for good. Remedy:
    Remove a CPU limit, and check for swapping."""
    ADDRESS_FAILED = "address-failed"
    """The kernel refused the addresses, or no advert could be sent. Remedy: Read the log."""
