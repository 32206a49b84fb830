"""From a SidecarConfig back to the document that ``config_reader`` reads; ``camel`` gives that the spelling of Kubernetes.

What is default is left out, except what a reader wants to see of a group. No key gets into a document unless the caller puts it there.
"""

__all__ = [
    "WriteKeys",
    "camel",
    "group_to_document",
    "key_texts",
    "snake",
    "to_document",
    "write_value",
]

import math
from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields
from enum import Enum
from ipaddress import IPv4Network, IPv6Network
from typing import Any

from .config import (
    DEFAULT_DETECTION,
    Authentication,
    GroupConfig,
    HealthCheck,
    Mode,
    Preemption,
    SidecarConfig,
    default_failure_threshold,
)
from .config_kinds import Duration, Kind, ListOf, Table
from .config_table import ACTIONS, GROUP, HEALTH_CHECK
from .document import format_duration_s
from .key_case import camel, snake
from .ports import PortRange, ServicePorts
from .routes import Route, Rule

WriteKeys = Callable[[GroupConfig], Mapping[str, Any]]
"""Gives the keys of a group as entries of its ``authentication``: ``key`` and ``accept_keys``, or ``key_file`` and ``accept_key_files``."""


def to_document(config: SidecarConfig, keys: WriteKeys) -> dict[str, Any]:
    """What ``read_document`` reads as ``config``; ``keys`` may be ``key_texts``."""
    settings = [field for field in fields(config) if field.compare and field.name != "groups"]
    document = {
        field.name: value
        for field in settings
        if (value := getattr(config, field.name)) != field.default
    }
    if config.groups:
        document["group"] = [_with_keys(group, keys) for group in config.groups]
    return document


def key_texts(group: GroupConfig) -> dict[str, Any]:
    """The keys of a group in the document itself; ValueError if a password is no text."""
    authentication = group.authentication
    accepted = [_key_text(key, group) for key in authentication.accept]
    return {"key": _key_text(authentication.key, group)} | (
        {"accept_keys": accepted} if accepted else {}
    )


def group_to_document(group: GroupConfig) -> dict[str, Any]:
    """One group without its keys."""
    always = dict.fromkeys(("advskew", "advertisement_interval", "authentication"), MISSING)
    defaults = always | {"detection": DEFAULT_DETECTION[group.authentication.mode]}
    return _write_table(group, GROUP, defaults) | {"addresses": _addresses(group)}


def _write_table(thing: object, table: Table, defaults: Mapping[str, Any]) -> dict[str, Any]:
    """Defaults are left out, so that an earlier sidecar is not asked for what it does not know. ``defaults`` replace those of the class."""
    document = {}
    for setting in table.settings:
        value = getattr(thing, setting.attribute)
        if not setting.part_of and value != defaults.get(setting.key, table.default(setting)):
            document[setting.key] = write_value(value, setting.kind)
    return document


def write_value(value: Any, kind: Kind) -> Any:
    """The value of a setting as a document has it."""
    match kind:
        case Duration():
            return kind.endless if math.isinf(value) else format_duration_s(value)
        case ListOf():
            return [write_value(item, kind.item) for item in value]
        case Table():
            return _write_part(value, kind)
    if isinstance(value, Route | Rule | PortRange | ServicePorts | IPv4Network | IPv6Network):
        return str(value)
    return value.value if isinstance(value, Enum) else value


def _write_part(part: object, table: Table) -> dict[str, Any]:
    match part:
        case HealthCheck():
            return _health_check(part)
        case Authentication():
            return _write_table(part, table, {"mode": MISSING})
        case Preemption():
            return _write_table(part, table, {"enabled": MISSING, "delay": MISSING})
        case (name, value):
            return {"name": name, "value": value}
    return _write_table(part, table, {})


def _addresses(group: GroupConfig) -> list[str]:
    """Those that bring their subnet with its prefix length."""
    subnets = {one.ip: one for one in group.subnets}
    return [str(subnets.get(address, address)) for address in group.addresses]


def _with_keys(group: GroupConfig, keys: WriteKeys) -> dict[str, Any]:
    document = group_to_document(group)
    return document | {"authentication": document["authentication"] | keys(group)}


def _key_text(key: bytes, group: GroupConfig) -> str:
    if group.authentication.mode is Mode.STRICT:
        return key.hex()
    try:
        return key.decode()
    except UnicodeDecodeError as error:
        raise ValueError(
            f"group {group.name}: the password is not UTF-8 text; hand it over in a key file"
        ) from error


def _health_check(check: HealthCheck) -> dict[str, Any]:
    document = _write_table(
        check, HEALTH_CHECK, {"failure_threshold": default_failure_threshold(check.action)}
    )
    for key, table in ACTIONS.items():
        if isinstance(check.action, table.shape):
            document[key] = write_value(check.action, table)
    if check.demotion is None:
        document["demotion"] = "Exclude"
    return document
