"""The writer and the reader that follow from the table of a status."""

import random
from dataclasses import dataclass

import pytest

from carp_common.status.fields import Flag, ListOf, Number, Record, Text, Time
from carp_common.status.node import NODE_STATUS
from carp_common.status.reader import Reader
from carp_operator.api.group_status import GROUP_STATUS
from carp_operator.api.pool import POOL_STATUS
from carp_operator.api.schema import status_schema
from carp_operator.cli.static.schema_check import check

PORT = Record(
    "A port.",
    name=Text("Its name.", longest=4),
    isUp=Flag("Whether it is up."),
    enabled=Flag("Whether it is enabled.", keep_empty=True),
    errors=Number("How many errors it had.", 0, 9),
    vlans=ListOf("Its VLANs.", Number("A VLAN."), most=2),
    peer=Record("The other end.", host=Text("Its host.")),
    required=("name",),
)


@dataclass
class Port:
    name: str
    is_up: bool = False
    errors: int | None = None
    vlans: tuple[int, ...] = ()
    peer: str = ""


READER = Reader(Port, PORT, peer="peer.host")


def test_the_writer_applies_the_limits_and_drops_unknown_fields():
    written = PORT.write({"name": "uplink", "is_up": 1, "errors": 10, "vlans": range(5), "age_s": 3})
    assert written == {"name": "upli", "isUp": True, "errors": 9, "vlans": [0, 1]}


def test_the_writer_keeps_an_empty_value_only_where_it_has_a_meaning():
    written = PORT.write({"name": "", "isUp": False, "enabled": False, "errors": 0, "vlans": [], "peer": None})
    assert written == {"name": "", "enabled": False, "errors": 0}


def test_the_writer_refuses_an_object_without_a_required_field():
    with pytest.raises(KeyError, match="name"):
        PORT.write({"name": None})


def test_the_reader_accepts_the_fields_and_limits_of_another_release():
    entry = {"name": "uplink", "isUp": True, "vlans": [1, 2, 3], "peer": {"host": "b"}, "speed": 10}
    assert READER.read(entry) == Port("uplink", True, None, (1, 2, 3), "b")


def test_the_reader_falls_back_for_an_empty_field_but_not_for_zero_or_false():
    entry = {"name": "a", "isUp": False, "errors": 0, "vlans": [], "peer": None}
    assert READER.read(entry, is_up=True, errors=5, vlans=(7,), peer="b") == Port("a", False, 0, (7,), "b")


def test_a_reader_that_does_not_fit_its_table_fails_when_it_is_defined():
    with pytest.raises(KeyError, match="node"):
        Reader(Port, PORT, peer="peer.node")
    with pytest.raises(TypeError, match="peer contains objects"):
        Reader(Port, PORT)


def oversized(field, rng):
    """A value that exceeds every limit of the field, at every depth."""
    match field:
        case Record():
            return {name: oversized(inner, rng) for name, inner in field.fields.items()}
        case ListOf():
            return [oversized(field.item, rng), *(minimal(field.item, rng) for _ in range(field.most))]
        case Text() if "enum" not in field.schema:
            return minimal(field, rng) + "x" * field.longest
        case Number():
            return field.highest + 1
    return minimal(field, rng)


def minimal(field, rng):
    match field:
        case Record():
            return {name: minimal(field.fields[name], rng) for name in field.required}
        case Text():
            return rng.choice(field.schema.get("enum", [f"a{rng.getrandbits(32)}"]))
        case Time():
            return "2026-03-01T12:00:00Z"
    return 1


@pytest.mark.parametrize("status", [NODE_STATUS, GROUP_STATUS, POOL_STATUS], ids=["node", "group", "pool"])
def test_an_oversized_status_fits_its_schema_once_it_is_written(status):
    values = oversized(status, random.Random(1))
    written = status.write(values)
    assert written.keys() == values.keys()
    assert check(status_schema(status), written) == []
