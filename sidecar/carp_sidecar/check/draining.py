"""Warns if the policy routing of this host would keep connections from draining."""

from collections.abc import Iterator, Sequence

from carp_common.family import Family
from carp_protocol.errors import Problem
from carp_protocol.settings.caveats import drains
from carp_protocol.settings.config import GroupConfig


def draining_notes(groups: Sequence[GroupConfig]) -> Iterator[Problem]:
    """Yield a warning for each group and IP version in which policy routing prevents draining."""
    for index, group in enumerate(groups):
        if not drains(group):
            continue
        from carp_sidecar.clients.draining import rule_order  # Only this needs Linux.

        for family in sorted({Family.of(address.packed) for address in group.addresses}):
            if rule_order.leading_priority(family) is None:
                message = rule_order.describe_conflict(family)
                yield Problem(f"group[{index}].drain_for", f"has no effect, because {message}")
