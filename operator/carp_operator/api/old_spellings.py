"""Translates between the objects of the first release and today's. ``carp_protocol.config_table`` has the old names of settings."""

__all__ = [
    "entry_for_first_agent",
    "read_old_handover",
    "upgrade_entry",
    "upgrade_spec",
    "without_prefix",
]

import contextlib
import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from carp_protocol.config_kinds import Table
from carp_protocol.config_table import GROUP, HEALTH_CHECK

Json = Mapping[str, Any]

_ONCE_FILLED_IN = {"period": "10s", "timeout": "1s", "initialDelay": "0s"}
"""Under the definition of the second release, the API server stored these in every health check that left them out."""
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_KNOWN_TO_FIRST_AGENT = frozenset({
    "accept", "addresses", "advertisementInterval", "advskew", "authentication", "command", "delay", "demotion", "dialect", "enabled",
    "exec", "failureThreshold", "fence", "handover", "headers", "healthChecks", "host", "httpGet", "id", "initialDelay", "interface",
    "interfacePattern", "mode", "name", "owner", "path", "peers", "period", "port", "preemption", "requestedAt", "scheme", "secretName",
    "sign", "successThreshold", "suspicion", "tcpSocket", "timeout", "to", "value", "version", "vhid", "virtualMAC",
})  # fmt: skip
"""The fields of an entry, at any depth. Its sidecar refuses all groups of the node if it finds another one."""


def without_prefix(address: object) -> str:
    return str(address).partition("/")[0]


def upgrade_spec(spec: Json, metadata: Json) -> tuple[dict[str, Any], list[str]]:
    """The spec of a CarpGroup without old spellings, and a sentence about each one that it had."""
    today, notices = _respell(spec, GROUP, "spec")
    written = list(spec.get("addresses") or ())
    today["addresses"] = list(map(without_prefix, written))
    if today["addresses"] != written:
        notices.append(
            "a prefix length in spec.addresses is an old spelling without effect (write the address alone)"
        )
    today["healthChecks"] = []
    for check in spec.get("healthChecks") or ():
        respelled, more = _respell(
            check, HEALTH_CHECK, f"spec.healthChecks[{check['name']}]", _filled_in(check, metadata)
        )
        today["healthChecks"].append(respelled)
        notices += more
    return today, notices


def _respell(
    fields: Json, table: Table, place: str, filled_in: Collection[str] = ()
) -> tuple[dict[str, Any], list[str]]:
    """Of two spellings the new one counts, unless the API server has filled it in."""
    today, notices = dict(fields), []
    for setting in table.settings:
        if setting.old is None or setting.old.field not in fields:
            continue
        value = setting.old.translate(today.pop(setting.old.field))
        if setting.field in fields and setting.field not in filled_in:
            advice = f"remove it, because {setting.field} is given too and counts"
        else:
            today[setting.field] = value
            advice = f"replace it by {setting.field}: {value}"
        notices.append(f"{place}.{setting.old.field} is an old spelling ({advice})")
    return today, notices


def _filled_in(check: Json, metadata: Json) -> set[str]:
    """The fields of a health check that hold a stored default, which the user did not write."""
    defaults = {field for field, default in _ONCE_FILLED_IN.items() if check.get(field) == default}
    if applied := set(_applied_fields(check["name"], metadata)):
        return defaults - applied
    # Other clients, such as Helm 3, leave no record that tells their fields from defaults. But the API server always completed all three.
    if metadata.get("managedFields") and check.keys() >= _ONCE_FILLED_IN.keys():
        return defaults
    return set()


def _applied_fields(name: str, metadata: Json) -> Iterator[str]:
    """The fields that this health check has in the manifest, if that was applied by the server or by kubectl."""
    for manager in metadata.get("managedFields") or ():
        if manager.get("operation") == "Apply":
            checks = manager.get("fieldsV1", {}).get("f:spec", {}).get("f:healthChecks", {})
            yield from (
                field.removeprefix("f:") for field in checks.get(f'k:{{"name":"{name}"}}', ())
            )
    with contextlib.suppress(
        ValueError, TypeError, KeyError, RecursionError
    ):  # An annotation is free text.
        for check in json.loads(metadata["annotations"][_LAST_APPLIED])["spec"]["healthChecks"]:
            if check["name"] == name:
                yield from check


def read_old_handover(text: str) -> tuple[str, str, str] | None:
    """ID, node and time, if the annotation has them as a JSON object."""
    try:
        request = json.loads(text)
        return str(request["id"]), str(request.get("to") or ""), str(request["at"])
    except (ValueError, TypeError, KeyError, RecursionError):
        return None


def upgrade_entry(entry: Json) -> dict[str, Any]:
    """An entry of a CarpNode without old spellings. Its version stays, because it means the same."""
    today, _ = _respell(entry, GROUP, "")
    return today | {"addresses": list(map(without_prefix, entry["addresses"]))}


def entry_for_first_agent(entry: Json) -> dict[str, Any] | None:
    """The entry as an agent of the first release reads it. None if it needs a later one."""
    spelled = dict(entry)
    for setting in GROUP.settings:
        if setting.old and setting.field in spelled:
            spelled[setting.old.field] = spelled.pop(setting.field) == setting.old.translate(True)
    return spelled if _is_known_to_first_agent(spelled) else None


def _is_known_to_first_agent(value: object) -> bool:
    if isinstance(value, dict):
        return value.keys() <= _KNOWN_TO_FIRST_AGENT and all(
            map(_is_known_to_first_agent, value.values())
        )
    return not isinstance(value, list) or all(map(_is_known_to_first_agent, value))
