"""Prints as JSON how many groups move when their master pauses for a moment, on the virtual clock.

The part ``pauses`` of ``make bench-costs`` runs this module with the sources of two releases.
"""

import json
import logging
import tempfile
from pathlib import Path

from lab.hosts.sidecar import group
from virtual.world import World

_VHIDS = {"4 groups": (1, 6, 11, 16), "12 groups": range(1, 13)}
"""One of five nodes may have the first of these sets."""
_PAUSES_S = (0.1, 0.15)
_INTERVAL_S = 0.2
_TRIES = 20
"""They begin at evenly spaced points between two adverts."""


def count_takeovers(vhids, pause_s, number):
    """Pause the master of all groups, of which every fourth has IPv6."""
    addresses = [f"fd77::{101 + place}" if place % 4 == 3 else f"10.77.0.{100 + place}" for place in range(len(vhids))]
    with tempfile.TemporaryDirectory(prefix="kubecarp-bench-") as folder, World(Path(folder), number) as world:
        for rank, host in enumerate(world.add_hosts(3)):
            places = zip(vhids, addresses, strict=True)
            host.configure(*(group(f"g{vhid}", vhid, addresses=[one], advskew=16 * rank) for vhid, one in places))
        master, *backups = world.start_in_order(*world.hosts)
        world.run(_INTERVAL_S * (1 + number / _TRIES) - world.now % _INTERVAL_S + 0.001)
        master.cut()
        master.freeze(pause_s)
        world.run(pause_s - 1e-6)
        master.heal()
        world.run(0.6)
        return sum(len(host.takeovers()) for host in backups)


def main():
    logging.getLogger("carp_sidecar").propagate = False
    moved = {}
    for title, vhids in _VHIDS.items():
        for pause_s in _PAUSES_S:
            total = sum(count_takeovers(vhids, pause_s, number) for number in range(_TRIES))
            moved[f"{title}, a pause of {pause_s:g} s"] = f"{total} of {_TRIES * len(vhids)}"
    print(json.dumps(moved))


if __name__ == "__main__":
    main()
