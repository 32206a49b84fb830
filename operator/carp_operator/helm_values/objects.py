"""Decides what one entry of the Helm values changes in its CarpPool or CarpGroup."""

import json
from collections.abc import Callable, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from carp_common.documents.json_types import Json
from carp_common.documents.schema import Document
from carp_operator.api.crds import CRDS
from carp_operator.api.names import (
    API_ADDRESS_ANNOTATION,
    APPLIED_VALUES_ANNOTATION,
    GROUP,
    KEPT_EDITS_ANNOTATION,
    VERSION,
)
from carp_operator.api.old_spellings import plain_address
from carp_operator.helm_values.merge import Merge, without_defaults

FIELD_MANAGER = "kubecarp-values"
_JOB_LABEL = f"{GROUP}/from-values"
"""Marks an object that the Job of 0.12.0 has applied last.

We remove it. After a rollback, that Job then refuses to drop the addresses that a user has added.
"""
_SPEC_SCHEMAS = {
    crd["spec"]["names"]["kind"]: crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"][
        "properties"
    ]["spec"]
    for crd in CRDS
}


class Fields(Document, omit_defaults=True):
    """The parts of an object that the values can set."""

    spec: dict[str, Any] = msgspec.field(default_factory=dict)
    labels: dict[str, str] = msgspec.field(default_factory=dict)
    annotations: dict[str, str] = msgspec.field(default_factory=dict)


class Entry(Document):
    """One entry of the value ``pools`` or ``groups``, as the chart writes it."""

    kind: Literal["CarpPool", "CarpGroup"]
    name: str
    fields: Fields


class Update(NamedTuple):
    """The change of an existing object, and the warnings for its user."""

    patch: list[Json]
    """A JSON patch that fails if the object has changed meanwhile. It is empty if all is well."""
    warnings: list[str]
    removed: Sequence[str] = ()
    """The addresses that the patch removes."""


def new_object(entry: Entry) -> Json:
    """Return the object to create for an entry."""
    metadata = {
        "name": entry.name,
        "labels": entry.fields.labels,
        "annotations": entry.fields.annotations | _record(entry.fields),
    }
    return {
        "apiVersion": f"{GROUP}/{VERSION}",
        "kind": entry.kind,
        "metadata": metadata,
        "spec": entry.fields.spec,
    }


def plan_update(entry: Entry, body: Json) -> Update:
    """Merge an entry into its existing object."""
    metadata = body["metadata"]
    former = _former_values(body)
    values = entry.fields
    actual = Fields(
        without_defaults(_SPEC_SCHEMAS[entry.kind], former.spec, body["spec"]),
        metadata.get("labels", {}),
        metadata.get("annotations", {}),
    )
    merge = Merge(
        canonical=plain_address if entry.kind == "CarpGroup" else str,
        keeps_edits=_JOB_LABEL in actual.labels,
    )
    spec = merge.merge("spec", former.spec, values.spec, actual.spec)
    labels = merge.merge("labels", former.labels, values.labels, actual.labels)
    annotations = merge.merge(
        "annotations", former.annotations, values.annotations, actual.annotations
    )
    warnings = merge.overtaken
    if spec.get("addresses") == []:
        spec = spec | {"addresses": body["spec"]["addresses"]}
        warnings.append(
            "the Helm values and an edit together leave no address, so it keeps its own"
        )
    if _has_api_address(body) and (needed := _dropped_addresses(body, spec, plain_address)):
        spec = spec | {"addresses": [*needed, *spec.get("addresses", ())]}
        warnings.append(
            f"the Helm values no longer list {', '.join(needed)}, but the group has the address of "
            f"the Kubernetes API, so it loses none; run `kubectl edit carpgroup {entry.name}`"
        )

    annotations = annotations | _record(values)
    told = annotations.pop(KEPT_EDITS_ANNOTATION, "").splitlines()
    if merge.kept:
        annotations[KEPT_EDITS_ANNOTATION] = "\n".join(merge.kept)
    warnings += [
        f"{text}; the edit stays until that value changes"
        for text in merge.kept
        if text not in told
    ]
    if Fields(spec, labels, annotations) == actual:
        return Update([], [])
    parts = {
        "/metadata/resourceVersion": metadata["resourceVersion"],
        "/metadata/labels": labels,
        "/metadata/annotations": annotations,
        "/spec": spec,
    }
    patch = [{"op": "add", "path": path, "value": value} for path, value in parts.items()]
    return Update(patch, warnings, _dropped_addresses(body, spec, merge.canonical))


def _record(values: Fields) -> dict[str, str]:
    return {APPLIED_VALUES_ANNOTATION: msgspec.json.encode(values, order="sorted").decode()}


def _has_api_address(body: Json) -> bool:
    is_checked = body["metadata"].get("annotations", {}).get(API_ADDRESS_ANNOTATION) == "true"
    return is_checked or bool(body.get("status", {}).get("apiAddressUnchecked"))


def _dropped_addresses(body: Json, spec: Json, canonical: Callable[[str], str]) -> list[str]:
    remaining = set(map(canonical, spec.get("addresses", ())))
    addresses = body["spec"].get("addresses", ())
    return [text for text in addresses if canonical(text) not in remaining]


def _former_values(body: Json) -> Fields:
    """Return the values that were last applied. An object that a user has created has none."""
    metadata = body["metadata"]
    if _JOB_LABEL in metadata.get("labels", {}):
        return _values_of_job(body)
    try:
        record = metadata.get("annotations", {}).get(APPLIED_VALUES_ANNOTATION, "{}")
        return msgspec.json.decode(record, type=Fields)
    except msgspec.DecodeError:
        return Fields()


def _values_of_job(body: Json) -> Fields:
    """Return the fields that the Job of 0.12.0 has applied, and that no user has edited since."""
    metadata = body["metadata"]
    applied: Json = {}
    for manager in metadata.get("managedFields", ()):
        if (manager["manager"], manager["operation"]) == (FIELD_MANAGER, "Apply"):
            applied = _owned(manager["fieldsV1"], body)
    applied_metadata = applied.get("metadata", {})
    # A restore from a backup loses the managed fields.
    labels = applied_metadata.get("labels", {}) | {_JOB_LABEL: metadata["labels"][_JOB_LABEL]}
    return Fields(applied.get("spec", {}), labels, applied_metadata.get("annotations", {}))


def _owned(fields: Json, value: Any) -> Any:
    """Return the part of ``value`` that a tree of managed fields names."""
    if isinstance(value, dict):
        return {
            key: _owned(fields[f"f:{key}"], one)
            for key, one in value.items()
            if f"f:{key}" in fields
        }
    if not (fields and isinstance(value, list)):
        return value
    return [
        _owned(children, entry)
        for entry in value
        for key, children in fields.items()
        if key.startswith("k:") and json.loads(key[2:]).items() <= entry.items()
    ]
