"""Reads the settings in the spec of a CarpGroup with the reader of the sidecar, so that both accept the same."""

__all__ = ["read_config"]

from collections.abc import Mapping
from typing import Any

from carp_protocol.config import GroupConfig
from carp_protocol.config_kinds import Choice, Kind, ListOf, Scope, Table
from carp_protocol.config_reader import read_group
from carp_protocol.config_table import GROUP
from carp_protocol.document import Fields, Problems

_ANY_KEY = {"Strict": "01" * 32, "Compatible": "any"}


def read_config(name: str, spec: Mapping[str, Any]) -> tuple[GroupConfig, tuple[str, ...]]:
    """What all members run, and why a sidecar would refuse it. The planner decides about VHID, keys and peers later."""
    document = {"name": name, "vhid": 1} | _in_file(spec, GROUP, "spec")
    document.pop("peers", None)
    authentication = document.setdefault("authentication", {})
    authentication["key"] = _ANY_KEY[authentication.get("mode", "Strict")]

    # These fields have another shape than in a file.
    interface = spec.get("interface") or {}
    document |= {
        key: interface[field]
        for field, key in (("name", "interface"), ("pattern", "interface_pattern"))
        if field in interface
    }
    for given, check in zip(spec["healthChecks"], document["health_checks"], strict=True):
        if given.get("onFailure") == "Exclude":
            check["demotion"] = "Exclude"
        if "http_get" in check:
            check["http_get"]["headers"] = given["httpGet"].get("httpHeaders") or []

    problems = Problems()
    config = read_group(Fields(document, "group", problems), lambda _path: b"")
    return config, tuple(str(problem).removeprefix("group.") for problem in problems.found)


def _in_file(value: Any, kind: Kind, place: str) -> Any:
    """The value as a file has it, without the fields that are not in the table. Raises ValueError for a word of a later version."""
    match kind:
        case Table():
            given = [
                setting
                for setting in kind.within(Scope.CARP_GROUP)
                if value.get(setting.field) is not None
            ]
            return {
                setting.key: _in_file(
                    value[setting.field], setting.kind, f"{place}.{setting.field}"
                )
                for setting in given
            }
        case ListOf():
            return [
                _in_file(item, kind.item, f"{place}[{index}]") for index, item in enumerate(value)
            ]
        case Choice() if value not in kind.by_word:
            raise ValueError(
                f"{place} is {value!r}, but this version knows only {', '.join(kind.by_word)}"
            )
    return value
