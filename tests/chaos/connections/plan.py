"""Generates from a seed the setup and the faults of a round with connections. It does no I/O."""

__all__ = ["FAULTS", "SETUPS", "Plan", "Setup", "Step", "make_plan"]

import random
from typing import NamedTuple


class Setup(NamedTuple):
    """What runs behind the virtual IPs."""

    has_pods: bool = True
    """Whether the servers have namespaces of their own, behind destination NAT."""
    policy: str = ""
    """The traffic policy of a Service. It is empty on plain hosts, which have no detour."""
    is_spread: bool = False
    has_affinity: bool = False
    is_gateway: bool = False
    has_egress: bool = False
    """Whether the pods also connect to a server outside, which admits only the virtual IPs."""


SETUPS = {
    "hosts": Setup(has_pods=False),
    "cluster": Setup(policy="Cluster"),
    "gateway": Setup(has_pods=False, is_gateway=True),
    "local": Setup(policy="Local"),
    "spread-cluster": Setup(policy="Cluster", is_spread=True),
    "containers": Setup(),
    "affinity": Setup(policy="Cluster", has_affinity=True),
    "spread-local": Setup(policy="Local", is_spread=True),
    "egress": Setup(policy="Local", has_egress=True),
    "spread-egress": Setup(policy="Cluster", is_spread=True, has_egress=True),
}
FAULTS = {
    "handover": "the master hands its addresses over, up to three times in a row",
    "demotion": "the master is demoted for a while",
    "restart": "the sidecar and the detour of a host get SIGTERM and start again",
    "crash": "a sidecar gets SIGKILL, and its guardian starts it again",
    "cut": "the switch port of a host passes nothing",
    "link-down": "a host loses its carrier",
    "cut-pair": "two hosts cannot reach each other, but all others reach both",
    "cut-client": "the switch port of the outside client passes nothing",
    "reboot": "a host loses power and boots",
    "death": "a host loses power, which ends the round",
    "drain": "the master is demoted, and later it reboots or dies",
}
SHORT_S = (0.2, 1.5)
LONG_S = (6.0, 7.0)
"""A fault is clearly shorter or clearly longer than ``reset_after``, so that only one outcome is right."""
MAX_FAULTS = 3


class Step(NamedTuple):
    """One fault. Its victim is a role, because the plan cannot know where the addresses will be."""

    fault: str
    victim: str = "master"
    """``master``, ``backup`` or ``drained``."""
    lasts_s: float = 0.0
    choice: int = 0
    """Selects one of two hosts, where either would do."""


class Plan(NamedTuple):
    """One round. It starts with new hosts, so it does not depend on earlier rounds."""

    number: int
    setup: str
    steps: tuple[Step, ...]
    virtual_mac: bool = True
    preemption: bool = False


def make_plan(seed, number, setups=tuple(SETUPS), faults=tuple(FAULTS), macs=("virtual", "physical")):
    """Return the round with this number. The setups take turns, and everything else is drawn."""
    draw = random.Random(f"{seed}/connections/{number}")

    def step(fault, victim):
        lasts_s = draw.uniform(*draw.choice([SHORT_S, LONG_S]))
        return Step(fault, victim, round(lasts_s, 2), draw.randrange(2))

    steps = []
    for fault in draw.choices(faults, k=draw.randint(1, MAX_FAULTS)):
        if fault == "handover":
            steps += [step(fault, "master") for _ in range(draw.randint(1, 3))]
        elif fault == "drain":
            steps.append(step(fault, "master"))
            steps += [step("handover", "master") for _ in range(draw.randint(0, 1))]
            steps.append(step(draw.choice(["death", "reboot"]), "drained"))
        else:
            steps.append(step(fault, "master" if fault == "demotion" else draw.choice(["master", "backup"])))
        if steps[-1].fault == "death":
            break
    return Plan(number, setups[number % len(setups)], tuple(steps), draw.choice(macs) == "virtual", draw.random() < 0.4)
