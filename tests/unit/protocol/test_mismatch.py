"""The message that says which side's settings are wrong, and the warnings about settings that work
badly with a BSD.
"""

import random
from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_protocol.interop import interop_warnings, rank_warnings
from carp_protocol.packets.compatible import CompatibleCodec
from carp_protocol.packets.header import Header
from carp_protocol.packets.messages import MasterSeen
from carp_protocol.packets.mismatch import search_untrusted
from carp_protocol.rank import Rank
from carp_protocol.settings.config import (
    Authentication,
    Dialect,
    HealthCheck,
    MacAddress,
    Mode,
    PeerMode,
    Peers,
    Preemption,
    TcpSocket,
)
from simulation.members import PASSWORD, Member, make_config, origin_of

OPENBSD = {"dialect": Dialect.OPENBSD}


def compatible(addresses="10.0.0.100", key=PASSWORD, dialect=Dialect.COMMON, **fields):
    authentication = Authentication(mode=Mode.COMPATIBLE, key=key, dialect=dialect)
    fields = {"mac_address": MacAddress.VIRTUAL, "advertisement_interval_s": 1.0} | fields
    return make_config(authentication=authentication, addresses=tuple(map(ip_address, addresses.split())), **fields)


def advert_of(config):
    return CompatibleCodec(config, random.Random(1).getrandbits).advert(Rank(1, 0), 0, 0)


def cause(ours, advert):
    return next(filter(None, search_untrusted(ours, advert, origin_of(9))), "")


@pytest.mark.parametrize(
    "ours, theirs, expected",
    [
        (compatible(), compatible("10.0.0.100 10.0.0.7"), "same password, but also has 10.0.0.7"),
        (compatible("fd00::1"), compatible("fd00::1 fe80::1"), "also has fe80::1"),
        (compatible("192.0.2.1"), compatible("192.0.2.1 10.0.0.200"), "also has 10.0.0.200"),
        (compatible("10.0.0.100 fd00::1"), compatible(), "same password, but lacks fd00::1"),
        (compatible(), compatible("10.0.0.101"), "the address 10.0.0.101 instead of 10.0.0.100"),
        (compatible(), compatible(key=b""), "no password"),
        (compatible(), compatible(key=b"other"), "probably has another password"),
        (
            compatible("fd00::1 fe80::1"),
            compatible("fd00::1 fe80::1", **OPENBSD),
            "if it runs OpenBSD, use that dialect",
        ),
        (compatible("fd00::1 fe80::1", **OPENBSD), compatible("fd00::1 fe80::1"), "until the dialect is Common"),
        (make_config(), compatible(), "use Compatible mode"),
    ],
)
def test_the_cause_of_a_rejected_advert_is_named(ours, theirs, expected):
    found = cause(ours, advert_of(theirs))
    assert found.startswith("10.0.0.9 ")
    assert expected in found
    assert PASSWORD.decode() not in found


def test_the_password_of_an_advert_with_a_former_list_is_not_blamed():
    ours = compatible("10.0.0.100 10.0.0.101 10.0.0.102")
    *_, found = search_untrusted(ours, advert_of(compatible()), origin_of(9), is_accepted=True)
    assert "former list of addresses" in found


def test_strict_adverts_are_recognized_by_a_compatible_member_only():
    _, advert = Member.make().become_master().advance(1)[0]
    assert "Strict mode" in cause(compatible(), advert)
    assert cause(make_config(authentication=Authentication(key=bytes(32))), advert) == ""


@pytest.mark.parametrize("dialect", Dialect)
def test_a_member_with_our_settings_gets_no_message(dialect):
    config = compatible("fd00::1 fe80::1", dialect=dialect)
    assert cause(config, advert_of(config)) == ""


@given(st.binary(max_size=100))
def test_no_packet_raises(data):
    assert next(search_untrusted(compatible(), data, origin_of(9)), "") == ""


@pytest.mark.slow
def test_the_search_has_an_end_however_many_subnets_a_group_has():
    config = compatible(" ".join(f"10.1.{number}.1" for number in range(32)))
    assert len(list(search_untrusted(config, Header(1, 0, 1, 0, 5).encode(), origin_of(9)))) < 2100


UNICAST = {"peers": Peers(mode=PeerMode.UNICAST, addresses=("10.0.0.9",))}
CHECKED = {"health_checks": (HealthCheck(name="web", action=TcpSocket(port=80)),)}


@pytest.mark.parametrize(
    "config, expected",
    [
        (compatible("10.0.0.100 fd00::1", advskew=239), []),
        (compatible(**UNICAST), ["mac_address"]),
        (compatible(mac_address=MacAddress.INTERFACE, **UNICAST), []),
        (compatible(**OPENBSD, **UNICAST), []),
        (compatible("fd00::1", **OPENBSD, **UNICAST), ["peers"]),
        (compatible("fd00::1", mac_address=MacAddress.AUTO), ["mac_address"]),
        (compatible("10.0.0.100 fd00::1", mac_address=MacAddress.INTERFACE, **UNICAST), ["peers"]),
        (compatible("fe80::1"), ["interface"]),
        (compatible(advskew=240), ["advskew"]),
        (compatible(advskew=255), []),
        (compatible(**CHECKED), []),
        (compatible(preemption=Preemption(enabled=True), **CHECKED), []),
        (make_config(advskew=250, **UNICAST, **CHECKED), []),
    ],
)
def test_interop_warnings(config, expected):
    assert [setting for setting, _ in interop_warnings(config)] == expected


@pytest.mark.parametrize(
    "rank, expected",
    [
        (Rank(1, 0), None),
        (Rank(1, 100), "chance decides"),
        (Rank(1, 240), "probably demoted"),
        (Rank(3, 0), "advbase 3 and this host 1"),
    ],
)
def test_a_backup_warns_of_a_tie_and_of_another_advbase(rank, expected):
    warnings = list(rank_warnings(compatible(advskew=100), MasterSeen("10.0.0.9", rank, 0)))
    assert [expected in warning for warning in warnings] == ([True] if expected else [])
