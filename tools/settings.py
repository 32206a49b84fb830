"""Describes the keys of sidecar.toml for people who run plain hosts.

The manual, the man page and the commented example file all take their texts from here.
"""

import re
from collections.abc import Iterator
from dataclasses import MISSING

from carp_protocol.settings.config import SidecarConfig
from carp_protocol.settings.kinds import Choice, Number, Setting, Table, Text
from carp_protocol.settings.table import AUTHENTICATION, GROUP, HEALTH_CHECK
from carp_protocol.settings.writer import write_value

PROCESS = Table(
    SidecarConfig,
    Setting("state_dir", Text(), "The directory for what has to survive a restart."),
    Setting("control_socket", Text(), "The path of the control socket."),
    Setting("metrics_address", Text(), 'Where metrics and probes are served, or "" for nowhere.'),
    Setting(
        "probe_port",
        Number(0, 65535),
        "The UDP port for the probes of other members, and the TCP port of the client list. "
        "It has to be the same on all hosts.",
    ),
    Setting("node", Text(), "This host's name in the status and the logs.", left_out="host name"),
    Setting(
        "generation",
        Number(0, 2**32 - 1),
        "A number that you increase with each change. The status shows which one runs.",
    ),
    Setting(
        "log_format",
        Choice(["auto", "text", "json"]),
        "The format of the log: text, json, or auto for text on a terminal and JSON elsewhere.",
    ),
    Setting(
        "log_level",
        Choice(["debug", "info", "warning", "error"]),
        "The lowest level that is logged: debug, info, warning or error.",
    ),
)
"""The keys before the first group. ``settings/table.py`` has those of a group."""
_CLUSTERS_ONLY = re.compile("operator|chart|container|NODE_IP|cordoned|priorities of the oldest")
"""Matches the sentences of a description that are meant for ``kubectl explain``."""
_NEEDS_RESTART = "A change needs a restart of the sidecar."
_NEEDS_PRIVATE_FILE = "With a key in it, this file must not be world-readable."
_FILES_ONLY = {
    (PROCESS, "state_dir"): _NEEDS_RESTART,
    (PROCESS, "control_socket"): _NEEDS_RESTART,
    (AUTHENTICATION, "dialect"): "Strict mode refuses this setting.",
    (AUTHENTICATION, "key_file"): "Only its owner may have access to it.",
    (AUTHENTICATION, "key"): _NEEDS_PRIVATE_FILE,
    (AUTHENTICATION, "accept_keys"): _NEEDS_PRIVATE_FILE,
    (HEALTH_CHECK, "demotion"): 'With "Exclude", the host leaves the election instead.',
    (GROUP, "hook"): "It gets the arguments GROUP VHID INTERFACE FROM TO REASON.",
}
"""What the manual explains in its prose, and a reader without the manual needs too."""


def flattened(table: Table, prefix: str = "") -> Iterator[tuple[str, Table, Setting]]:
    """Yield each setting with its dotted key and its table, including those of nested tables."""
    for setting in table.settings:
        yield prefix + setting.key, table, setting
        if isinstance(setting.kind, Table):
            yield from flattened(setting.kind, f"{prefix}{setting.key}.")


def sentences(setting: Setting) -> list[str]:
    """Return the sentences of a setting's meaning that apply to a file."""
    first, *others = re.split(r"(?<=\.) ", setting.meaning)
    return [first, *(sentence for sentence in others if not _CLUSTERS_ONLY.search(sentence))]


def description(table: Table, setting: Setting) -> str:
    """Return the meaning, the allowed values and the default of a setting as plain text."""
    parts = sentences(setting)
    kind = setting.kind
    if isinstance(kind, Number):
        parts.append(f"{kind.lowest} to {kind.highest}.")
    if isinstance(kind, Choice) and any(word not in setting.meaning for word in kind.by_word):
        parts.append(f"One of {', '.join(kind.by_word)}.")
    if addition := _FILES_ONLY.get((table, setting.key)):
        parts.append(addition)
    if not isinstance(kind, Table):
        default = default_text(table, setting).strip("`")
        parts.append("Required." if default == "required" else f"Default: {default}.")
    return " ".join(parts)


def default_value(table: Table, setting: Setting) -> object:
    """Return the default as it is written in a file, or None if it is empty or there is none."""
    default = table.default(setting)
    if default in (MISSING, None, "", b"", ()):
        return None
    return write_value(default, setting.kind)


def default_text(table: Table, setting: Setting) -> str:
    """Describe the default in Markdown."""
    if setting.left_out:
        return setting.left_out_in_file or setting.left_out
    if table.default(setting) is MISSING:
        return "required"
    value = default_value(table, setting)
    if value is None:
        return "none"
    return f"`{value}`".lower() if isinstance(value, bool) else f"`{value}`"
