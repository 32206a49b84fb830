"""Generates from a seed the plan of a round: which faults hit which hosts, and when.

Pure: the same seed and options make the same plan on every machine.

Victims are numbers, not hosts: 0 is the host that answers for the addresses when a round begins, the others follow in
order.
"""

import random
from dataclasses import dataclass
from enum import Enum

ROUNDS_OF_A_SCENE = 6
"""After so many rounds every sidecar is stopped, what it leaves is looked at, and other hosts are made."""
FIRST_S, LAST_S = 0.2, 3.0
"""Faults of a round begin between these moments; longer ones overlap."""
MAX_FAULTS = 3
INTERVALS_S = {"Strict": (0.1, 0.2, 0.5), "Compatible": (1.0,)}
"""Compatible mode knows whole seconds; more than one makes a round too long to be worth it."""
SKEWS = (0, 50, 100, 150, 200)
"""Steps of 50: in Strict mode a rank then waits 25 ms longer than the one before it."""


class Kind(Enum):
    """What a fault touches: at most one of each kind at a time on one host, or on the LAN."""

    PROCESS = "process"
    DEVICE = "device"
    LAN = "lan"
    SETTINGS = "settings"


@dataclass(frozen=True, slots=True)
class Fault:
    """What one word means to the plan and to the checker."""

    means: str
    kind: Kind
    shortest_s: float = 0.5
    longest_s: float = 4.0
    disables: bool = False
    """The host cannot hold the addresses meanwhile, or cannot be relied on to."""
    sick: bool = False
    """The LAN meanwhile promises nothing: members may not hear each other."""


FAULTS: dict[str, Fault] = {
    "kill": Fault("the sidecar gets SIGKILL and starts again later", Kind.PROCESS, disables=True),
    "kill-both": Fault("the sidecar and its guardian get SIGKILL", Kind.PROCESS, disables=True),
    "stop": Fault("the sidecar gets SIGSTOP", Kind.PROCESS, 0.01, 10.0, disables=True),
    "starve": Fault(
        "sidecar and guardian share a core with two processes of far higher priority",
        Kind.PROCESS,
        0.5,
        6.0,
        disables=True,
    ),
    "state-lost": Fault("the sidecar gets SIGKILL and loses its state directory", Kind.PROCESS, disables=True),
    "clock": Fault(
        "time.time jumps by up to a day and back, half of the time with a restart", Kind.PROCESS, disables=True
    ),
    "carrier": Fault("the link is down", Kind.DEVICE, 0.05, 3.0, disables=True),
    "unplug": Fault(
        "the interface is removed, and created again with another index", Kind.DEVICE, 0.2, 2.0, disables=True
    ),
    "address": Fault("another program deletes an address of the group", Kind.DEVICE, 0.0, 0.0),
    "device": Fault("another program removes the device of the virtual MAC", Kind.DEVICE, 0.0, 0.0, disables=True),
    "device-down": Fault("another program sets the device of the virtual MAC down", Kind.DEVICE, 0.0, 0.0),
    "refuse": Fault("the kernel removes the IPv6 address and refuses to add it again", Kind.DEVICE, disables=True),
    "links": Fault("other programs create and remove about 20 interfaces a second", Kind.DEVICE),
    "mtu": Fault("the MTU of the interface changes to a value from 1280 to 1500", Kind.DEVICE),
    "description": Fault(
        "the interface gets a description that is not UTF-8, has two lines, or looks like our mark", Kind.DEVICE
    ),
    "forged-report": Fault("a program, not the kernel, reports by netlink that the link is down", Kind.DEVICE),
    "pods": Fault("a bridge with a subnet, 20 pods and their routes come and go", Kind.DEVICE),
    "sysctls": Fault(
        "another program sets arp_ignore, arp_announce, rp_filter or forwarding of interface and device", Kind.DEVICE
    ),
    "no-arp": Fault(
        "net.ipv4.conf.all.arp_ignore is 8, so the host answers no ARP request", Kind.DEVICE, 2.0, 10.0, disables=True
    ),
    "bridge": Fault("the interface joins a bridge, which gets its address, and leaves it", Kind.DEVICE, disables=True),
    "own-address": Fault(
        "the host loses its own IPv4 address, as when a DHCP lease ends", Kind.DEVICE, 2.0, 10.0, disables=True
    ),
    "mac": Fault("the interface gets another MAC", Kind.DEVICE),
    "ruleset": Fault("a firewall flushes all rules of nftables while the sidecar runs", Kind.PROCESS, 0.0, 0.0),
    "loss": Fault("10 to 60 % of the frames from and to one host are lost", Kind.LAN, sick=True),
    "one-way": Fault("one host can only send, or only receive", Kind.LAN, sick=True),
    "partition": Fault("the hosts are split into two groups that cannot reach each other", Kind.LAN, 1.0, 6.0),
    "delay": Fault("frames from and to one host take up to 50 ms longer", Kind.LAN, sick=True),
    "reorder": Fault("each frame from and to one host takes 0 to 30 ms longer", Kind.LAN, sick=True),
    "duplicate": Fault("half of the frames from and to one host arrive twice", Kind.LAN),
    "intruder": Fault("a host outside the group adds the IPv4 address and announces it", Kind.LAN),
    "reload": Fault(
        "priorities, interval, addresses, detection or preemption change on every member", Kind.SETTINGS, 0.0, 0.0
    ),
    "key": Fault(
        "every member accepts a new key, then signs with it, and then drops the old one", Kind.SETTINGS, 0.6, 2.0
    ),
}
"""A group without a virtual MAC has no device, so `device`, `device-down` and `refuse` delete one of its addresses
instead.
"""
RESET_SYSCTLS = ("arp_ignore=0", "arp_announce=0", "rp_filter=1", "forwarding=1")
"""The strength of the fault `sysctls` chooses one of these."""
_BEYOND_THE_FENCE = ("arp_ignore=0", "stop", "starve", "kill-both")
"""A round gives a host at most one of these faults.

Only a running sidecar can restore arp_ignore. fencing/fence.py lists that among the limits of the fence.
"""


@dataclass(frozen=True, slots=True)
class Options:
    """What the command line decides."""

    seed: int
    hosts: tuple[int, int] = (3, 5)
    macs: tuple[str, ...] = ("virtual", "physical")
    modes: tuple[str, ...] = ("Strict",)
    words: tuple[str, ...] = tuple(FAULTS)


@dataclass(frozen=True, slots=True)
class Scenery:
    """The hosts of some rounds and how they are configured at first."""

    number: int
    hosts: int
    virtual_mac: bool
    mode: str
    interval_s: float
    preemption: bool


@dataclass(frozen=True, slots=True)
class Strike:
    """One fault, with its target, its start in seconds after the round began, its duration and its strength.

    The strength goes from 0 to 1, and each fault interprets it in its own way.
    """

    word: str
    victims: tuple[int, ...]
    at_s: float
    lasts_s: float
    strength: float


@dataclass(frozen=True, slots=True)
class Round:
    """The faults of one round, ordered by their start.

    The round ends when the last fault has ended and the hosts have had time to recover.
    """

    number: int
    strikes: tuple[Strike, ...]


def make_scenery(options: Options, number: int) -> Scenery:
    """The scene with this number: MAC modes take turns, everything else is drawn."""
    draw = random.Random(f"{options.seed}/scene/{number}")
    mode = options.modes[number // len(options.macs) % len(options.modes)]
    return Scenery(
        number=number,
        hosts=draw.randint(*options.hosts),
        virtual_mac=options.macs[number % len(options.macs)] == "virtual",
        mode=mode,
        interval_s=draw.choice(INTERVALS_S[mode]),
        preemption=draw.random() < 0.3,
    )


def pick(choices: tuple[str, ...], strength: float) -> str:
    """Return the variant of a fault that its strength selects."""
    return choices[int(strength * len(choices)) % len(choices)]


def make_round(options: Options, hosts: int, number: int) -> Round:
    """The round with this number. At least one host is spared by every fault that disables a host."""
    draw = random.Random(f"{options.seed}/round/{number}")
    order = [0, *draw.sample(range(1, hosts), hosts - 1)] if draw.random() < 0.7 else draw.sample(range(hosts), hosts)
    spared, strikes, taken = order[-1], list[Strike](), set[tuple[Kind, int] | tuple[Kind, int, str]]()
    for _ in range(draw.randint(1, MAX_FAULTS)):
        word = draw.choice(options.words)
        fault = FAULTS[word]
        victims = _victims(draw, word, hosts, [one for one in order if one != spared])
        places: set[tuple[Kind, int] | tuple[Kind, int, str]]
        places = (
            {(fault.kind, victim) for victim in victims}
            if fault.kind in (Kind.PROCESS, Kind.DEVICE)
            else {(fault.kind, -1)}
        )
        lasts_s = fault.shortest_s * (fault.longest_s / fault.shortest_s) ** draw.random() if fault.shortest_s else 0.0
        strike = Strike(
            word, victims, round(draw.uniform(FIRST_S, LAST_S), 3), round(lasts_s, 3), round(draw.random(), 4)
        )
        if (pick(RESET_SYSCTLS, strike.strength) if word == "sysctls" else word) in _BEYOND_THE_FENCE:
            places |= {(Kind.PROCESS, victim, "fence") for victim in victims}
        wires = {
            (Kind.DEVICE if fault.kind is Kind.LAN else Kind.LAN, victim, "wire")
            for victim in victims
            if _moves_wires(word)
        }
        if not (places | wires) & taken:
            taken |= places | {(fault.kind, victim, "wire") for victim in victims if _moves_wires(word)}
            strikes.append(strike)
    return Round(number, tuple(sorted(strikes, key=lambda strike: strike.at_s)))


def _moves_wires(word: str) -> bool:
    """Whether a fault needs the port of its victims to stay, or takes it away."""
    return word == "unplug" or (FAULTS[word].kind is Kind.LAN and word != "intruder")


def _victims(draw: random.Random, word: str, hosts: int, may_fall: list[int]) -> tuple[int, ...]:
    """One, mostly the one that answers; of a partition the hosts of one side; of what touches everybody, everybody."""
    if word in ("reload", "key", "intruder"):
        return tuple(range(hosts))
    if word == "partition":
        side = draw.sample(range(hosts), draw.randint(1, hosts - 1))
        return tuple(sorted(side))
    return (may_fall[0] if draw.random() < 0.6 else draw.choice(may_fall),)
