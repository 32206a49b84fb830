"""Lists the cells of the sweep. A *cell* is one setup with some traits, and one fault. This module does no I/O."""

import itertools
import random
from collections import defaultdict
from typing import NamedTuple

from chaos.connections.plan import BLINK_S, FAULTS, FAULTS_OF_SWEEP, SETUPS, Step
from chaos.sweep.settings import OWN_SETUPS, OWN_SETUPS_OF_CHECKS
from chaos.writes import plan as writes

LAYERS = ("virtual", "real", "spread", "writes")
FAULTS_OF_SPREAD = {
    "replaced-pod": "a node's pod is replaced while clients reuse their ports",
    "flush": "a node loses the rules of kube-proxy for a while",
    "stale-proxy": "a node's kube-proxy does not learn that its pod was replaced",
}
FAULTS_OF_NEIGHBOR = {
    "lost-frames": "a fifth of the members' frames is lost",
    "late-port": "the members start behind switch ports that do not forward yet",
    "slow-neighbor": "the neighbor answers ARP late",
    "neighbor-reboots": "the neighbor is silent for a while",
}
"""In the setup ``neighbor``, the group has the address of another machine by mistake."""
TRAITS = {
    "interface-mac": "the group uses the MAC of the interface, and not a virtual one",
    "preemption": "the best member takes the address back",
    "check": "the group has a health check",
    "hook": "a hook starts and stops the server",
    "sync": "the group is in a sync group with a group in a second network",
    "imported": "the groups come from `carp-sidecar import` of a keepalived.conf",
    "three": "there are three members instead of two",
    "quiet": "no client sends anything, except for a few requests after the fault has begun",
    "delay": "preemption, if it is on, has a delay",
    "network-check": "the group has a health check that needs the network, and counts its first failure",
    "router": "the default gateway answers probes, as it always does on real kernels",
    "ipv6": "the clients use IPv6; on real kernels, half of them always do",
}
VIRTUAL_TRAITS = {"router", "ipv6"}
OLD_MEMBERS = {"old-master": "a", "old-backup": "b"}
"""With one of these traits, that member runs the last release. They need real kernels."""
DRAINING = "drain_for"
"""With this trait, the group drains. It needs real kernels."""
_DRAINING_SETUPS = ({"three"}, {"interface-mac", "preemption", "check"})
_MIXED_SETUPS = ({"check"}, {"preemption", "hook", "sync"})
_BESIDE_A_SETTING = ({"check", "network-check", "router"}, {"interface-mac", "preemption", "check", "hook"})
"""The traits of the two setups that each setting of ``settings.py`` has."""
_REAL_SETUPS = {
    "hosts": {"interface-mac", "hook", "sync", "imported", "quiet"},
    "gateway": {"interface-mac", "check", "hook", "imported", "three", "quiet", "network-check"},
    "masquerade": {"interface-mac", "check", "delay", "network-check"},
    "port-forward": {"interface-mac", "preemption", "hook", "three", "delay"},
    "firewall": {"interface-mac", "preemption", "check", "sync", "quiet"},
}
"""Each setup runs once with these traits, and once with all others. That covers every pair."""

AGE_S = 31.0
"""How long the members run before the fault. For its first 30 s, a backup doubts its own network."""
DELAY_S = 6
"""The preemption delay. It ends while the clients are still watched."""
AFTER_S = 9.0
"""For how long the clients are watched at least after a fault has ended."""
SHORT_S = 1.0
LONG_S = 8.0
ASK_AFTER_S = 0.5
"""This long after a fault has begun, some clients that were silent send a request."""
_WITHOUT_LENGTH = ("handover", "drain", "restart", "crash", "death")
_ONLY_LONG = ("no-multicast", "cut-adverts", "cut-rack", "cut-client", "blocked-port", "service-down")
_LENGTHS_S = {
    **dict.fromkeys(_WITHOUT_LENGTH, (0.0,)),
    **dict.fromkeys(_ONLY_LONG, (LONG_S,)),
    "flap": (SHORT_S,),
    "ten-flaps": (SHORT_S,),
    "slow-port": (30.0, 2.0),
    "uplink-down": (BLINK_S, SHORT_S, LONG_S),
    "link-down": (BLINK_S, SHORT_S, LONG_S),
}
_ONLY_MASTER = ("handover", "drain", "demotion", "switch-restart", "cut-all", "cut-client", "cut-pair")
_VICTIMS = {**dict.fromkeys((*_ONLY_MASTER, "ten-flaps"), ("master",)), "cut-rack": ("backup",)}
_COMMON_STEPS = (
    Step("death"),
    Step("pause", "master", SHORT_S),
    Step("link-down", "master", SHORT_S),
    Step("interface-down", "master", SHORT_S),
    Step("blocked-port", "backup", LONG_S),
    Step("pause", "master", LONG_S, service="fails"),
    Step("slow-port", "master", 2.0),
    Step("ten-flaps", "master", SHORT_S),
)
"""The virtual clock has no gateways, so they meet every fault on real kernels. Servers meet only these there."""
_NEIGHBOR_STEPS = (
    Step("lost-frames", "", 60.0),
    Step("late-port", "", 2.0),
    Step("late-port", "", 30.0),
    Step("slow-neighbor", "", 0.4),
    Step("neighbor-reboots", "", 6.0),
)
_MIXED_STEPS = (Step("handover"), Step("death"), Step("link-down", "master", SHORT_S), Step("flap", "master", SHORT_S))


class Cell(NamedTuple):
    """What one play of the sweep sets up and does."""

    layer: str
    setup: str
    traits: frozenset[str]
    step: Step

    @property
    def name(self):
        """A name such as ``real/masquerade+check/pause,master,8s``."""
        step = self.step
        setup = [self.setup, *(trait for trait in TRAITS if trait in self.traits)]
        setup += sorted(self.traits - TRAITS.keys())
        fault = [step.fault, step.victim, step.lasts_s and f"{step.lasts_s:g}s", step.service]
        return f"{self.layer}/{'+'.join(setup)}/{','.join(filter(None, fault))}"

    @property
    def members(self):
        """The names of the members, the best first."""
        return "abc" if "three" in self.traits else "ab"

    @property
    def has_advert_network(self):
        """Whether the members have a second interface for their adverts."""
        return self.step.fault == "cut-adverts" or "advert_interface" in self.traits


def all_cells():
    """Return the cells of plain hosts."""
    cells = [_cell("virtual", "hosts", traits, step) for traits in _virtual_traits() for step in _virtual_steps()]
    for setting, traits in itertools.product(OWN_SETUPS | OWN_SETUPS_OF_CHECKS, _BESIDE_A_SETTING):
        cells += [_cell("virtual", "hosts", traits | {setting}, step) for step in (Step("handover"), *_COMMON_STEPS)]
    for traits in (), ("interface-mac",), ("ipv6",), ("interface-mac", "ipv6"):
        cells += [Cell("virtual", "neighbor", frozenset(traits), step) for step in _NEIGHBOR_STEPS]
    for step in _real_steps():
        for setup, traits in _REAL_SETUPS.items():
            if SETUPS[setup].gateway or step in _COMMON_STEPS:
                others = TRAITS.keys() - VIRTUAL_TRAITS - traits
                cells += [_cell("real", setup, one, step) for one in (traits, others)]
        if step.fault != "uplink-down":  # It needs a sync group, which does not drain.
            cells += [_cell("real", "hosts", traits | {DRAINING}, step) for traits in _DRAINING_SETUPS]
    for old, traits in itertools.product(OLD_MEMBERS, _MIXED_SETUPS):
        cells += [_cell("real", "hosts", traits | {old}, step) for step in _MIXED_STEPS]
    return cells


def spread_cells():
    """Return the cells that are compared with the same Service without spread, and not with a release."""
    return [
        Cell("spread", policy, frozenset(["three"]), Step(fault, victim))
        for policy in ("cluster", "local")
        for fault in FAULTS_OF_SPREAD
        for victim in ("master", "backup")
    ]


def write_cells():
    """Return the cells whose servers store data. They are compared with keepalived, and not with a release."""
    steps = [step for fault in writes.FAULTS for step in _variants(fault)]
    return [Cell("writes", setup, frozenset(), step) for setup in writes.SETUPS for step in steps]


def named(names):
    """Return the cells with these names."""
    return [cell for cell in all_cells() + spread_cells() + write_cells() if cell.name in names]


def sample(seed):
    """Return one virtual cell for each fault and each state of the service. The seed draws the rest."""
    alike = defaultdict(list)
    for cell in all_cells():
        if cell.layer == "virtual":
            alike[cell.step.fault, cell.step.service].append(cell)
    return [random.Random(f"{seed}/{key}").choice(cells) for key, cells in alike.items()]


def _cell(layer, setup, traits, step):
    """Return a cell that also has the traits without which its fault would have no effect."""
    if step.service:
        traits = traits | {"check"}
    if step.fault == "uplink-down":
        traits = traits | {"sync"}
    return Cell(layer, setup, frozenset(traits), step)


def _virtual_traits():
    """Return sets in which any three traits occur in all eight combinations: the rows of a Hadamard design."""
    return [
        {trait for place, trait in enumerate(TRAITS) if (place & row).bit_count() % 2 == parity}
        for row in range(2 ** (len(TRAITS) - 1).bit_length())
        for parity in (0, 1)
    ]


def _variants(fault):
    """Return a fault with each victim, and for the master with each length. The most severe variant is the last."""
    lengths_s = _LENGTHS_S.get(fault, (SHORT_S, LONG_S))
    return [
        Step(fault, victim, lasts_s, service="fails" if fault == "service-down" else "")
        for victim in _VICTIMS.get(fault, ("backup", "master"))
        for lasts_s in (lengths_s if victim == "master" else lengths_s[-1:])
    ]


def _virtual_steps():
    steps = [step for fault in FAULTS | FAULTS_OF_SWEEP for step in _variants(fault)]
    steps.append(Step("service-down", "master", LONG_S, service="hangs"))
    for fault in ("pause", "link-down"):
        for service in ("fails", "hangs"):
            steps += [Step(fault, "master", lasts_s, service=service) for lasts_s in (SHORT_S, LONG_S)]
    steps.append(Step("reboot", "master", LONG_S, service="fails"))
    return steps


def _real_steps():
    common = {step.fault for step in _COMMON_STEPS}
    severe = [_variants(fault)[-1] for fault in FAULTS | FAULTS_OF_SWEEP if fault not in common]
    return [*_COMMON_STEPS, *severe, Step("uplink-down", "master", BLINK_S)]
