"""The agent finds every router behind a default route, without any capability."""

import sys

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import SOURCES

pytestmark = pytest.mark.needs("netns")


def test_all_next_hops_of_all_tables_are_gateways_but_not_those_of_groups():
    program = "from carp_agent.report.gateways import default_gateways; print(*default_gateways())"
    without_rights = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", "env", f"PYTHONPATH={SOURCES}"]
    with Lab.simple(1) as lab:
        host = lab["a"].namespace
        host.sysctl("net.ipv4.nexthop_compat_mode", 0)
        host.ip(
            "route add default nexthop via 10.77.0.253 nexthop via 10.77.0.254",
            "route add 0.0.0.0/1 via 10.77.0.250",
            "route add default via 10.77.0.252 table 1000",
            "route add 0.0.0.0/0 via inet6 fd77::f0 dev eth0 table 101",
            "route add default via 10.77.0.251 table 102 proto 112",
            "route add ::/0 via fe80::1 dev eth0 table 103",
            *(f"nexthop add id {number} via fd77::f{number} dev eth0" for number in (1, 2, 3)),
            "nexthop add id 4 group 1/2",
            "route add ::/0 nhid 4",
            *(f"route add fd99:{number}::/64 nhid 3" for number in range(1000)),  # several datagrams
        )
        found = host.run(*without_rights, sys.executable, "-c", program).split()
    assert found == ["10.77.0.252", "10.77.0.253", "10.77.0.254", "fd77::f0", "fd77::f1", "fd77::f2"]
