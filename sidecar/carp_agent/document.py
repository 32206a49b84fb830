"""Translates a CarpNode and its keys to the configuration of the sidecar. No IO.

Only the spelling of the fields changes, so a field of a later version needs no code here, and the sidecar reports what is wrong with it. A
group that cannot be translated stays in the file as it is, and the others change: see ``carp_protocol.config_agent``.
"""

__all__ = ["KeyName", "Settings", "encode", "keep_entries", "render_untrusted"]

import json
from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any

from carp_agent.carpnode import CarpNode
from carp_agent.errors import BadNode
from carp_protocol.key_case import snake

KeyName = tuple[str, str]
"""The UID of the CarpGroup that has the key, and its name there."""

_NAMES_OF_KEYS = frozenset({"secret_name", "owner", "sign", "accept"})
_NODE_IP = "$(NODE_IP)"


@dataclass(frozen=True, slots=True)
class Settings:
    """What the agent's own command line says about the sidecar."""

    node: str
    _: KW_ONLY
    metrics_address: str
    probe_port: int
    control_socket: str = ""
    """Empty: where the sidecar has it by default."""
    node_ip: str = ""
    """What ``$(NODE_IP)`` stands for in health checks."""


def _keys_of_untrusted(group: dict[str, Any]) -> list[KeyName]:
    """The keys of a group: first the one that signs. Raises BadNode."""
    authentication = group.get("authentication")
    if not isinstance(authentication, dict):
        raise BadNode("the entry says nothing of its authentication")
    owner, accepted = authentication.get("owner"), authentication.get("accept", [])
    names = [authentication.get("sign"), *(accepted if isinstance(accepted, list) else [None])]
    if not isinstance(owner, str) or not all(isinstance(name, str) for name in names):
        raise BadNode("the entry does not name its keys")
    return [(owner, name) for name in names]


def render_untrusted(
    node: CarpNode | None, keys: Mapping[KeyName, str], settings: Settings
) -> tuple[dict[str, Any], dict[str, str]]:
    """The document for the sidecar, without a CarpNode one that runs no group; and by name of a group why it is not in there."""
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
    refused: dict[str, str] = {}
    for group in node.groups if node else ():
        try:
            document["group"].append(_group_untrusted(group, keys, settings.node_ip))
        except BadNode as error:
            refused[str(group.get("name"))[:80]] = str(error)
    return document, refused


def encode(document: dict[str, Any]) -> bytes:
    """The file; the same groups give the same bytes."""
    ordered = sorted(document["group"], key=lambda group: str(group.get("name")))
    return (
        json.dumps(document | {"group": ordered}, sort_keys=True, separators=(",", ":")).encode()
        + b"\n"
    )


def keep_entries(document: dict[str, Any], names: Iterable[str], before: bytes | None) -> None:
    """Give these groups the entries that they have in the file ``before``, if they are there."""
    try:
        groups = json.loads(before or b"{}").get("group", [])
        last = {group["name"]: group for group in groups if group["name"] in names}
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return  # a damaged file, which is about to be replaced
    document["group"] = [
        group for group in document["group"] if group.get("name") not in last
    ] + list(last.values())


def _group_untrusted(
    group: dict[str, Any], keys: Mapping[KeyName, str], node_ip: str
) -> dict[str, Any]:
    names = _keys_of_untrusted(group)
    if any(name not in keys for name in names):
        raise BadNode("the operator has not sent the key of the group to this node yet")
    # A handover is an order that the agent gives through the control socket, and no setting.
    settings = {key: value for key, value in group.items() if key != "handover"}
    try:
        translated: dict[str, Any] = snake(settings)
        translated |= _at_node_ip_untrusted(translated.get("health_checks"), node_ip)
    except RecursionError as error:
        raise BadNode("the entry is nested too deeply") from error
    # The CarpNode only names the keys, and the sidecar needs the keys themselves.
    signing, *accepted = (keys[name] for name in names)
    authentication = {
        key: value
        for key, value in translated["authentication"].items()
        if key not in _NAMES_OF_KEYS
    }
    authentication["key"] = signing
    if accepted:
        authentication["accept_keys"] = accepted
    return translated | {"authentication": authentication}


def _at_node_ip_untrusted(checks: object, node_ip: str) -> dict[str, Any]:
    """The health checks, if one asks at the address of the node."""
    text = json.dumps(checks)
    return (
        {"health_checks": json.loads(text.replace(_NODE_IP, node_ip))}
        if node_ip and _NODE_IP in text
        else {}
    )
