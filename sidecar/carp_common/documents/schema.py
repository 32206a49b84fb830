"""The base class of our JSON documents, their limits, and how they are read and written.

A document is declared once, as a class. Its attributes are the fields, which JSON spells in
camelCase. The first paragraph of each docstring is the description that ``kubectl explain`` shows,
and ``carp_operator.api.document_schema`` derives the schema of a CRD from the class.

The reader and the writer are deliberately unequal. Another release may have written what we read,
so ``read`` ignores unknown fields and checks neither limits nor enums. The API server rejects a
whole status if one value exceeds its limit, so ``write`` truncates texts and lists, and caps
numbers. That is why the limits here are not the constraints of msgspec, which its reader enforces.
"""

import contextlib
from collections.abc import Callable, Mapping
from functools import cache
from typing import Annotated, Any, TypeVar, dataclass_transform

import msgspec
from msgspec import Meta, inspect

from carp_common.documents.json_types import Json

PARSE_ERRORS = (KeyError, TypeError, ValueError, AttributeError, OverflowError, RecursionError)
"""The exceptions that a JSON value with an unexpected structure can cause."""
MAX_JSON_INTEGER = 2**53
"""The largest integer that every JSON parser represents exactly."""
MAX_CIDR_LENGTH = 49
"""The maximum length of an IPv6 address with its prefix length, in characters."""
_DEFAULT_MAX_LENGTH = 253


@dataclass_transform(frozen_default=True, field_specifiers=(msgspec.field,))
class Document(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """A JSON object. The default of an attribute stands for a missing field.

    ``write`` leaves out None, and also 0, false and empty values, because a node may have a
    thousand groups. Such a value is written if its field is required, has ``KEEP_EMPTY``, or has
    the default None.
    """


_Document = TypeVar("_Document", bound=Document)

KEEP_EMPTY = Meta(extra={"keep_empty": True})
REQUIRED = Meta(extra={"required": True})
"""The schema requires this field, although the reader has a default for it."""
ATOMIC = Meta(extra_json_schema={"x-kubernetes-list-type": "atomic"})
"""The API server tracks one owner for this whole list, and none for each field of its items."""


def at_most(count: int, **keywords: Any) -> Meta:
    """Limit the characters of a text, or the items of a list. ``keywords`` go into the schema."""
    return Meta(extra={"max": count}, extra_json_schema=keywords)


def between(lowest: int, highest: int) -> Meta:
    """Limit an integer."""
    return Meta(extra={"min": lowest, "max": highest})


def about(description: str) -> Meta:
    """Describe a value that has no docstring, such as the item of a list."""
    return Meta(description=description)


Time = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
"""A time in RFC 3339 format."""
Message = Annotated[str, at_most(1024), about("A human-readable message.")]
Address = Annotated[str, at_most(MAX_CIDR_LENGTH), about("An address.")]
NodeName = Annotated[str, about("A Node.")]
ONLY_FOR_BACKUPS = about(
    "No longer written. kubectl would refuse an old backup without this field."
)


def read(kind: type[_Document], value: object) -> _Document:
    """Convert parsed JSON to a document. Raise ValueError, which names the malformed field."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError:
        # Go writes null for an empty list or time. That is rare, so the first attempt is direct.
        return msgspec.convert(without_nulls(value), kind)


def salvage(kind: type[_Document], value: object) -> _Document:
    """Like ``read``, but skip malformed fields, and malformed items of lists and objects.

    This is for a document that anyone may have edited. All fields of ``kind`` need a default.
    """
    with contextlib.suppress(*PARSE_ERRORS):
        return read(kind, value)
    kept = {}
    for name, given in value.items() if isinstance(value, Mapping) else ():
        if _is_valid(kind, {name: given}):
            kept[name] = given
        elif isinstance(given, list) and _is_valid(kind, {name: []}):
            kept[name] = [item for item in given if _is_valid(kind, {name: [item]})]
        elif isinstance(given, Mapping) and _is_valid(kind, {name: {}}):
            kept[name] = {k: v for k, v in given.items() if _is_valid(kind, {name: {k: v}})}
    return read(kind, kept)


def _is_valid(kind: type[Document], value: Json) -> bool:
    try:
        read(kind, value)
    except PARSE_ERRORS:
        return False
    return True


def without_nulls(value: object) -> object:
    """Return parsed JSON without the fields that are null, at every depth."""
    if isinstance(value, Mapping):
        return {name: without_nulls(inner) for name, inner in value.items() if inner is not None}
    return list(map(without_nulls, value)) if isinstance(value, list) else value


def write(document: Document) -> Json:
    """Convert a document to JSON values that are within the limits of its fields."""
    return _document_writer(type(document))(document)


def within_limits(document: _Document) -> _Document:
    """Return the document as a reader finds it after it has been written."""
    return read(type(document), write(document))


def unwrap(annotated: inspect.Type) -> tuple[inspect.Type, Json, Json]:
    """Split the type of a field into the type of its value, its options and its schema keywords.

    The options are those of ``at_most``, ``between``, ``KEEP_EMPTY`` and ``REQUIRED``.
    """
    match annotated:
        case inspect.Metadata():
            kind, options, keywords = unwrap(annotated.type)
            options |= annotated.extra or {}
            return kind, options, keywords | (annotated.extra_json_schema or {})
        case inspect.UnionType(types=(kind, inspect.NoneType())):
            return unwrap(kind)
        case inspect.StrType():
            return annotated, {"max": _DEFAULT_MAX_LENGTH}, {}
        case inspect.IntType():
            return annotated, {"min": 0, "max": MAX_JSON_INTEGER}, {}
    return annotated, {}, {}


def fields_of(kind: type[Document]) -> tuple[inspect.Field, ...]:
    """Return the fields of a document."""
    description = inspect.type_info(kind)
    assert isinstance(description, inspect.StructType)
    return description.fields


@cache
def _document_writer(kind: type[Document]) -> Callable[[Document], Json]:
    steps = []
    for field in fields_of(kind):
        _, options, _ = unwrap(field.type)
        is_kept = field.required or "required" in options or "keep_empty" in options
        # A nested document may have only zeros that must be written, and then equals its default.
        # So only the default itself stands for a missing one.
        missing = field.default if isinstance(field.default, Document) else None
        keeps_empty = is_kept or field.default is None
        steps.append((field.encode_name, missing, keeps_empty, _value_writer(field.type)))

    def write_document(document: Document) -> Json:
        values = msgspec.structs.astuple(document)
        return {
            name: write_value(value)
            for value, (name, missing, keeps_empty, write_value) in zip(values, steps, strict=True)
            if value is not missing and (keeps_empty or value)
        }

    return write_document


def _value_writer(annotated: inspect.Type) -> Callable[[Any], Any]:
    kind, options, _ = unwrap(annotated)
    match kind:
        case inspect.StructType():
            return _document_writer(kind.cls)
        case inspect.VarTupleType():
            write_item = _value_writer(kind.item_type)
            most = options["max"]
            return lambda items: list(map(write_item, items[:most]))
        case inspect.StrType():
            longest = options["max"]
            return lambda text: str(text)[:longest]
        case inspect.EnumType(cls=members) if issubclass(members, int):
            return int
        case inspect.IntType():
            highest = options["max"]
            return lambda number: highest if number > highest else int(number)
        case inspect.BoolType():
            return bool
    raise TypeError(f"a document cannot be written with a field of type {kind}")
