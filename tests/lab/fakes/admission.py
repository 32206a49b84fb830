"""Imitates how an API server applies a schema: validation, defaults, and detection of unknown fields.

Only the structural part: CEL rules are for tests with a real API server. Unknown fields are refused instead of pruned,
because whoever writes one has forgotten it in the schema.
"""

import copy
import re
from datetime import datetime
from typing import Any

from carp_common.documents.json_types import Json

_TYPES: dict[str, tuple[type, ...]] = {
    "string": (str,),
    "integer": (int,),
    "boolean": (bool,),
    "object": (dict,),
    "array": (list,),
}


class Refused(Exception):
    """The API server would not take the object; the text says why, with the path of the field."""


def admit(schema: Json, value: Any, path: str = "") -> Any:
    """The value as it is stored; raises Refused."""
    if schema.get("x-kubernetes-int-or-string"):
        if not (isinstance(value, int | str) and not isinstance(value, bool)):
            raise Refused(f"{path}: {value!r} is neither an integer nor a string")
        return value
    kind = schema["type"]
    if not (isinstance(value, _TYPES[kind]) and isinstance(value, bool) == (kind == "boolean")):
        raise Refused(f"{path}: {value!r} is not of type {kind}")
    match kind:
        case "object":
            return _admit_object(schema, value, path)
        case "array":
            return _admit_array(schema, value, path)
        case "string":
            _check_string(schema, value, path)
        case "integer":
            if not (schema.get("minimum", value) <= value <= schema.get("maximum", value)):
                raise Refused(f"{path}: {value} is out of range")
    return value


def _admit_object(schema: Json, value: Json, path: str) -> Json:
    if "additionalProperties" in schema:
        if len(value) > schema["maxProperties"]:
            raise Refused(f"{path}: too many properties")
        return {key: admit(schema["additionalProperties"], inner, f"{path}.{key}") for key, inner in value.items()}
    if "properties" not in schema:
        return copy.deepcopy(value)  # metadata
    properties = schema["properties"]
    for key in value:
        if key not in properties:
            raise Refused(f"{path}.{key}: unknown field")
    for key in schema.get("required", ()):
        if key not in value:
            raise Refused(f"{path}.{key}: required value")
    stored = {}
    for key, inner in properties.items():
        if value.get(key) is not None:
            stored[key] = admit(inner, value[key], f"{path}.{key}")
        elif "default" in inner:
            stored[key] = admit(inner, copy.deepcopy(inner["default"]), f"{path}.{key}")
    return stored


def _admit_array(schema: Json, value: list[Any], path: str) -> list[Any]:
    if not (schema.get("minItems", 0) <= len(value) <= schema["maxItems"]):
        raise Refused(f"{path}: {len(value)} items")
    if schema.get("x-kubernetes-list-type") == "map":
        keys = [tuple(item.get(key) for key in schema["x-kubernetes-list-map-keys"]) for item in value]
        if len(set(keys)) != len(keys):
            raise Refused(f"{path}: duplicate value in {keys}")
    return [admit(schema["items"], item, f"{path}[{index}]") for index, item in enumerate(value)]


def _check_string(schema: Json, value: str, path: str) -> None:
    if not (schema.get("minLength", 0) <= len(value) <= schema.get("maxLength", len(value))):
        raise Refused(f"{path}: {value!r} has {len(value)} characters")
    if "enum" in schema and value not in schema["enum"]:
        raise Refused(f"{path}: {value!r} is not one of {schema.get('enum')}")
    if "pattern" in schema and not re.search(schema["pattern"], value):
        raise Refused(f"{path}: {value!r} does not match")
    if schema.get("format") == "date-time":
        try:
            aware = datetime.fromisoformat(value).tzinfo is not None and value[10] == "T"
        except ValueError:
            aware = False
        if not aware:
            raise Refused(f"{path}: {value!r} is not a date-time")
