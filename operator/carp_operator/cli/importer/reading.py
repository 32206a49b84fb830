"""Parses the documents of an import into typed objects. No IO.

Each error names the file, the object and the field.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, cached_property
from typing import Any, TypeVar

from msgspec import inspect

from carp_common.documents.json_types import Json
from carp_common.documents.schema import read, without_nulls
from carp_common.objects import k8s
from carp_operator.api.errors import BadObject
from carp_operator.api.group import read_addresses
from carp_operator.api.service import Service, read_service
from carp_operator.cli.importer.report import Report
from carp_operator.cli.static.manifests import Document
from carp_operator.cli.static.schema_check import check
from carp_protocol.errors import ConfigError, Problem

NAMESPACE_LABEL = "kubernetes.io/metadata.name"
"""The label in which the API server repeats the name of each namespace."""
_Object = TypeVar("_Object", bound=k8s.Object)
_Parsed = TypeVar("_Parsed")


def invalid(place: str, message: str) -> ConfigError:
    """Return the error that ends the import because of one bad value."""
    return ConfigError([Problem(place, message)])


class Input:
    """All documents of an import. Its methods raise ConfigError for a malformed one.

    ``is_cluster`` says that the documents come from an API server, so that no Service and no
    namespace is missing.
    """

    def __init__(self, documents: Iterable[Document], report: Report, *, is_cluster: bool) -> None:
        self.is_cluster = is_cluster
        self.by_kind: defaultdict[str, list[Document]] = defaultdict(list)
        self._report = report
        for document in documents:
            self.by_kind[str(document.body.get("kind") or "")].append(document)
        for document in self.by_kind[""]:
            report.differs(document.place, "is skipped; if it is a manifest, write its kind")

    def of_group(self, group: str) -> Iterator[tuple[str, Document]]:
        """Yield the documents of an API group, each with its kind."""
        for kind, documents in self.by_kind.items():
            for document in documents:
                if str(document.body.get("apiVersion")).startswith(f"{group}/"):
                    yield kind, document

    def custom_objects(self, kind: type[_Object]) -> dict[str, _Object]:
        """Return the objects of the kind that has the name of this class, by their place.

        Unknown fields are reported, because they are misspelled or come from a newer release.
        """
        objects: dict[str, _Object] = {}
        first_paths: dict[str, str] = {}
        for document in self.by_kind[kind.__name__]:
            problems = check(_object_schema(kind), without_nulls(document.body))
            parsed = objects[document.place] = read_document(kind, document, problems)
            if (name := parsed.metadata.name) in first_paths:
                message = f"is in {first_paths[name]} already; remove or rename one of the two"
                raise invalid(document.place, message)
            first_paths[name] = document.path
            for problem in problems:  # The object is valid, so only unknown fields are left.
                self._report.differs(f"{document.place}: {problem.place}", problem.message)
        return objects

    def parsed(self, kind: str, parse: Callable[[Mapping[str, Any]], _Parsed]) -> list[_Parsed]:
        """Return the objects of a kind for which the operator has a parser."""
        objects = []
        for document in self.by_kind[kind]:
            try:
                objects.append(parse(document.body))
            except BadObject as error:
                raise invalid(document.place, f"{error}; correct it, or leave it out") from error
        return objects

    @cached_property
    def services(self) -> list[Service]:
        """The Services that matter for addresses. Of two with the same name, the last counts."""
        services = filter(None, self.parsed("Service", _read_service))
        return list({service.key: service for service in services}.values())

    @cached_property
    def annotations(self) -> dict[str, Mapping[str, str]]:
        """The annotations of each Service, by namespace/name."""
        metadata = (k8s.metadata_of(document.body) for document in self.by_kind["Service"])
        return {f"{one.namespace or 'default'}/{one.name}": one.annotations for one in metadata}

    @cached_property
    def namespaces(self) -> dict[str, Mapping[str, str]]:
        """The labels of each namespace that is in the input, or has a Service there."""
        labels: dict[str, Mapping[str, str]] = {service.namespace: {} for service in self.services}
        for document in self.by_kind["Namespace"]:
            metadata = read_document(k8s.Object, document).metadata
            labels[metadata.name] = metadata.labels
        return {name: {**own, NAMESPACE_LABEL: name} for name, own in labels.items()}


def read_document(
    kind: type[_Object], document: Document, problems: Sequence[Problem] = ()
) -> _Object:
    """Parse one object. Raises ConfigError.

    If the object is malformed, ``problems`` replace the message of msgspec, which stops at the
    first error and speaks of Python's types.
    """
    try:
        parsed = read(kind, document.body)
    except ValueError as error:
        problems = problems or [Problem("", f"{error}; correct it, and write text in quotes")]
        raise ConfigError([Problem(document.place, str(one)) for one in problems]) from error
    if not parsed.metadata.name:
        raise invalid(document.place, "metadata.name is missing; give the object a name")
    return parsed


def _read_service(body: Mapping[str, Any]) -> Service | None:
    """Parse a Service, and fill in what the API server would add to a manifest."""
    if (service := read_service(body)) is None:
        return None
    versions = service.versions
    if not read(k8s.Service, body).spec.ip_families:
        known = (*service.addresses, *read_addresses(service.requests))
        versions = tuple(dict.fromkeys(address.version for address in known)) or versions
    return replace(service, namespace=service.namespace or "default", versions=versions)


@cache
def _object_schema(kind: type[k8s.Object]) -> Json:
    schema = _schema(inspect.type_info(kind))
    table, text = {"type": "object"}, {"type": "string"}
    schema["properties"] |= {"apiVersion": text, "kind": text, "metadata": table, "status": table}
    return schema


def _schema(kind: inspect.Type) -> Json:
    """Describe a type for ``schema_check``, which has the messages for users."""
    match kind:
        case inspect.StructType(fields=fields):
            return {
                "type": "object",
                "properties": {field.encode_name: _schema(field.type) for field in fields},
                "required": [field.encode_name for field in fields if field.required],
            }
        case inspect.UnionType(types=(inner, _)):
            return _schema(inner)
        case inspect.VarTupleType(item_type=item):
            return {"type": "array", "items": _schema(item)}
        case inspect.DictType(value_type=value):
            return {"type": "object", "additionalProperties": _schema(value)}
        case inspect.BoolType():
            return {"type": "boolean"}
        case inspect.IntType():
            return {"type": "integer"}
    return {"type": "string"}
