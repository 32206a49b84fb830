"""A master with clients, the short faults that interrupt it, and checks that no client is reset."""

from ipaddress import ip_address

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.tcp import ClientConnection

CABLE = "eth9"
PRIORITIES = pytest.mark.parametrize("priorities", [(200, 100), (100, 200)], ids=["better master", "better backup"])


def start(world, priorities=(200, 100), *, with_cable=False, **fields):
    """Return an established master that has a client, and its backups."""
    cable = world.add_segment()
    for host, priority in zip(world.add_hosts(len(priorities)), priorities, strict=True):
        if with_cable:
            host.plug_in(cable, CABLE, f"10.99.0.{host.number}/24", f"fd99::{host.number}/64")
            fields["advert_interface"] = CABLE
        host.configure(group(priority=priority, **{"advertisement_interval": "200ms"} | fields))
    a, b, *others = world.hosts
    world.start_in_order(b, a, *others)
    b.request("handover")
    world.run(4)
    for host in world.hosts:
        for runner in host.daemon._runners.values():
            runner.engine.hold_off.up_since -= 30  # A backup that takes over is no longer provisional.
    assert world.masters() == "a"
    return world.hosts


def resets(host):
    return host.has(VIP4) and host.kernel.nftables.resets(ip_address(VIP4).packed)


def run_without_resets(world, seconds, *hosts):
    """Let time pass, and fail as soon as one of these hosts would reset the connections of another."""
    ends = world.now + seconds
    world.clock.at(ends, lambda: None)
    world.until(lambda: world.now >= ends or any(map(resets, hosts)), seconds + 1)
    assert not any(map(resets, hosts))


def pause(host):
    host.cut()
    host.freeze()


def resume(host):
    host.heal()
    host.thaw()


FAULTS = {
    "cut": (lambda host: host.cut(), lambda host: host.heal()),
    "pause": (pause, resume),
    "hung sidecar": (lambda host: host.freeze(), lambda host: host.thaw()),
    "carrier": (lambda host: host.unplug(), lambda host: host.heal()),
}


WAITING = {"detection": "DeadTime", "advertisement_interval": "1s"}


def interrupt(world, host, fault, seconds):
    begin, end = FAULTS[fault]
    begin(host)
    world.run(seconds)
    end(host)


def connect(world):
    """Return a busy and a silent connection, once the backups have them."""
    connections = [ClientConnection(world.clock, world.client(), is_busy=is_busy) for is_busy in (True, False)]
    world.run(2)
    return connections


def backdate_start(hosts):
    """Skip the first 30 s, in which a backup that takes over is provisional and gives way for that reason alone."""
    for host in hosts:
        for runner in host.daemon._runners.values():
            runner.engine.hold_off.up_since -= 30
