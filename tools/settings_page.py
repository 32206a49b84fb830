"""Writes the tables of keys in docs/reference/configuration.md from the table of settings."""

from carp_protocol.settings.kinds import Number, Table
from carp_protocol.settings.table import AUTHENTICATION, GROUP, HEALTH_CHECK
from tools.settings import PROCESS, default_text, sentences

_HEAD = "| key | default | meaning |\n|---|---|---|\n"
_SECTIONS = {
    "## A group\n": GROUP,
    "### authentication\n": AUTHENTICATION,
    "### health_checks\n": HEALTH_CHECK,
    "## The process\n": PROCESS,
}
_EXPLAINED_ELSEWHERE = {
    "control_socket": "control-socket.md",
    "metrics_address": "metrics.md",
    "mac_address": "mac.md",
    "peers": "../how-to/networks.md#use-unicast-if-multicast-is-filtered",
    "detection": "../explanation/how-it-works.md#when-the-master-dies",
    "node_ports": "../how-to/firewalls.md#close-the-nodeports",
    "drain_for": "../how-to/draining.md",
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
        meaning = sentences(setting)[0]
        if isinstance(setting.kind, Number):
            meaning += f" {setting.kind.lowest} to {setting.kind.highest}."
        yield f"| {key} | {default_text(table, setting)} | {meaning} |"
