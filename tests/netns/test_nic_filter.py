"""A NIC drops frames to MACs that no program has asked for, but the veth of a test host does not."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import ENVIRONMENT, PROGRAM

pytestmark = [pytest.mark.needs("netns", "ip", "bridge"), pytest.mark.slow]

VIRTUAL_MAC = "00:00:5e:00:01:00"
ADVERTS = ("01:00:5e:00:00:12", "33:33:00:00:00:12")
SPANNING_TREE = "01:80:c2:00:00:00"


def test_doctor_adds_each_mac_that_it_listens_to_to_the_filter_of_the_nic(lab):
    host = lab["a"].namespace

    def has_all():
        listed = host.run("bridge", "fdb", "show", "dev", "eth0")
        return all(mac in listed for mac in (VIRTUAL_MAC, *ADVERTS, SPANNING_TREE))

    host.start([*PROGRAM, "doctor", "10.77.0.101"], lab.directory / "doctor.log", ENVIRONMENT)
    wait_until(has_all, 50, "the filter of eth0 has all four MACs", 0.1)
