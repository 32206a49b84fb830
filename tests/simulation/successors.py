"""Groups whose master leaves, and the record of who took over afterwards."""

from carp_protocol.effects import State, StateChanged
from carp_protocol.fitness import Fitness
from carp_sidecar.demo.simulated.network import Impairments
from simulation.members import make_config
from simulation.world import World

LEAVES = {
    "handover": lambda world, number: world.do(number, lambda engine, now: engine.handover(now)),
    "stop": lambda world, number: world.do(number, lambda engine, now: engine.close(now)),
    "exclusion": lambda world, number: world.do(number, _demotion(None)),
    "demotion": lambda world, number: world.do(number, _demotion(200)),
    "kill": lambda world, number: world.kill(number),
    "death": lambda world, number: world.crash(number),
    "hang": lambda world, number: world.stall(number),
}
"""The ways in which a master loses the addresses."""
LOSSLESS = ("handover", "stop", "exclusion", "demotion", "kill")

_BUSY_LAN = Impairments(delay_s=0.001, jitter_s=0.003)
"""The delays include the time that a real sidecar needs to add the addresses."""


def _demotion(amount):
    return lambda engine, now: engine.set_demotion("manual", amount, now)


def established(priorities, seed=0, **fields):
    """A group whose first member has been master for so long that it is not provisional."""
    fields.setdefault("advertisement_interval_s", 0.2)
    configs = [make_config(advskew=255 - priority, **fields) for priority in priorities]
    world = World(configs, seed, _BUSY_LAN)
    for number in world.hosts:
        world.boot(number, up_since=-1000.0)
        world.run(0.3)
    world.run(1 + seed / 37)
    assert world.masters() == [1]
    return world


def takeovers(world, since):
    """The members that became master since then, in order. Each entry is a call of a hook."""
    found = [
        (at, number)
        for number, host in world.hosts.items()
        for at, effect in host.effects
        if at >= since and isinstance(effect, StateChanged) and effect.new is State.MASTER
    ]
    return [number for _, number in sorted(found)]


def serves_throughout(world, seconds):
    """Let time pass, and return whether a running host had the addresses all the time."""
    served = True
    for _ in range(round(seconds / 0.002)):
        world.run(0.002)
        served &= any(host.holds and not host.stalled for host in world.hosts.values())
    return served


def overtake(world, leave, late=(2,), for_s=0.1):
    """The master leaves while some members stand still, until another one has taken over."""
    since = world.now
    for number in late:
        world.stall(number)
    LEAVES[leave](world, world.masters()[0])
    world.run_until(lambda: takeovers(world, since), 2)
    world.run(for_s)
    for number in late:
        world.wake(number)


def advertise(member, now):
    """Begin the interval of a master now."""
    if hasattr(member, "advertise"):
        member.advertise(now)
    else:
        member.reconfigure(member.config, now)


LIMITED = "host", 192, Fitness.LIMITED
DOWN = "health/web", 128, Fitness.FAILING


def demote(world, number, name, amount, fitness=Fitness.ABLE):
    world.do(number, lambda engine, now: engine.set_demotion(name, amount, now, fitness))
    world.run(5)
