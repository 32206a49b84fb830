"""Describes what a reload has changed. It names settings without values, which may be secret."""

from collections.abc import Iterator
from dataclasses import fields

from carp_protocol.settings.config import GroupConfig, SidecarConfig
from carp_protocol.settings.writer import group_to_document


def config_changes(old: SidecarConfig, new: SidecarConfig) -> list[str]:
    """Return a line for each setting of the host, and for each group, that differs."""
    names = [field.name for field in fields(new) if field.compare and field.name != "groups"]
    lines = [f"changed {name}" for name in names if getattr(old, name) != getattr(new, name)]
    old_groups = {group.name: group for group in old.groups}
    for group in new.groups:
        before = old_groups.pop(group.name, None)
        if before is None:
            lines.append(f"{group.name}: added")
        elif before != group:
            lines.append(f"{group.name}: changed {', '.join(_changed_settings(before, group))}")
    return lines + [f"{name}: removed" for name in old_groups]


def _changed_settings(old: GroupConfig, new: GroupConfig) -> Iterator[str]:
    # The documents lack the keys.
    before = group_to_document(old) | {"authentication": old.authentication}
    after = group_to_document(new) | {"authentication": new.authentication}
    for name in before | after:
        if before.get(name) != after.get(name):
            yield "priority" if name == "advskew" and name not in new.written else name
