"""What the benchmarks of interruptions share on hosts and in a cluster: the faults and the report.

Many addresses, the *variants*, can differ in their settings and their master. All have clients at the same time, so one
fault of one host, the *victim*, measures all of them.
"""

import statistics
from collections import Counter
from functools import partial

from lab.hosts.short_faults import cut, lose_carrier, pause, restart_switch
from lab.traffic.losses import CONNECT_S, DEATH_S
from lab.traffic.mixed_clients import BUSY, EACH, LONG, LONG_S, LOW_RATES, PATIENCE_S, RATES, SHORT

LEGEND = f"""\
Each address has {EACH} idle connections, and {EACH} busy ones that ask every {BUSY.gap_s:g} s. Its clients also keep
opening short connections, and long ones of {LONG_S:g} s: {LOW_RATES[SHORT]} and {LOW_RATES[LONG]} a second, or
{RATES[SHORT]} and {RATES[LONG]} if it is the only address. *Older* connections had an answer before the fault. *New*
ones were opened during it or soon after it, and give up after {PATIENCE_S:g} s without an answer.

A *cut* port passes nothing but keeps its carrier. In a *pause*, the host's programs stand still too. Counts are
sums of all runs. Times are those of the slowest client, as the median and (the maximum) of the runs. *Over* means that
a client was still waiting: for a reset after {DEATH_S:g} s, or for a new connection after {CONNECT_S:g} s. A variant
has a line of its own only if it lost a connection.
"""
FAULTS = {
    **{f"cut {length_s:g} s": partial(cut, length_s=length_s) for length_s in (0.4, 1, 2)},
    **{f"pause {length_s:g} s": partial(pause, length_s=length_s) for length_s in (0.4, 1, 2)},
    "no carrier 1 s": partial(lose_carrier, length_s=1),
    "switch restarts 30 s": partial(restart_switch, length_s=30),
}
"""Each takes the lab and the victim, and returns when the interruption is over."""


def by_variant(counts, names, masters, victim):
    """Return pairs of a variant and its counts. ``names`` and ``masters`` have an entry for each address."""
    return [
        (f"{names[address]}, IPv{6 if ':' in address else 4}, {_role(masters[address], victim)} is hit", one)
        for address, one in counts.items()
    ]


def _role(master, victim):
    return "the master" if master == victim else "a backup"


def lines(row, program, runs):
    """Return the lines of the report for one row. Each of the ``runs`` is a result of ``by_variant``."""
    variants = sorted({variant for run in runs for variant, _ in run})
    found = [(row, program, result([[one for _, one in run] for run in runs]))] if runs else []
    for variant in variants:
        own = [counts for run in runs if (counts := [one for name, one in run if name == variant])]
        if len(variants) > 1 and any(one["lost"] or one.get("new lost") for run in own for one in run):
            found.append((f"{row}: {variant}", program, result(own)))
    return found


def result(runs):
    """Describe the counts of some addresses in some runs."""

    def total(name):
        return sum(one.get(name, 0) for run in runs for one in run)

    new = f" and {total('new lost')} of {total('new')} new" if total("new") else ""
    texts = [f"lost {total('lost')} of {total('of')} older{new} in {len(runs)} runs"]
    texts += [f"{name} {total(name)}" for name in ("refused", "lost before the fault") if total(name)]
    sums = Counter()
    for run in runs:
        for one in run:
            sums.update(one.get("sums", {}))
    texts += [f"{name} {number}" for name, number in sums.items()]
    if total("with a living server"):
        texts.append(f"with a living server {total('lost with a living server')} of {total('with a living server')}")
    for name in sorted({name for run in runs for one in run for name in one.get("waits s", ())}):
        each = ([one["waits s"][name] for one in run if name in one.get("waits s", ())] for run in runs)
        slowest = [max(times) for times in each if times]
        bound = "over " if max(slowest) in (DEATH_S, CONNECT_S) else ""
        texts.append(f"{name} {bound}{statistics.median(slowest):.2f} s ({max(slowest):.2f} s)")
    return ", ".join(texts)
