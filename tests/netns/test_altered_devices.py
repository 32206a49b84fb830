"""Other programs interfere with the virtual MAC on the host itself."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, group, start_cluster

pytestmark = [pytest.mark.needs("netns", "ip"), pytest.mark.slow]

MAC = "00:00:5e:00:01:01"
LEFTOVER = f"link add vrrp.1 link eth0 address {MAC} up type macvlan"
"""What a keepalived with use_vmac leaves when it is killed."""


def is_warned(status):
    return "vrrp.1 on this host has the virtual MAC" in " ".join(status["warnings"])


def test_a_device_that_was_given_another_mac_is_made_again(lab):
    (member,) = start_cluster(lab, 1, **STEADY)
    host = member.host.namespace
    host.ip("link set carp1-2 address 02:00:00:00:00:77")
    wait_until(lambda: MAC in host.run("ip", "link", "show", "up"), 15, "the virtual MAC is back")
    member.wait_state("MASTER")


def test_a_backup_is_demoted_while_another_device_has_its_virtual_mac(lab):
    _, backup = start_cluster(lab, **STEADY)
    backup.host.namespace.ip(LEFTOVER)
    backup.wait_for(lambda status: is_warned(status) and status["demotion"]["total"], "names the device")
    backup.host.namespace.ip("link del vrrp.1")
    backup.wait_for(lambda status: not is_warned(status) and not status["demotion"]["total"], "could serve again")


def test_auto_does_without_a_virtual_mac_that_another_device_has(lab):
    (master,) = start_cluster(lab, 1, **STEADY)
    lab["b"].namespace.ip(LEFTOVER)
    backup = Sidecar(lab, lab["b"], [group(mac_address="Auto", advskew=50, **STEADY)]).start()
    backup.wait_for(is_warned, "names the device")
    master.stop()
    assert not backup.wait_state("MASTER")["virtual_mac"]
