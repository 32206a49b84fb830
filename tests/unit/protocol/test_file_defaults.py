"""The defaults of a file are safe for a server that stores data, and change no value that the user has written."""

import pytest

from carp_protocol.errors import ConfigError
from carp_protocol.settings.caveats import relays
from carp_protocol.settings.config import Role
from carp_protocol.settings.reader import read_document
from carp_protocol.settings.writer import key_texts, to_document

HOOK = {"hook": ["/usr/local/bin/address-moved"]}
QUICK = ("Probe", 0.2)
WAITING = ("DeadTime", 1.0)
PROBE = {"detection": "Probe"}
DRAIN = {"drain_for": "1m"}
PORT = {"name": "port", "tcp_socket": {"port": 5432}}
PROGRAM = {"name": "program", "exec": {"command": ["/bin/true"]}}


def read(fields, **settings):
    """Return a group, after checking that it survives being written."""
    table = {"name": "web", "vhid": 1, "addresses": ["192.0.2.1"], "authentication": {"key": "ab" * 32}} | fields
    config = read_document({"group": [table]} | settings, load_key=None)
    assert read_document(to_document(config, key_texts), load_key=None) == config
    return config.groups[0]


def timing(group):
    return group.detection.value, group.advertisement_interval_s


@pytest.mark.parametrize(
    "fields, expected",
    [
        ({}, WAITING),
        (HOOK, WAITING),
        ({"detection": "DeadTime"}, WAITING),
        (PROBE, QUICK),
        (HOOK | {"suspicion": True}, QUICK),
        (PROBE | {"advertisement_interval": "1s"}, ("Probe", 1.0)),
        ({"advertisement_interval": "200ms"}, ("DeadTime", 0.2)),
        (DRAIN, QUICK),
        (DRAIN | HOOK, WAITING),
        (DRAIN | {"health_checks": [PORT | {"role": "Primary"}]}, WAITING),
        (PROBE | {"authentication": {"mode": "Compatible", "key": "secret"}}, ("Probe", 1.0)),
    ],
)
def test_a_group_waits_unless_its_hosts_are_interchangeable(fields, expected):
    assert timing(read(fields)) == expected


def test_a_static_pod_keeps_the_quick_failover():
    assert timing(read({}, state_dir="/var/lib/kubecarp-static")) == QUICK


@pytest.mark.parametrize(
    "fields, expected", [({}, False), (PROBE, True), (PROBE | {"health_checks": [PORT | {"role": "Primary"}]}, False)]
)
def test_only_interchangeable_hosts_relay(fields, expected):
    assert relays(read(fields)) is expected


@pytest.mark.parametrize(
    "check, period_s, role",
    [
        (PORT, 1, None),
        (PORT | {"period": "10s"}, 10, None),
        (PROGRAM, 10, None),
        (PROGRAM | {"role": "Replica", "demotion": 50}, 1, Role.REPLICA),
        (PROGRAM | {"name": "primary", "demotion": "Exclude"}, 10, Role.PRIMARY),
        (PORT | {"name": "primary"}, 1, None),
    ],
)
def test_the_period_and_the_role_of_a_check(check, period_s, role):
    (result,) = read({"health_checks": [check]}).health_checks
    assert (result.period_s, result.role, result.demotion) == (period_s, role, None if role else 128)


def test_a_group_cannot_follow_two_roles():
    with pytest.raises(ConfigError, match="give each role a group of its own"):
        read({"health_checks": [PORT | {"role": "Primary"}, PROGRAM | {"role": "Replica"}]})
