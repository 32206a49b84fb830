"""Causes random faults in a group, and waits until it has settled."""

import logging
import os

import pytest

from carp_sidecar.demo.simulated.network import Impairments
from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.segment import STEADY

SEEDS = range(int(os.environ.get("SEEDS", "3")))
FAULTS = 12
LENGTHS_S = (0.01, 0.1, 0.3, 0.6, 1.0, 3.0)
SETTLE_S = 5.0
PRIORITIES = {"far apart": (250, 200, 150, 100, 50), "close": (104, 103, 102, 101, 100), "equal": (100,) * 5}
log = logging.getLogger("carp_sidecar.faults")


def begin_fault(world, host, kind):
    """Cause a fault, and return the function that ends it."""
    port = host.port()
    match kind:
        case "power cut":
            host.cut_power()
            return host.boot
        case "SIGKILL":
            host.kill()
            return lambda: world.clock.after(0.1, host.start)
        case "container killed":
            host.end_process()
            return host.start
        case "SIGTERM":
            host.begin_stop()
            return lambda: start_when_ended(world, host)
        case "freeze":
            host.freeze()
            return host.thaw
        case "unplug":
            host.unplug()
            return host.heal
        case "mute" | "deaf":
            setattr(port, f"is_{kind}", True)
            return host.heal
        case "partition":
            world.partition(*world.dice.sample(world.hosts, len(world.hosts) // 2))
            return world.partition
        case "bad weather":
            world.lan.network.weather = Impairments(loss=0.3, duplication=0.1, reordering=0.2)
            return lambda: setattr(world.lan.network, "weather", STEADY)
        case "service down":
            host.service().exit_code = 1
            return lambda: setattr(host.service(), "exit_code", 0)
        case "address removed":
            host.kernel.remove_address(VIP4)
            return lambda: None
    host.begin_request(kind)
    return lambda: None


def start_when_ended(world, host):
    if host.daemon:
        world.clock.after(0.1, start_when_ended, world, host)
    else:
        host.start()


OF_THE_PROCESS = (
    "power cut",
    "SIGKILL",
    "container killed",
    "SIGTERM",
    "freeze",
    "handover",
    "demote",
    "resign",
    "undemote",
)
OF_THE_REST = ("unplug", "mute", "deaf", "partition", "bad weather", "service down", "address removed")


def cause_faults(world, keeps_process=None, boot_s=0.0):
    """Play the faults, lift all demotions, and wait until the group has settled."""
    play_faults(world, keeps_process, boot_s)
    for host in world.hosts:
        host.request("undemote")
    wait_for(world, lambda: all(host.group()["fitness"] == "able" for host in world.hosts))
    world.run(SETTLE_S)


def play_faults(world, keeps_process=None, boot_s=0.0, per_s=2):
    """Cause random faults, and let them end. Half of them hit a master.

    A process has one fault at a time, but those of its host and of the network come on top.
    """
    dice = world.dice
    free_at = dict.fromkeys(world.hosts, 0.0)
    for _ in range(FAULTS):
        masters = [host for host in world.hosts if host.name in world.masters()]
        host = dice.choice(masters if masters and dice.random() < 0.5 else world.hosts)
        is_free = host.daemon is not None and world.now > free_at[host] and host is not keeps_process
        kind = dice.choice(OF_THE_REST + OF_THE_PROCESS * is_free)
        length_s = max(dice.choice(LENGTHS_S), boot_s * (kind == "power cut"))
        log.info("FAULT: %s on %s for %g s", kind, host.name, length_s)
        if kind in OF_THE_PROCESS:
            free_at[host] = world.now + length_s + 2 * (kind == "SIGTERM") + 0.2
        world.clock.after(length_s, begin_fault(world, host, kind))
        world.run(dice.expovariate(per_s))
    world.run(max(LENGTHS_S) + 2)


def wait_for(world, condition):
    for _ in range(300):
        if condition():
            return
        world.run(1)
    pytest.fail("the group has not settled in five minutes")


def is_final(world):
    """A provisional master loses the address to a higher priority within 30 s."""
    best = max(map(priority, world.hosts))
    return all(
        priority(host) == best or not host.group()["provisional_s"] for host in world.hosts if host.state == "MASTER"
    )


def start_members(world, count, priorities, **fields):
    mac = world.dice.choice(["Virtual", "Interface"])
    ranks = world.dice.sample(PRIORITIES[priorities][:count], count)
    for host, priority in zip(world.add_hosts(count), ranks, strict=True):
        defaults = {"hook": ["/hook"], "detection": "Probe", "health_checks": [CHECK | {"period": "1s"}]}
        host.configure(group(priority=priority, mac_address=mac, **defaults | fields)).start()
    world.run(2)


def priority(host):
    return host.group()["priority"]
