"""Validates a value against an OpenAPI schema and fills in defaults, as an API server would.

It supports only the keywords that our own schemas use. It reports all problems, each with the path
of its field. The CEL rules of the schemas are in ``api/rules.py``. No IO.
"""

import difflib
import re
from collections.abc import Iterator, Mapping
from datetime import date
from typing import Any

from carp_operator.api.rules import RULES
from carp_protocol.errors import Problem

_TYPES: Mapping[str, tuple[tuple[type, ...], str]] = {
    "object": ((dict,), "a table of fields"),
    "array": ((list,), "a list"),
    "string": ((str,), "text"),
    "integer": ((int,), "a whole number"),
    "boolean": ((bool,), "true or false"),
}
"""For each OpenAPI type, its Python types and its description in an error message."""
Schema = Mapping[str, Any]


def with_defaults(schema: Schema, value: Any) -> Any:
    """Return a copy of ``value`` in which each missing field has its default, at every depth."""
    if isinstance(value, dict):
        properties = schema.get("properties") or {}
        filled = {
            key: child["default"] for key, child in properties.items() if "default" in child
        } | value
        return {key: with_defaults(properties.get(key, {}), child) for key, child in filled.items()}
    if isinstance(value, list):
        return [with_defaults(schema.get("items") or {}, child) for child in value]
    return value


def check(schema: Schema, value: Any) -> list[Problem]:
    """Return all problems of ``value``, whose defaults must be filled in already.

    As in an API server, a CEL rule is evaluated only for a value with a valid structure.
    """
    return [*_check_structure(schema, value, ""), *_check_rules(schema, value, "")]


def _check_structure(schema: Schema, value: Any, path: str) -> list[Problem]:
    """Check types, limits and field names, at every depth."""
    types, expected = _TYPES[schema["type"]]
    if not isinstance(value, types) or (isinstance(value, bool) and bool not in types):
        return [
            Problem(
                path, f"is {_describe_type(value)}; give {expected}{_quoting_hint(schema, value)}"
            )
        ]
    problems = [Problem(path, message) for message in _check_limits(schema, value)]
    if isinstance(value, dict):
        problems += _check_fields(schema, value, path)
    if isinstance(value, list):
        problems += _check_items(schema, value, path)
    return problems


def _check_rules(schema: Schema, value: Any, path: str) -> Iterator[Problem]:
    """Yield the CEL rules that ``value`` breaks, at every depth."""
    has_valid_structure = not _check_structure(schema, value, path)
    if has_valid_structure:  # A rule relies on the types of the fields.
        for rule in schema.get("x-kubernetes-validations") or ():
            # RULES lacks the rules about changes, which need the previous version of the object.
            message = rule["message"]
            if message in RULES and not RULES[message](value):
                yield Problem(path, message)
    if isinstance(value, dict):
        properties = schema.get("properties") or {}
        for key in (key for key in properties if key in value):
            yield from _check_rules(properties[key], value[key], _join_path(path, key))
    if isinstance(value, list) and "items" in schema:
        for index, child in enumerate(value):
            yield from _check_rules(schema["items"], child, f"{path}[{index}]")


def _quoting_hint(schema: Schema, value: object) -> str:
    """Return advice about quotes to append to a type error. It is empty if none applies.

    Without quotes, YAML reads ``fd00::`` as a key, ``1.10`` as a number and ``no`` as false.
    """
    ends_with_colon = isinstance(value, dict) and list(value.values()) == [None]
    if schema["type"] == "string" and (ends_with_colon or isinstance(value, int | float | date)):
        return ", and write it in quotes"
    if (
        schema["type"] in {"integer", "boolean"}
        and isinstance(value, str)
        and re.fullmatch("[0-9]+|true|false", value)
    ):
        return ", without quotes"
    return ""


def _describe_type(value: object) -> str:
    if value is None:
        return "empty"
    names = {
        bool: "true or false",
        int: "a number",
        float: "a number",
        str: "text",
        list: "a list",
        dict: "a table of fields",
    }
    return names.get(type(value), type(value).__name__)


def _check_limits(schema: Schema, value: Any) -> Iterator[str]:
    """Yield a message for each enum, range, pattern or length that the value violates."""
    if "enum" in schema and value not in schema["enum"]:
        yield f"is {value!r}; give one of {', '.join(map(str, schema['enum']))}"
    # Our schemas never have a minimum without a maximum.
    if "minimum" in schema and not schema["minimum"] <= value <= schema["maximum"]:
        yield f"is {value}; give a whole number from {schema['minimum']} to {schema['maximum']}"
    if "pattern" in schema and not re.search(schema["pattern"], value):
        yield f"is {value!r}, which does not have the form {schema['pattern']}"
    minimum = schema.get("minLength", schema.get("minItems", 0))
    maximum = schema.get("maxLength", schema.get("maxItems", schema.get("maxProperties")))
    if not isinstance(value, str | list | dict):
        return
    is_too_long = maximum is not None and len(value) > maximum
    if len(value) < minimum or is_too_long:
        unit = "characters" if isinstance(value, str) else "entries"
        allowed = f"at least {minimum}" if maximum is None else f"{minimum} to {maximum}"
        yield f"has {len(value)} {unit}; give {allowed}"


def _check_fields(schema: Schema, value: dict[Any, Any], path: str) -> list[Problem]:
    properties = schema.get("properties")
    additional = schema.get("additionalProperties")
    problems = [
        Problem(_join_path(path, key), "is missing")
        for key in schema.get("required") or ()
        if key not in value
    ]
    for key, child in value.items():
        if properties and key in properties:
            problems += _check_structure(properties[key], child, _join_path(path, key))
        elif additional:
            problems += _check_structure(additional, child, _join_path(path, str(key)))
        elif properties:
            problems.append(
                Problem(_join_path(path, str(key)), _unknown_field_message(str(key), properties))
            )
    return problems


def _unknown_field_message(key: str, properties: Mapping[str, Any]) -> str:
    folded = {name.lower(): name for name in properties}
    similar = difflib.get_close_matches(key.lower(), folded, n=1)
    return (
        f"unknown field; did you mean {folded[similar[0]]}?"
        if similar
        else f"unknown field; known here: {', '.join(properties)}"
    )


def _check_items(schema: Schema, value: list[Any], path: str) -> list[Problem]:
    problems = [
        problem
        for index, child in enumerate(value)
        for problem in _check_structure(schema["items"], child, f"{path}[{index}]")
    ]
    keys = schema.get("x-kubernetes-list-map-keys")
    if keys and not problems:
        seen: set[tuple[Any, ...]] = set()
        for index, child in enumerate(value):
            identity = tuple(child.get(key) for key in keys)
            if identity in seen:
                duplicate = " and ".join(map(str, identity))
                message = f"{duplicate} is listed before; remove one of the two"
                problems.append(Problem(f"{path}[{index}]", message))
            seen.add(identity)
    return problems


def _join_path(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key
