"""The default routes of the two IP versions are watched apart. tests/virtual/test_hook_routes.py has whole daemons."""

from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from carp_protocol.effects import State
from carp_sidecar.group import route_watch
from carp_sidecar.kernel.poll import Poll
from simulation.members import make_config


@pytest.mark.parametrize("version, other", [(4, 6), (6, 4)])
@pytest.mark.parametrize("interface, counts_again", [("eth0", True), ("ppp0", False)])
def test_a_route_that_a_hook_has_moved_to_another_interface_is_no_fault_when_it_goes(
    monkeypatch, version, other, interface, counts_again
):
    routes = {4: {"eth0"}, 6: {"eth0"}}
    monkeypatch.setattr(route_watch, "default_interfaces", lambda one: set(routes[one]))
    monkeypatch.setattr(route_watch, "has_default_route", lambda one: bool(routes[one]))
    monkeypatch.setattr(route_watch, "StrandedClients", lambda *_: None)
    group = SimpleNamespace(
        config=make_config(addresses=(ip_address("192.0.2.10"), ip_address("2001:db8::10"))),
        engine=SimpleNamespace(state=State.MASTER),
        now=lambda: 0.0,
        services=SimpleNamespace(loop=None),
        breaker=SimpleNamespace(around=lambda call: call),
        desired=SimpleNamespace(link=SimpleNamespace(name="eth0", running=True)),
    )
    watch = route_watch.RouteWatch(group, lambda: None)
    watch.hooks_started(Poll())
    routes[version] = set()
    watch.hooks_ended(Poll())
    routes[version] = {interface}
    watch.check_default_route()
    assert watch.lost_default_routes == set()
    routes.update({4: set(), 6: set()})
    watch.check_default_route()
    assert watch.lost_default_routes == ({4, 6} if counts_again else {other})
