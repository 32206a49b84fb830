"""A hook changes the defaults of its group and of its sync group, but no value that the user has written."""

import pytest

from carp_protocol.settings.reader import read_document
from carp_protocol.settings.writer import key_texts, to_document

HOOK = {"hook": ["/usr/local/bin/address-moved"]}
QUICK = ("Probe", 0.2)
WAITING = ("DeadTime", 1.0)


def read(*groups):
    common = {"authentication": {"key": "ab" * 32}}
    tables = [
        {"name": f"group-{vhid}", "vhid": vhid, "addresses": [f"192.0.2.{vhid}"]} | common | fields
        for vhid, fields in enumerate(groups, 1)
    ]
    return read_document({"group": tables}, load_key=None)


@pytest.mark.parametrize(
    "groups, expected",
    [
        ([{}, HOOK, {"hook": []}], [QUICK, WAITING, QUICK]),
        ([HOOK | {"detection": "Probe", "advertisement_interval": "200ms"}], [QUICK]),
        ([HOOK | {"suspicion": True}], [("Probe", 1.0)]),
        ([HOOK | {"advertisement_interval": "200ms"}], [("DeadTime", 0.2)]),
        ([{"sync_group": "one"}, HOOK | {"sync_group": "one"}, {"sync_group": "two"}], [WAITING, WAITING, QUICK]),
        ([{"sync_group": "one", "detection": "Probe"}, HOOK | {"sync_group": "one"}], [("Probe", 1.0), WAITING]),
    ],
)
def test_the_defaults_wait_with_a_hook_and_survive_being_written(groups, expected):
    config = read(*groups)
    assert [(group.detection.value, group.advertisement_interval_s) for group in config.groups] == expected
    assert read_document(to_document(config, key_texts), load_key=None) == config
