"""Old functions whose successors take other arguments. Each imports its program when it is called, because a host may lack the others."""

__all__ = ["complete_kubectl", "demotion_of_weight"]

import sys
from collections.abc import Sequence


def complete_kubectl(argv: Sequence[str] | None = None) -> int:
    """Print the completions of ``kubectl carp`` for these words, or for those of the command line."""
    from carp_operator.cli.completion import complete
    from carp_operator.cli.main import carp

    return complete(carp, sys.argv[1:] if argv is None else argv)


def demotion_of_weight(weight: Sequence[str]) -> int | str:
    """The demotion for the words behind the name of keepalived's check: ``weight -20`` demotes, no weight or 0 excludes."""
    from carp_sidecar.keepalived import values

    return abs(values.weight(weight)) or "Exclude"
