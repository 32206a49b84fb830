"""Writes the tables of keys in docs/reference/configuration.md from the table of settings."""

__all__ = ["with_settings"]

import re
from dataclasses import MISSING

from carp_protocol.config_kinds import Number, Table
from carp_protocol.config_table import AUTHENTICATION, GROUP, HEALTH_CHECK
from carp_protocol.config_writer import write_value

_HEAD = "| key | default | meaning |\n|---|---|---|\n"
_SECTIONS = {
    "## A group\n": GROUP,
    "### authentication\n": AUTHENTICATION,
    "### health_checks\n": HEALTH_CHECK,
}
_EXPLAINED_ELSEWHERE = {
    "mac_address": "mac.md",
    "peers": "../how-to/networks.md#use-unicast-if-multicast-is-filtered",
    "detection": "../explanation/how-it-works.md#when-the-master-dies",
    "node_ports": "../how-to/firewalls.md#close-the-nodeports",
    "reset_after": "../explanation/connections.md#choosing-the-time-or-switching-resets-off",
}


def with_settings(page):
    """Return the configuration reference with its tables of settings generated again."""
    for heading, table in _SECTIONS.items():
        start = page.index(_HEAD, page.index(heading)) + len(_HEAD)
        page = page[:start] + "\n".join(_rows(table, "", page)) + page[page.index("\n\n", start) :]
    return page


def _rows(table, prefix, page):
    for setting in table.settings:
        if setting.part_of == "action":
            continue
        if isinstance(setting.kind, Table) and setting.kind not in _SECTIONS.values():
            yield from _rows(setting.kind, f"{setting.key}.", page)
            continue
        key = f"`{prefix}{setting.key}`"
        section = prefix.rstrip(".") or setting.key
        if f"### {section}\n" in page:
            key = f"[{key}](#{section})"
        elif section in _EXPLAINED_ELSEWHERE:
            key = f"[{key}]({_EXPLAINED_ELSEWHERE[section]})"
        meaning = re.split(r"(?<=\.) ", setting.meaning)[0]
        if isinstance(setting.kind, Number):
            meaning += f" {setting.kind.lowest} to {setting.kind.highest}."
        if (old := setting.old) and old.key:
            meaning += f" The old `{old.key} = true` means `{old.translate(True)}`,"
            meaning += f" and `false` means `{old.translate(False)}`."
        yield f"| {key} | {_default(table, setting)} | {meaning} |"


def _default(table, setting):
    default = table.default(setting)
    if setting.left_out:
        return setting.left_out
    if default is MISSING:
        return "required"
    if default in (None, "", b"", ()):
        return "none"
    if isinstance(default, bool):
        return f"`{default}`".lower()
    return f"`{write_value(default, setting.kind)}`"
