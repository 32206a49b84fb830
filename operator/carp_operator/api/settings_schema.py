"""The settings of ``carp_protocol.config_table`` as fields of CarpGroup and CarpNode."""

__all__ = ["fields_of", "old_field"]

from dataclasses import MISSING

from carp_protocol.config_kinds import (
    Choice,
    Duration,
    Flag,
    Kind,
    ListOf,
    Number,
    Scope,
    Setting,
    Table,
    Text,
)
from carp_protocol.config_writer import write_value

from .schema import DURATION, Schema, boolean, integer, items, record, text


def fields_of(table: Table, reach: Scope) -> dict[str, Schema]:
    """The schemas by name of the field, old names included. The caller may change them."""
    fields = {}
    for setting in table.within(reach):
        fields[setting.field] = _schema(setting.kind, setting.meaning, reach)
        if reach is Scope.CARP_GROUP:
            fields[setting.field] |= _default(table, setting)
        if (old := setting.old) and (old.key or reach is Scope.CARP_GROUP):
            fields[old.field] = _schema(old.kind, old_field(setting.field), reach)
    return fields


def old_field(new: str) -> str:
    """The description of a field that has a new name."""
    return f"Old spelling, which still works. Use {new} instead."


def _default(table: Table, setting: Setting) -> Schema:
    """The default for the API server to fill in, or else for the user to read."""
    default = table.default(setting)
    if isinstance(setting.kind, Table):
        return {"default": {}} if setting.filled_in else {}
    if setting.filled_in:
        return {"default": write_value(default, setting.kind)}
    if not setting.left_out and default in (MISSING, None, "", ()):
        return {}
    return {
        "description": f"{setting.meaning} Default: {setting.left_out or write_value(default, setting.kind)}."
    }


def _schema(kind: Kind, description: str, reach: Scope) -> Schema:
    # A CarpNode has bounds only. If it refused the value of a later operator, it would refuse all groups of the node with it.
    is_strict = reach is Scope.CARP_GROUP
    demands: Schema = {}
    match kind:
        case Flag():
            schema = boolean(description)
        case Number():
            schema = integer(description, kind.lowest, kind.highest)
        case Duration():
            pattern = f"{DURATION}|^{kind.endless}$" if kind.endless else DURATION
            schema = text(description, longest=16 if is_strict else 32, pattern=pattern)
        case Choice():
            schema = text(description, longest=max(map(len, kind.by_word)))
            demands = {"enum": list(kind.by_word)}
        case Text():
            schema = text(description, longest=kind.longest)
            demands = {"pattern": kind.pattern, "minLength": kind.shortest}
        case ListOf():
            schema = items(description, _schema(kind.item, "One entry.", reach), most=kind.most)
            demands = {"minItems": kind.least}
        case _:
            required = tuple(
                setting.field for setting in kind.within(reach) if kind.requires(setting)
            )
            schema = record(description, fields_of(kind, reach), required=required)
    if not is_strict:
        return schema
    # An empty pattern or a minimum of 0 demands nothing, so it is left out.
    return schema | {name: demand for name, demand in demands.items() if demand}
