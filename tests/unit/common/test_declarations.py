"""The types of the documents agree with the schema of the CarpNode, which drops the fields that it does not know."""

from typing import get_args, get_type_hints, is_typeddict

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.node_schema import node_crd

PARTS = node_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]


def declared(kind, prefix=""):
    """Yield the paths of all fields of a type."""
    for argument in get_args(kind):
        yield from declared(argument, prefix)
    if is_typeddict(kind):
        for name, inner in get_type_hints(kind).items():
            yield prefix + name
            yield from declared(inner, f"{prefix}{name}.")


def stored(schema, prefix=""):
    """Yield the paths of all fields of a schema."""
    for name, inner in schema.get("items", schema).get("properties", {}).items():
        yield prefix + name
        yield from stored(inner, f"{prefix}{name}.")


def test_a_carp_node_stores_the_entry_of_a_group():
    assert set(declared(GroupEntry)) - set(stored(PARTS["spec"]["properties"]["groups"])) == set()
