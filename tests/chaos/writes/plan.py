"""Lists the setups and the faults of a pair whose servers store data. It does no I/O."""

import random

from chaos.connections.plan import LONG_S, MAX_FAULTS, SHORT_S, Step

SETUPS = {
    "pair": "both servers accept writes, and a check tests their port",
    "primary": "a check tests the role, and the replica is promoted while the primary is away for long",
}
FAULTS = ("pause", "cut", "hang", "link-down", "flap", "switch-restart", "handover", "death")
"""The words of ``chaos.connections.plan``. The handover is a stop of the daemon, which keepalived has too."""
LAST_FAULTS = ("handover", "death")
"""These leave only one host."""


def make_round(seed, number, faults=FAULTS):
    """Return the setup and the steps of the round with this number."""
    draw = random.Random(f"{seed}/writes/{number}")
    steps = []
    for fault in draw.choices(faults, k=draw.randint(1, MAX_FAULTS)):
        lasts_s = draw.uniform(*draw.choice([SHORT_S, SHORT_S, LONG_S]))
        steps.append(Step(fault, draw.choice(["master", "master", "backup"]), round(lasts_s, 2)))
        if fault in LAST_FAULTS:
            break
    return list(SETUPS)[number % len(SETUPS)], tuple(steps)
