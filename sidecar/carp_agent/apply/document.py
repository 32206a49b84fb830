"""Converts a CarpNode to the JSON configuration of the sidecar.

The conversion changes field names from camelCase to snake_case, and inserts the decrypted keys. So
a new field needs no code here, and the sidecar does the validation. A group that cannot be
converted keeps its previous entry, while the other groups change (see
``carp_protocol.settings.agent``). This module does no IO.
"""

import contextlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any

from carp_agent.carpnode import CarpNode
from carp_agent.errors import BadNode
from carp_common.documents.group_entry import GroupEntry
from carp_common.documents.schema import PARSE_ERRORS, read
from carp_common.objects.node import NO_KEYS, KeyReferences
from carp_protocol.settings.key_case import snake

KeyName = tuple[str, str]
"""Identifies a key by the UID of the CarpGroup that owns it, and its name in that group."""

_NODE_IP = "$(NODE_IP)"


@dataclass(frozen=True, slots=True)
class Settings:
    """The parts of the sidecar's configuration that come from the agent's command line."""

    node: str
    _: KW_ONLY
    metrics_address: str
    probe_port: int
    control_socket: str = ""
    """Empty for the sidecar's default path."""
    node_ip: str = ""
    """The value of ``$(NODE_IP)`` in health checks."""
    debug: bool = False
    """Whether the sidecar writes debug logs. It never logs less than its default, because
    ``kubectl carp timeline`` reads that log."""


def _key_names_untrusted(group: GroupEntry) -> list[KeyName]:
    """Return the names of a group's keys, with the signing key first. Raises BadNode."""
    authentication = group.get("authentication")
    if not isinstance(authentication, dict):
        raise BadNode("the entry has no authentication")
    with contextlib.suppress(*PARSE_ERRORS):
        keys = read(KeyReferences, authentication)
        if keys.owner is not None and keys.sign is not None:
            return [(keys.owner, name) for name in (keys.sign, *keys.accept)]
    raise BadNode("the entry does not name its keys")


def groups_without_keys(node: CarpNode, keys: Mapping[KeyName, str]) -> frozenset[str]:
    """Return the groups for which the operator has sent no key, as when their Secret is missing.

    ``keys`` are the decrypted keys. If decryption has failed, no group is known to have none.
    """
    if node.spec.keys != NO_KEYS and not keys:
        return frozenset()
    names = set()
    for group in node.groups:
        with contextlib.suppress(BadNode):
            if keys.keys().isdisjoint(_key_names_untrusted(group)):
                names.add(str(group.get("name")))
    return frozenset(names)


def render_untrusted(
    node: CarpNode | None, keys: Mapping[KeyName, str], settings: Settings
) -> tuple[dict[str, Any], dict[str, str]]:
    """Build the sidecar's configuration.

    If ``node`` is None, it has no groups.

    Returns the configuration, and the reason for each group that was left out, by group name.
    """
    document: dict[str, Any] = {
        "node": settings.node,
        "generation": node.generation if node else 0,
        "metrics_address": settings.metrics_address,
        "probe_port": settings.probe_port,
        "log_format": "json",
        "group": [],
    }
    if settings.control_socket:
        document["control_socket"] = settings.control_socket
    if settings.debug:
        document["log_level"] = "debug"
    refused: dict[str, str] = {}
    for group in node.groups if node else ():
        try:
            document["group"].append(_group_untrusted(group, keys, settings.node_ip))
        except BadNode as error:
            refused[str(group.get("name"))[:80]] = str(error)
    return document, refused


def encode(document: dict[str, Any]) -> bytes:
    """Serialize the configuration. The same groups give the same bytes, in whatever order."""
    ordered = sorted(document["group"], key=lambda group: str(group.get("name")))
    return (
        json.dumps(document | {"group": ordered}, sort_keys=True, separators=(",", ":")).encode()
        + b"\n"
    )


def keep_entries(document: dict[str, Any], names: Iterable[str], before: bytes | None) -> None:
    """Restore the previous configuration of the groups ``names`` in the sidecar's ``document``.

    ``before`` is the content of the previous file. A group that is not in that file is left as it
    is.
    """
    previous = {name: group for name, group in _entries(before).items() if name in names}
    others = [group for group in document["group"] if group.get("name") not in previous]
    document["group"] = [*others, *previous.values()]


def changed_groups(before: bytes | None, after: bytes) -> frozenset[str]:
    """Return the names of the groups that differ between two versions of the sidecar's file."""
    old = _entries(before)
    new = _entries(after)
    return frozenset(name for name in old.keys() | new.keys() if old.get(name) != new.get(name))


def _entries(content: bytes | None) -> dict[str, Any]:
    """Return the groups of a file by name. A damaged file has none."""
    try:
        return {group["name"]: group for group in json.loads(content or b"{}").get("group", [])}
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return {}


def _group_untrusted(
    group: GroupEntry, keys: Mapping[KeyName, str], node_ip: str
) -> dict[str, Any]:
    """Convert one entry of ``spec.groups`` to a group of the sidecar's file. Raises BadNode."""
    names = _key_names_untrusted(group)
    if any(name not in keys for name in names):
        raise BadNode("the operator has not sent the key of the group to this node yet")
    # A handover, a request to move the addresses, is not a setting. The agent sends it as a command
    # over the control socket.
    settings = {key: value for key, value in group.items() if key != "handover"}
    try:
        translated: dict[str, Any] = snake(settings)
        translated |= _substitute_node_ip_untrusted(translated.get("health_checks"), node_ip)
    except RecursionError as error:
        raise BadNode("the entry is nested too deeply") from error
    # The CarpNode only names the keys, and the sidecar needs the keys themselves.
    signing, *accepted = (keys[name] for name in names)
    authentication = {
        key: value
        for key, value in translated["authentication"].items()
        if key not in KeyReferences.__struct_fields__
    }
    authentication["key"] = signing
    if accepted:
        authentication["accept_keys"] = accepted
    return translated | {"authentication": authentication}


def _substitute_node_ip_untrusted(checks: object, node_ip: str) -> dict[str, Any]:
    """Return the health checks with ``$(NODE_IP)`` replaced, or {} if nothing changes."""
    text = json.dumps(checks)
    if not node_ip or _NODE_IP not in text:
        return {}
    return {"health_checks": json.loads(text.replace(_NODE_IP, node_ip))}
