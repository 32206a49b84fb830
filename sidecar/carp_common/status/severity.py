"""The order of severities, which ``carp-sidecar status`` and ``kubectl carp`` share."""

from enum import IntEnum


class Severity(IntEnum):
    """How urgent a finding is. A greater value is more urgent.

    ``kubectl carp status --check`` fails for a warning. ``carp-sidecar status --check`` fails only
    for an error, because it sees one host, whose errors are often only warnings for the cluster.
    """

    INFO = 0
    """Nothing is wrong."""
    WARNING = 1
    """Something needs attention before the next failure."""
    ERROR = 2
    """The object cannot do its job."""
