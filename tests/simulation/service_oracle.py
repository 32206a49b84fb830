"""Random histories of a group, and an oracle that knows which members can really serve.

The members decide with the real engine and the real pure functions. The oracle never asks them, but
inspects their hosts and services.
"""

from collections import defaultdict
from dataclasses import replace
from random import Random

from carp_protocol.effects import State
from carp_protocol.election import health
from carp_protocol.election.health import HealthStatus, Thresholds
from carp_protocol.settings.config import (
    Authentication,
    Detection,
    Dialect,
    HealthCheck,
    MacAddress,
    Mode,
    PeerMode,
    Peers,
    Preemption,
    TcpSocket,
)
from carp_sidecar.group.desired import HostSnapshot, desired_state
from carp_sidecar.kernel.interface_choice import NoInterface
from carp_sidecar.kernel.links import Address, Link, Links
from simulation.bsd_members import BsdHost, FreeBsd
from simulation.members import PASSWORD, address_of, make_config
from simulation.world import World

LIMIT_S = 5.0
"""Three failing checks or one look at the routes take 3 s, and the election after a partition 2 s."""
FORCED_S = 30.0
STEP_S, CHECK_STEPS, ROUTE_STEPS = 0.25, 4, 12
ETH0 = Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True)
CHECK = HealthCheck(name="service", action=TcpSocket(port=80))


class Machine:
    """What is true of one host, and what its sidecar makes of that."""

    def __init__(self, world, number):
        self.world, self.number = world, number
        self.has_address = self.service_runs = True
        self.manual = 0
        self.last_subnets = "eth0", ()

    @property
    def config(self):
        return self.world.hosts[self.number].config

    @property
    def runs(self):
        return self.world.hosts[self.number].engine is not None

    @property
    def is_deaf(self):
        return self.config.peers.mode is PeerMode.UNICAST and not self.has_address

    @property
    def can_serve(self):
        return self.runs and self.has_address and self.service_runs and self.manual is not None

    def start(self):
        self.thresholds, self.desired, self.lacks_route = Thresholds(1, 3), None, None
        self.world.boot(self.number)
        self.apply_manual()
        self.apply_health()
        self.reconcile()

    def end(self, dice):
        dice.choice([self.world.crash, self.world.kill])(self.number)

    def reload(self, **fields):
        self.world.reconfigure(self.number, **fields)

    def apply_manual(self):
        self.demote("manual", self.manual)

    def demote(self, name, amount, *fitness):
        self.world.do(self.number, lambda engine, now: engine.set_demotion(name, amount, now, *fitness))

    def check(self):
        self.thresholds.observe(self.service_runs, self.world.now)
        self.apply_health()

    def statuses(self):
        unless_passing = HealthStatus.RECOVERING if self.thresholds.is_recovering else HealthStatus.FAILING
        return [(CHECK, HealthStatus.PASSING if self.thresholds.passing else unless_passing)]

    def apply_health(self):
        amounts = health.health_demotions(self.statuses(), 0, demoted=True)
        self.demote("health/service", amounts["service"], health.health_fitness(self.statuses(), amounts))

    def poll_routes(self):
        self.lacks_route = not self.has_address
        self.reconcile()

    def reconcile(self):
        links = Links()
        links.replace(
            [ETH0], [Address(index=2, address=address_of(self.number), prefix=24, family=4)] if self.has_address else []
        )
        desired = desired_state(self.config, self.snapshot(links), self.desired)
        self.desired = None if isinstance(desired, NoInterface) else desired
        if self.desired:
            self.apply_desired()
        self.world.do(self.number, lambda engine, now: engine.link_changed(self.desired is not None, now))

    def snapshot(self, links):
        return HostSnapshot(links, defaultdict(int), "", lacks_route=self.lacks_route, last_subnets=self.last_subnets)

    def apply_desired(self):
        self.last_subnets = "eth0", self.desired.subnets
        self.demote("host", self.desired.demotion, self.desired.fitness)

    def hand_over(self, *, force):
        """Hand over without the check that the command makes first.

        The election alone has to correct a move to the wrong member.
        """
        self.world.do(self.number, lambda engine, now: engine.handover(now, force=force))


class BsdMachine(Machine):
    """A firewall. Its service is the link to its other network, and its kernel demotes it when that is lost."""

    @property
    def is_deaf(self):
        return not self.has_address  # Its link is down.

    def start(self):
        self.world.boot(self.number)
        self.check()

    def end(self, dice):
        if dice.random() < 0.5:
            self.world.do(self.number, lambda kernel, now: kernel.stop(now))
        self.world.crash(self.number)

    def reload(self, **fields):
        self.world.hosts[self.number].config = replace(self.config, **fields)
        if kernel := self.world.hosts[self.number].engine:
            kernel.advskew, kernel.preempts = self.config.advskew, self.config.preemption.enabled

    def check(self):
        def apply(kernel, now):
            kernel.link_changed(self.has_address and self.manual is not None, now)
            kernel.demote((self.manual or 0) + self.config.demotion + kernel.LOST_LINK * (not self.service_runs), now)

        self.world.do(self.number, apply)

    apply_manual = reconcile = poll_routes = check

    def hand_over(self, *, force):
        self.world.do(self.number, lambda kernel, now: kernel.become_backup(now))


class History:
    """``run`` raises AssertionError with the events so far if the oracle finds a violation."""

    limit_s = LIMIT_S

    def __init__(self, seed, machine=Machine):
        self.dice = Random(seed)
        self.events = [f"seed {seed}"]
        self.world = World(self.configs(), seed)
        self.machines = [machine(self.world, number) for number in self.world.hosts]
        self.apart = set()
        self.steps = self.checks_made = 0
        self.due = self.world.now + self.limit_s

    def configs(self):
        dice = self.dice
        numbers = range(1, dice.choice([2, 2, 3, 4]) + 1)
        is_unicast = dice.random() < 0.4
        shared = {"interface": "eth0", "mac_address": MacAddress.INTERFACE, "hook": dice.choice([(), ("/bin/true",)])}
        configs = []
        for number in numbers:
            others = tuple(address_of(other) for other in numbers if other != number)
            peers = Peers(mode=PeerMode.UNICAST, addresses=others) if is_unicast else Peers()
            configs.append(
                make_config(advskew=16 * number, peers=peers, preemption=Preemption(enabled=self.preempts()), **shared)
            )
        self.events.append(f"{len(configs)} members, unicast {is_unicast}, hook {bool(shared['hook'])}")
        return configs

    def preempts(self):
        return self.dice.random() < 0.5

    def is_candidate(self, machine):
        """Whether it has to get the addresses from a master that cannot serve."""
        return machine.can_serve

    def run(self, count):
        for machine in self.machines:
            machine.start()
        events = (
            [self.service] * 3
            + [self.handover] * 2
            + [self.demotion, self.restart, self.reload, self.address, self.partition]
        )
        for _ in range(count):
            event, machine = self.dice.choice(events), self.dice.choice(self.machines)
            self.events.append(f"{self.world.now:.2f} {event(machine)}")
            self.due = max(self.due, self.world.now + self.limit_s)
            self.wire()
            self.wait(self.dice.choice([0.25, 1, self.limit_s + 1, self.limit_s + 1, self.limit_s + 3]))
        self.wait(self.due - self.world.now + 1)

    def service(self, machine):
        machine.service_runs = not machine.service_runs or self.dice.random() < 0.3
        return f"the service of {machine.number} runs: {machine.service_runs}"

    def address(self, machine):
        machine.has_address = not machine.has_address or self.dice.random() < 0.3
        machine.reconcile()
        return f"{machine.number} has its address: {machine.has_address}"

    def handover(self, _machine):
        force = self.dice.random() < 0.15
        masters = self.world.masters()
        for number in masters:
            self.machines[number - 1].hand_over(force=force)
        self.due = max(self.due, self.world.now + (FORCED_S + self.limit_s) * force)
        return f"{masters} hand over, by force: {force}"

    def demotion(self, machine):
        machine.manual = self.dice.choice([0, 0, 0, 50, 128, 200, 254, None])
        machine.apply_manual()
        return f"{machine.number} is demoted by {machine.manual}"

    def restart(self, machine):
        if not machine.runs:
            machine.start()
            return f"{machine.number} starts"
        machine.end(self.dice)
        if self.dice.random() < 0.3:
            return f"{machine.number} dies"
        self.world.run(STEP_S)
        machine.start()
        return f"{machine.number} restarts"

    def reload(self, machine):
        preemption = replace(machine.config.preemption, enabled=self.preempts())
        fields = {
            "advskew": self.dice.randrange(200),
            "demotion": self.dice.choice([0, 0, 100, 200]),
            "preemption": preemption,
        }
        machine.reload(**fields)
        return f"{machine.number} reloads {fields}"

    def partition(self, machine):
        self.apart = set() if self.apart else {machine.number, self.dice.choice(self.machines).number}
        return f"apart from the others: {self.apart}"

    def sides(self):
        hearing = {machine.number for machine in self.machines if not machine.is_deaf}
        return [hearing & self.apart, hearing - self.apart]

    def wire(self):
        self.world.network.partition(*self.sides(), *({machine.number} for machine in self.machines if machine.is_deaf))

    def wait(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.world.run(STEP_S)
            self.steps += 1
            for machine in self.machines:
                if machine.runs and (self.steps + machine.number) % CHECK_STEPS == 0:
                    machine.check()
                if machine.runs and (self.steps + machine.number) % ROUTE_STEPS == 0:
                    machine.poll_routes()
            violation = self.violation()
            assert not violation, "\n".join([violation, *self.events])

    def violation(self):
        for machine in self.machines:
            if machine.is_deaf and self.world.hosts[machine.number].state is State.MASTER:
                return f"{machine.number} is master although no advert can reach it"
        if self.world.now < self.due:
            return ""
        self.checks_made += 1
        for side in self.sides():
            machines = [self.machines[number - 1] for number in side]
            masters = side.intersection(self.world.masters())
            able = {machine.number for machine in machines if machine.can_serve}
            if any(machine.runs and machine.manual is not None for machine in machines) and len(masters) != 1:
                return f"{side} have the masters {masters}"
            if any(map(self.is_candidate, machines)) and not masters <= able:
                return f"{masters} is master and cannot serve, although {able} could"
        return ""


class MixedHistory(History):
    """A Compatible group with members of one BSD.

    FreeBSD shows a demotion only to members that preempt, so there all of them do.
    """

    limit_s = 13.0
    """The worst backup waits for 5.4 s, and again if two masters of equal rank have both stepped down."""

    def __init__(self, seed, kernel):
        self.kernel = kernel
        super().__init__(seed)
        numbers = list(self.world.hosts)
        for number in self.dice.sample(numbers, self.dice.randrange(1, len(numbers))):
            BsdHost.replace(self.world, number, kernel)
            self.machines[number - 1] = BsdMachine(self.world, number)
            self.events.append(f"{number} runs {kernel.__name__}")

    def configs(self):
        dialect = Dialect.COMMON if self.kernel is FreeBsd else Dialect.OPENBSD
        authentication = Authentication(mode=Mode.COMPATIBLE, key=PASSWORD, dialect=dialect)
        shared = {"authentication": authentication, "advertisement_interval_s": 1.0, "detection": Detection.DEAD_TIME}
        return [replace(config, **shared) for config in super().configs()]

    def preempts(self):
        return self.kernel is FreeBsd or super().preempts()

    def is_candidate(self, machine):
        """Adverts of carp(4) do not say why a member is demoted.

        So one that a person has demoted looks like one that cannot serve.
        """
        return machine.can_serve and not (machine.manual or machine.config.demotion)
