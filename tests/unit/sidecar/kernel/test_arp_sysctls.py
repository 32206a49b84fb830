"""Which daemon changes and restores the ARP settings of an interface below virtual MACs. No kernel is used."""

import pytest

from carp_sidecar.kernel.arp_sysctls import ArpSysctls
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import ArpSettings, DeviceAlias
from carp_sidecar.kernel.requests import Sysctl, encode_device_sysctls


def parent(ignore: int = 0, announce: int = 1) -> Link:
    return Link(
        index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True, arp_ignore=ignore, arp_announce=announce
    )


def macvlan(alias: str, index: int = 5) -> Link:
    mac = f"00:00:5e:00:01:{index:02x}"
    return Link(
        index=index, name=f"carp{index}-2", mac=mac, up=True, running=True, kind="macvlan", alias=alias, parent=2
    )


def snapshot(*links: Link) -> Links:
    found = Links()
    found.replace(links, [])
    return found


def request(ignore: int, announce: int) -> bytes:
    return encode_device_sysctls(2, {Sysctl.ARP_IGNORE: ignore, Sysctl.ARP_ANNOUNCE: announce})


NEEDED = request(1, 2)
OF_ANOTHER = macvlan(DeviceAlias("/other", "web", ArpSettings(0, 1)).alias)


def test_groups_share_the_arp_settings_and_the_last_one_restores_them() -> None:
    settings = ArpSysctls(snapshot(parent()))
    assert settings.acquire(parent(), "one") == (NEEDED,)
    assert settings.acquire(parent(1, 2), "two") == ()
    assert settings.before(parent(1, 2)) == (0, 1)
    settings.yield_back("one")
    assert settings.put_back() == ()
    settings.yield_back("two")
    assert settings.put_back() == (request(0, 1),)
    assert settings.put_back() == ()


def test_the_settings_stay_while_another_sidecar_has_a_macvlan_there() -> None:
    links = snapshot(parent(), OF_ANOTHER)
    settings = ArpSysctls(links)
    settings.acquire(parent(), "one")
    settings.yield_back("one")
    assert settings.put_back() == ()
    links.drop_link(OF_ANOTHER.index)
    assert settings.put_back() == (), "who removed the last device has done it"


def test_the_settings_of_another_sidecar_are_not_taken_for_the_original_ones() -> None:
    links = snapshot(parent(1, 2), OF_ANOTHER)
    settings = ArpSysctls(links)
    settings.acquire(parent(1, 2), "one")
    links.drop_link(OF_ANOTHER.index)
    settings.yield_back("one")
    assert settings.put_back() == (request(0, 1),)


def test_a_sidecar_that_starts_between_removal_and_restoration_learns_the_original_settings() -> None:
    links = snapshot(parent(1, 2), macvlan(DeviceAlias("/other", "web", ArpSettings(1, 2)).alias))
    leaving, coming = ArpSysctls(links), ArpSysctls(snapshot(parent(1, 2)))
    leaving.remember({2: ArpSettings(0, 1)})
    coming.acquire(parent(1, 2), "web")
    assert leaving.put_back() == (request(0, 1),)
    assert coming.changed(2, parent(0, 1)) == (NEEDED,)
    coming.yield_back("web")
    assert coming.put_back() == (request(0, 1),)


@pytest.mark.parametrize("written, before", [((0, 0), (0, 0)), ((1, 0), (0, 0)), ((2, 2), (2, 1))])
def test_settings_that_somebody_else_writes_are_restored_in_the_end(
    written: tuple[int, int], before: tuple[int, int]
) -> None:
    settings = ArpSysctls(snapshot(parent()))
    assert settings.changed(2, parent()) == (), "nobody needs it"
    settings.acquire(parent(), "one")
    assert settings.changed(2, parent(1, 2)) == ()
    assert settings.changed(2, parent(*written)) == (NEEDED,)
    settings.yield_back("one")
    assert settings.put_back() == (request(*before),)


def test_settings_of_a_killed_sidecar_are_restored_unless_they_are_needed_again() -> None:
    settings = ArpSysctls(snapshot(parent(1, 2)))
    settings.remember({2: ArpSettings(0, 1)})
    assert settings.put_back() == (request(0, 1),)
    settings.remember({2: ArpSettings(0, 1)})
    settings.acquire(parent(1, 2), "one")
    assert settings.put_back() == ()
    settings.yield_back("one")
    assert settings.put_back() == (request(0, 1),)


def test_the_arp_settings_of_a_removed_interface_are_forgotten() -> None:
    settings = ArpSysctls(snapshot(parent()))
    settings.acquire(parent(), "one")
    assert settings.changed(2, None) == ()
    assert settings.put_back() == ()
    assert settings.acquire(parent(), "one") == (NEEDED,)
