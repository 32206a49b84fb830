"""Why a state changed. It stands apart from ``effects``, whose dataclasses would cost the detour 1.4 MB."""

__all__ = ["Reason"]

from enum import Enum


class Reason(Enum):
    """Why a state changed: a closed set, used as metric label, log field and hook argument."""

    STARTED = "started"
    LINK_UP = "link-up"
    LINK_DOWN = "link-down"
    CLOSED = "closed"
    MASTER_TIMED_OUT = "master-timed-out"
    MASTER_HOST_DEAD = "master-host-dead"
    MASTER_PROCESS_DEAD = "master-process-dead"
    MASTER_BOWED_OUT = "master-bowed-out"
    MASTER_DEMOTED = "master-demoted"
    NOBODY_THERE = "nobody-there"
    PREEMPTED_WORSE = "preempted-worse-master"
    BETTER_MASTER = "better-master"
    PARKED_ELSEWHERE = "parked-elsewhere"
    SUCCESSOR_HEARD = "successor-heard"
    NO_SUCCESSOR = "no-successor"
    REQUESTED = "requested"
    EXCLUDED = "excluded"
    STALLED = "stalled"
    ADDRESS_FAILED = "address-failed"
