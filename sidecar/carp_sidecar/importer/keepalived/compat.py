"""Adapters for functions of the keepalived importer that earlier releases exported.

Only the table in ``carp_compat.old_imports`` refers to this module. New code does not use it.
"""

from collections.abc import Sequence

from carp_sidecar.importer.keepalived import values


def demotion_of_weight(weight: Sequence[str]) -> int | str:
    """Convert the weight of a keepalived check to the ``demotion`` setting of a health check.

    The demotion is the penalty that a host gets in the election while the check fails. ``weight
    -20`` becomes 20. No weight, or a weight of 0, becomes ``Exclude``, which takes the host out of
    the election while the check fails.
    """
    return abs(values.weight(weight)) or "Exclude"
