"""The versions of entries, which an upgraded operator has to compute as its predecessor did."""

import hashlib
from ipaddress import ip_address

from carp_operator.groups.plan.entries import has_valid_version, with_addresses, with_rank

ENTRY = {"vhid": 1, "addresses": ["10.0.0.5", "10.0.0.6"], "advskew": 0, "version": "old", "handover": {"id": "1"}}


def version(common, own):
    return hashlib.sha256(f"{hashlib.sha256(common).hexdigest()} {own}".encode()).hexdigest()[:12]


def test_a_new_rank_keeps_the_demotion_and_drops_the_handover():
    own = {"demotion": 3, "peers": {"addresses": ["10.0.0.2"]}}
    expected = version(b'{"addresses":["10.0.0.5","10.0.0.6"],"vhid":1}', "16 3 ['10.0.0.2']")
    entry = with_rank(ENTRY | own, 16)
    assert entry == own | {"vhid": 1, "addresses": ENTRY["addresses"], "advskew": 16, "version": expected}
    assert has_valid_version(entry)
    assert not has_valid_version(entry | {"demotion": 4})
    assert "demotion" not in with_rank(ENTRY, 16)


def test_an_entry_gets_a_new_version_only_if_it_loses_an_address():
    first, second = map(ip_address, ENTRY["addresses"])
    assert (with_addresses(ENTRY, {first, second}), with_addresses(ENTRY, ())) == (ENTRY, None)
    expected = version(b'{"addresses":["10.0.0.6"],"vhid":1}', "0 0 None")
    assert with_addresses(ENTRY, {second}) == {"vhid": 1, "addresses": ["10.0.0.6"], "advskew": 0, "version": expected}
