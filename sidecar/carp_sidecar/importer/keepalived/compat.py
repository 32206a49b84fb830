"""Adapters for functions of the keepalived importer that earlier releases exported.

Only the table in ``carp_compat.old_imports`` refers to this module. New code does not use it.
"""

from argparse import Namespace
from collections.abc import Sequence

from carp_common.user_files import read_text
from carp_sidecar.importer.keepalived import values
from carp_sidecar.importer.keepalived.command import import_text
from carp_sidecar.importer.keepalived.expansion import MAX_CHARACTERS


def import_keepalived(arguments: Namespace) -> int:
    """Read ``arguments.file``, and import it with ``import_text``."""
    return import_text(read_text(arguments.file, MAX_CHARACTERS), arguments)


def demotion_of_weight(weight: Sequence[str]) -> int | str:
    """Convert the weight of a keepalived check to the ``demotion`` setting of a health check.

    The demotion is the penalty that a host gets in the election while the check fails. ``weight
    -20`` becomes 20. No weight, or a weight of 0, becomes ``Exclude``, which takes the host out of
    the election while the check fails.
    """
    return abs(values.weight(weight)) or "Exclude"
