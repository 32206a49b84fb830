"""Derives the OpenAPI schema of a document from its class (``carp_common.documents.schema``).

msgspec's own generator does not fit: Kubernetes forbids references and unions, and the descriptions
are in the docstrings of attributes, which Python keeps only in the source.
"""

import ast
import sys
from functools import cache
from inspect import getsource
from itertools import pairwise

from msgspec import inspect

from carp_common.documents.schema import Document, fields_of, unwrap
from carp_operator.api.schema import Schema, boolean, integer, items, record, text, time


def schema_of(kind: type[Document], description: str = "") -> Schema:
    """Return the schema of a document. Its docstring is the default description."""
    docstrings = {
        name: docstring
        for base in kind.__mro__
        if issubclass(base, Document)
        for name, docstring in _attribute_docstrings(base.__module__)[base.__name__].items()
    }
    fields = fields_of(kind)
    return record(
        description or _first_paragraph(kind.__doc__ or ""),
        {one.encode_name: _value_schema(one.type, docstrings.get(one.name, "")) for one in fields},
        required=tuple(
            one.encode_name for one in fields if one.required or "required" in unwrap(one.type)[1]
        ),
    )


def _value_schema(annotated: inspect.Type, docstring: str = "") -> Schema:
    kind, options, keywords = unwrap(annotated)
    own_description = keywords.pop("description", "")
    description = docstring or own_description
    match kind:
        case inspect.StructType() if issubclass(kind.cls, Document):
            return schema_of(kind.cls, description)
        case inspect.VarTupleType():
            item = _value_schema(kind.item_type)
            return items(description, item, most=options["max"], **keywords)
        case inspect.StrType() if "format" in keywords:
            return time(description)
        case inspect.StrType():
            return text(description, longest=options["max"], **keywords)
        case inspect.IntType():
            return integer(description, options["min"], options["max"])
        case inspect.BoolType():
            return boolean(description)
        case inspect.DictType():
            return record(description, {})  # The caller supplies the properties.
    raise TypeError(f"a CRD cannot have a field of type {kind}")


@cache
def _attribute_docstrings(module: str) -> dict[str, dict[str, str]]:
    """Return the description of each attribute that has a docstring, by class and attribute."""
    classes: dict[str, dict[str, str]] = {}
    for node in ast.parse(getsource(sys.modules[module])).body:
        if isinstance(node, ast.ClassDef):
            classes[node.name] = {}
            for statements in pairwise(node.body):
                match statements:
                    case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(docstring))):
                        classes[node.name][name] = _first_paragraph(docstring)
    return classes


def _first_paragraph(docstring: str) -> str:
    return " ".join(docstring.partition("\n\n")[0].split())
