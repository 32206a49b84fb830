"""A static IPv6 default route counts in the election, and one from a router advertisement does not."""

import time

import pytest

from carp_common.kernel.routes import default_interfaces, has_default_route
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP6, start_cluster, stays, wait_master

pytestmark = pytest.mark.needs("netns", "ipv6")
STATIC = "route add default via fd77::200"
GROUP = {"addresses": [VIP6], "preemption": {"enabled": True}, **STEADY}
POLL_S = 3.5


@pytest.mark.parametrize(
    "commands, interfaces, exists",
    [
        ([], set(), False),
        ([STATIC], {"eth0"}, True),
        ([f"{STATIC} proto static", "route add unreachable ::/96"], {"eth0"}, True),
        (["route add 2000::/3 via fd77::200"], {"eth0"}, True),
        (["route add ::/0 nexthop via fd77::200 nexthop via fd77::201"], {"eth0"}, True),
        ([f"{STATIC} table 100"], set(), False),
        # systemd-networkd and NetworkManager handle router advertisements themselves.
        ([f"{STATIC} proto ra"], set(), True),
        ([f"{STATIC} proto bgp"], set(), True),
        ([STATIC, "route add blackhole 2000::/16"], set(), True),
    ],
    ids=str,
)
def test_which_routes_are_static_default_routes(commands, interfaces, exists):
    with Lab.simple(1) as lab:
        host = lab["a"].namespace
        for command in commands:
            host.ip(command)
        assert (host.call(default_interfaces, 6), host.call(has_default_route, 6)) == (interfaces, exists)


def set_down_and_up(master, backup):
    """The link comes back with its address, but without its default route."""
    host = master.host.namespace
    host.sysctl("net.ipv6.conf.eth0.keep_addr_on_down", 1)
    host.ip("link set eth0 down")
    backup.wait_state("MASTER")
    host.ip("link set eth0 up")
    master.wait_for(lambda status: status["state"] != "INIT", "has its link")


@pytest.mark.slow
def test_the_address_returns_only_with_the_static_default_route(lab):
    for name in "ab":
        lab[name].namespace.ip(STATIC)
    a, b = start_cluster(lab, **GROUP)
    set_down_and_up(a, b)
    stays([a, b], ["BACKUP", "MASTER"], POLL_S)
    a.wait_logged("lost its IPv6 default route")
    lab["a"].namespace.ip(STATIC)
    wait_master(a, b)


@pytest.mark.slow
@pytest.mark.needs("radvd")
def test_a_route_from_radvd_may_expire_and_is_not_awaited(lab):
    def routes():
        return [bool(lab[name].namespace.run("ip", "-6", "route", "show", "default", "proto", "ra")) for name in "ab"]

    for name in "ab":
        lab[name].namespace.sysctl("net.ipv6.conf.eth0.accept_ra", 2)
    router = lab.client.namespace
    router.sysctl("net.ipv6.conf.all.forwarding", 1)
    config = lab.directory / "radvd.conf"
    config.write_text("interface eth0 { AdvSendAdvert on; MinRtrAdvInterval 3; MaxRtrAdvInterval 4; };\n")
    argv = ["radvd", "--nodaemon", "--logmethod=stderr", f"--config={config}", f"--pidfile={config}.pid"]
    radvd = router.start(argv, lab.directory / "radvd.log")
    wait_until(lambda: all(routes()), 20, "both hosts have the route")
    a, b = start_cluster(lab, **GROUP)
    radvd.terminate()  # Its last advertisement withdraws the route.
    wait_until(lambda: not any(routes()), 20, "both hosts have lost the route")
    time.sleep(POLL_S)
    set_down_and_up(a, b)
    wait_master(a, b)
    assert "default route" not in a.log() + b.log()
