"""Finds the settings of a valid configuration to which a caveat of ``table.py`` applies."""

from collections.abc import Iterator

from carp_protocol.errors import Problem
from carp_protocol.settings.config import GroupConfig, SidecarConfig
from carp_protocol.settings.host_port import parse_host_port
from carp_protocol.settings.kinds import ListOf, Table, Usage
from carp_protocol.settings.table import GROUP


def setting_notes(config: SidecarConfig) -> Iterator[Problem]:
    """Yield a note for each setting that does not do what it says."""
    if config.metrics_address and config.probe_port:
        _, metrics_port = parse_host_port(config.metrics_address)
        if metrics_port == config.probe_port:
            yield Problem("metrics_address", "has the TCP port that probe_port needs; change one")
    for index, group in enumerate(config.groups):
        for note in group_notes(config, group):
            yield Problem(f"group[{index}].{note.place}", note.message)


def group_notes(config: SidecarConfig, group: GroupConfig) -> Iterator[Problem]:
    """Yield the notes about one group of ``config``, with places that are relative to the group."""

    def visit(instance: object, table: Table, prefix: str) -> Iterator[Problem]:
        # A health check has a row for each kind of action, of which only one fits.
        if not isinstance(instance, table.shape):
            return
        for setting in table.settings:
            place = prefix + setting.key
            value = getattr(instance, setting.attribute)
            if value and (place in group.written or value != table.default(setting)):
                use = Usage(value, instance, group, config)
                if caveat := next((one for one in setting.caveats if one.applies(use)), None):
                    yield Problem(place, f"{caveat.message}; {caveat.advice}")
            match setting.kind:
                case Table() as nested:
                    yield from visit(value, nested, f"{place}.")
                case ListOf(item=Table() as nested):
                    for index, item in enumerate(value):
                        yield from visit(item, nested, f"{place}[{index}].")

    return visit(group, GROUP, "")
