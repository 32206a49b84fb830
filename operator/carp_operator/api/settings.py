"""Validates the spec of a CarpGroup with the configuration parser of the CARP daemon.

The spec is converted to the format of the daemon's configuration file first. Using the same parser
guarantees that the operator accepts exactly what the nodes accept.
"""

from collections.abc import Mapping
from typing import Any

from carp_protocol.errors import Problem
from carp_protocol.settings.config import GroupConfig
from carp_protocol.settings.document import Fields, Problems
from carp_protocol.settings.kinds import Choice, Kind, ListOf, Scope, Table
from carp_protocol.settings.reader import read_group
from carp_protocol.settings.table import GROUP as GROUP_SCHEMA

_PLACEHOLDER_KEYS = {"Strict": "01" * 32, "Compatible": "any"}
"""A valid key for each authentication mode.

``Strict`` is kubecarp's own protocol, with a key in hex. ``Compatible`` is the CARP of the BSDs,
with a password.
"""


def read_config(name: str, spec: Mapping[str, Any]) -> tuple[GroupConfig, tuple[str, ...]]:
    """Return the configuration that all members run, and the errors in it.

    The VHID, the keys and the peers are placeholders, because the operator decides them later.
    """
    document = {"name": name, "vhid": 1} | _to_file_format(spec, GROUP_SCHEMA, "spec")
    document.pop("peers", None)
    authentication = document.setdefault("authentication", {})
    authentication["key"] = _PLACEHOLDER_KEYS[authentication.get("mode", "Strict")]

    # These fields have a different structure in the configuration file.
    interface = spec.get("interface") or {}
    document |= {
        key: interface[field]
        for field, key in (("name", "interface"), ("pattern", "interface_pattern"))
        if field in interface
    }
    for spec_check, check in zip(spec["healthChecks"], document["health_checks"], strict=True):
        if spec_check.get("onFailure") == "Exclude":
            # In the file, ``demotion`` is the election penalty for a failing check. ``Exclude``
            # takes the member out of the election instead.
            check["demotion"] = "Exclude"
        if "http_get" in check:
            check["http_get"]["headers"] = spec_check["httpGet"].get("httpHeaders") or []

    problems = Problems()
    config = read_group(Fields(document, "group", problems), lambda _path: b"")
    return config, tuple(
        str(Problem(problem.place.removeprefix("group."), problem.message))
        for problem in problems.found
    )


def _to_file_format(value: Any, kind: Kind, path: str) -> Any:
    """Convert a value of the spec to the file format, dropping fields that only Kubernetes has.

    Raise ValueError for an unknown enum value. The API server has already rejected typos, so such a
    value means that the CRD is from a later release than this operator.
    """
    match kind:
        case Table():
            # ``within`` selects the settings that a CarpGroup can have.
            present = [
                setting
                for setting in kind.within(Scope.CARP_GROUP)
                if value.get(setting.field) is not None
            ]
            return {
                setting.key: _to_file_format(
                    value[setting.field], setting.kind, f"{path}.{setting.field}"
                )
                for setting in present
            }
        case ListOf():
            return [
                _to_file_format(item, kind.item, f"{path}[{index}]")
                for index, item in enumerate(value)
            ]
        # The keys of ``by_word`` are the allowed values, as users write them.
        case Choice() if value not in kind.by_word:
            raise ValueError(
                f"{path} is {value!r}, but this version supports only {', '.join(kind.by_word)}"
            )
    return value
