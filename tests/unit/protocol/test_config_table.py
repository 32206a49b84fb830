"""The table of settings is complete, and the old spellings in it keep their meaning."""

from dataclasses import fields

import pytest

from carp_protocol.errors import ConfigError
from carp_protocol.settings.agent import read_agent_document
from carp_protocol.settings.kinds import Table
from carp_protocol.settings.reader import read_document
from carp_protocol.settings.table import GROUP

WEB = {"name": "web", "vhid": 7, "addresses": ["10.0.0.1"], "authentication": {"key": "9f" * 32}}


def read(**keys):
    return read_document({"group": [WEB | keys]}, load_key=bytes)


def tables(table):
    yield table
    for setting in table.settings:
        inner = getattr(setting.kind, "item", setting.kind)
        if isinstance(inner, Table) and inner.shape is not dict:
            yield from tables(inner)


@pytest.mark.parametrize("table", list(tables(GROUP)), ids=lambda table: table.shape.__name__)
def test_every_attribute_has_a_row_and_no_stored_default_hides_an_old_field(table):
    derived = {"subnets", "written", "is_from_operator"} if table is GROUP else set()
    assert {row.attribute for row in table.settings} == {field.name for field in fields(table.shape)} - derived
    assert not [row.key for row in table.settings if row.old and row.filled_in]


@pytest.mark.parametrize(
    "old, value, new, word",
    [
        ("virtual_mac", True, "mac_address", "Virtual"),
        ("virtual_mac", False, "mac_address", "Interface"),
        ("suspicion", True, "detection", "Probe"),
        ("suspicion", False, "detection", "DeadTime"),
    ],
)
def test_an_old_key_works_and_is_reported(old, value, new, word):
    config = read(**{old: value})
    assert config == read(**{new: word})
    assert list(map(str, config.notices)) == [f'group[0].{old}: is an old spelling; write {new} = "{word}"']
    assert config.groups[0].written == {*WEB, new}
    with_old, with_new = (
        read_agent_document({"group": [WEB | setting]}, load_key=bytes) for setting in ({old: value}, {new: word})
    )
    assert (with_old.config, with_old.problems) == (with_new.config, ())


def test_the_new_key_counts_if_both_are_written():
    config = read(virtual_mac=False, mac_address="Auto")
    assert config == read()
    assert "mac_address is given too and counts" in config.notices[0].message


def test_a_wrong_value_is_reported_under_the_key_that_the_user_wrote():
    with pytest.raises(ConfigError, match=r"^group\[0\].virtual_mac: is text; write true or false$"):
        read(virtual_mac="no")
