"""The commented sidecar.toml and its man page show keys and values that the sidecar accepts."""

import dataclasses
import re
import tomllib

import pytest

from carp_protocol.settings.config import SidecarConfig
from carp_protocol.settings.reader import read_document
from carp_protocol.settings.table import ACTIONS
from tools.example_config import example_config
from tools.man_pages import man_pages
from tools.settings import PROCESS

KEY = "42" * 32


def read(text):
    return read_document(tomllib.loads(text.replace("YOUR-KEY", KEY)), load_key=lambda _: KEY.encode())


def test_the_example_runs_one_group_as_it_is():
    (group,) = read(example_config()).groups
    assert (group.name, group.health_checks) == ("web", ())


@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize(
    "alternatives",
    [("interface", "priority", "authentication.key"), ("interface_pattern", "advskew", "authentication.key_file")],
)
def test_the_example_is_valid_with_its_optional_keys_uncommented(action, alternatives):
    text = re.sub(r"(?m)^#(?=\S)", "", example_config()).replace('"Multicast"', '"Unicast"')
    # Only Compatible mode has a dialect.
    for key in (*alternatives, "authentication.dialect", *ACTIONS.keys() - {action}):
        text = re.sub(rf"(?m)^{key}[ .].*", "", text)
    (group,) = read(text).groups
    (check,) = group.health_checks
    assert isinstance(check.action, ACTIONS[action].shape)


def test_every_key_of_the_process_is_described():
    keys = {field.name for field in dataclasses.fields(SidecarConfig) if field.compare} - {"groups"}
    assert {setting.key for setting in PROCESS.settings} == keys


def test_the_man_page_has_every_key_of_the_example():
    keys = re.findall(r"(?m)^#?([\w.]+) = ", example_config())
    assert {"log_level", "preemption.delay", "http_get.port"} <= set(keys)
    assert re.findall(r"\\fB([\w.]+) = ", man_pages("2020-02-02")["sidecar.toml.5"]) == keys
