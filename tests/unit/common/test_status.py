"""The writer and the reader that follow from the class of a document."""

import random
from typing import Annotated

import pytest
from msgspec import inspect

from carp_common.documents.schema import KEEP_EMPTY, Document, at_most, between, fields_of, read, salvage, unwrap, write
from carp_common.objects.group import GroupStatus
from carp_common.objects.node import NodeStatus
from carp_common.objects.pool import PoolStatus
from carp_operator.api.document_schema import schema_of
from carp_operator.cli.static.schema_check import check


class Peer(Document):
    hops: Annotated[int, KEEP_EMPTY] = 0


class Port(Document):
    name: Annotated[str, at_most(4)]
    is_up: bool = False
    enabled: Annotated[bool, KEEP_EMPTY] = False
    errors: Annotated[int | None, between(0, 9)] = None
    vlans: Annotated[tuple[int, ...], at_most(2)] = ()
    peer: Peer = Peer()


class Switch(Document):
    model: str = ""
    labels: dict[str, str] | None = None
    ports: tuple[Port, ...] = ()


def test_the_writer_applies_the_limits():
    written = write(Port("uplink", is_up=True, errors=10, vlans=tuple(range(5))))
    assert written == {"name": "upli", "isUp": True, "enabled": False, "errors": 9, "vlans": [0, 1]}


def test_the_writer_keeps_an_empty_value_only_where_it_has_a_meaning():
    assert write(Port("", errors=0)) == {"name": "", "enabled": False, "errors": 0}


def test_a_nested_document_that_equals_its_default_is_written_again():
    stored = {"name": "a", "enabled": False, "peer": {"hops": 0}}
    assert write(read(Port, stored)) == stored


def test_the_reader_accepts_the_fields_and_limits_of_another_release():
    entry = {"name": "uplink", "isUp": True, "vlans": [1, 2, 3], "peer": {"hops": 2}, "speed": 10}
    assert read(Port, entry) == Port("uplink", is_up=True, vlans=(1, 2, 3), peer=Peer(2))


def test_the_reader_takes_null_for_a_missing_field_but_not_zero():
    ports = [{"name": "a", "errors": 0, "vlans": None, "peer": None}]
    assert read(Switch, {"model": None, "ports": ports}) == Switch(ports=(Port("a", errors=0),))


@pytest.mark.parametrize("port, place", [({}, "`name`"), ({"name": "a", "vlans": ["x"]}, r"ports\[0\].vlans\[0\]")])
def test_the_reader_names_the_malformed_field(port, place):
    with pytest.raises(ValueError, match=place):
        read(Switch, {"ports": [port]})


def test_one_malformed_value_does_not_spoil_a_salvaged_document():
    stored = {"model": 7, "labels": {"rack": "1", "row": 2}, "ports": [{"name": "a"}, 7, {}, {"name": "b"}]}
    assert salvage(Switch, stored) == Switch(labels={"rack": "1"}, ports=(Port("a"), Port("b")))
    assert salvage(Switch, "text") == Switch()


def oversized(annotated, rng):
    """A value that exceeds every limit of the type, at every depth."""
    kind, options, keywords = unwrap(annotated)
    match kind:
        case inspect.StructType():
            return kind.cls(**{field.name: oversized(field.type, rng) for field in kind.fields})
        case inspect.VarTupleType():
            return (oversized(kind.item_type, rng), *(minimal(kind.item_type, rng) for _ in range(options["max"])))
        case inspect.StrType() if keywords.keys().isdisjoint({"enum", "format"}):
            return minimal(annotated, rng) + "x" * options["max"]
        case inspect.IntType():
            return options["max"] + 1
    return minimal(annotated, rng)


def minimal(annotated, rng):
    kind, _, keywords = unwrap(annotated)
    match kind:
        case inspect.StructType():
            required = (field for field in kind.fields if field.required or "required" in unwrap(field.type)[1])
            return kind.cls(**{field.name: minimal(field.type, rng) for field in required})
        case inspect.StrType() if "format" in keywords:
            return "2026-03-01T12:00:00Z"
        case inspect.StrType():
            return rng.choice(keywords.get("enum", [f"a{rng.getrandbits(32)}"]))
    return 1


@pytest.mark.parametrize("status", [NodeStatus, GroupStatus, PoolStatus], ids=["node", "group", "pool"])
def test_an_oversized_status_fits_its_schema_once_it_is_written(status):
    written = write(oversized(inspect.type_info(status), random.Random(1)))
    assert written.keys() == {field.encode_name for field in fields_of(status)}
    assert check(schema_of(status), written) == []
