"""The configuration of a member that shares its group with BSD hosts."""

from carp_protocol.settings.config import Authentication, Detection, Dialect, Mode, Preemption
from simulation.bsd_members import OpenBsd
from simulation.members import PASSWORD, make_config


def config_beside(kernel, *, preempt=False, **fields):
    dialect = Dialect.OPENBSD if kernel is OpenBsd else Dialect.COMMON
    authentication = Authentication(mode=Mode.COMPATIBLE, key=PASSWORD, dialect=dialect)
    fields |= {
        "advertisement_interval_s": 1.0,
        "detection": Detection.DEAD_TIME,
        "preemption": Preemption(enabled=preempt),
    }
    return make_config(authentication=authentication, **fields)
