"""Measure what interruptions and the death of a host cost the clients of two plain hosts.

Run it with ``make bench-interruptions``. This checkout, another commit and keepalived each get their own labs, which
run side by side. All have their default timers and no preemption.
"""

import argparse
import os
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor, as_completed
from functools import partial
from pathlib import Path

from bench import results
from bench.host_variants import variants
from bench.interruptions import FAULTS, LEGEND, by_variant, lines
from bench.machine import machine
from lab.hosts import pair_events, pair_setups
from lab.hosts.namespace import LabError, become_root
from lab.hosts.network import Lab
from lab.hosts.pair_gateways import GATEWAYS
from lab.hosts.pair_programs import KeepalivedPair, KubecarpPair
from lab.released import LAST_RELEASE, unpack

PREVIOUS_RELEASE = LAST_RELEASE
CONTENDERS = ("kubecarp", "other", "keepalived")
DEATH = "a host dies"
_CABLE = "cable pulled"
_PRIMARY = "former primary wakes"
_STALLS = {
    f"{name} {length_s:g} s": partial(event, length_s=length_s)
    for name, event in (("pause", pair_events.pause), ("daemon hangs", pair_events.hung_daemon))
    for length_s in (0.4, 1, 2)
}
_FLAPS = {
    f"{count} flaps every {period_s} s": partial(pair_events.flapping_carrier, period_s=period_s, count=count)
    for period_s, count in ((8, 12), (2, 15))
}
EVENTS = {
    DEATH: pair_events.death,
    **{name: partial(pair_events.interruption, fault=fault) for name, fault in FAULTS.items()},
    **_STALLS,
    **_FLAPS,
    _CABLE: pair_events.pulled_cable,
    _PRIMARY: pair_events.former_primary_wakes,
}


def _apart(*events):
    return [[event] for event in events]


SETUPS = {
    "many addresses": (variants, _apart(DEATH, *FAULTS)),
    "Probe": (pair_setups.interchangeable, _apart(DEATH, "pause 1 s", *_FLAPS)),
    "default": (pair_setups.default, [[DEATH], [*_STALLS]]),
    "hook": (pair_setups.hooked, [[DEATH], [*_STALLS, _CABLE], *_apart(*_FLAPS)]),
    "imported": (pair_setups.imported, [[DEATH], [*_STALLS, _CABLE]]),
    **{f"gateway, {name}": (setup, [["pause 1 s"]]) for name, setup in GATEWAYS.items()},
    "database": (pair_setups.database, [[_PRIMARY]]),
}
"""How each setup starts, and the events of each of its labs. Events share a lab only if they should move no address,
because a master does not return often."""
_START_GAP_S = 0.7
"""The time between the starts of the first labs, which would otherwise compete for the processors."""
_LEGEND = f"""\
{LEGEND}
The setup with *many addresses* has both MACs, both families and both masters. In all others, the master is hit. With a
*hook*, and in the *imported* group, a script starts and stops the server. A *flap* is a second without carrier. The
runs spread their faults evenly over the advertisement interval, at the same points for each program.
"""


def measure(setup, events, program, phase):
    """Return the result of one run of each event."""
    start, _ = SETUPS[setup]
    if start is variants:
        start = partial(variants, resets_at_once=events == [DEATH])
    found = {}
    with Lab.simple(2) as lab:
        site = start(lab, program)
        names = site.addresses if isinstance(site.addresses, dict) else None
        masters = {address: lab[name].name for name in "ab" for address in lab[name].held_addresses()}
        victim = site.master().name
        for event in events:
            counts = EVENTS[event](site, phase)
            found[event] = by_variant(counts, names, masters, victim) if names else [("", *counts.values())]
    return found


def table(document):
    found = document["found"]
    rows = [line for row in found for program, runs in found[row].items() for line in lines(row, program, runs)]
    return f"{_LEGEND}\n{results.markdown(['what happens', 'program', 'result'], rows)}"


def _parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="of each row (default 5)")
    parser.add_argument("--jobs", type=int, default=20, help="labs at the same time; half for deaths (default 20)")
    parser.add_argument("--only", action="append", choices=list(EVENTS), help="this event alone (repeatable)")
    parser.add_argument("--setup", action="append", choices=list(SETUPS), help="this setup alone (repeatable)")
    parser.add_argument("--contender", action="append", choices=CONTENDERS, help="this program (repeatable)")
    parser.add_argument(
        "--other", default=PREVIOUS_RELEASE, metavar="COMMIT", help="the contender 'other' (default: the last release)"
    )
    return parser.parse_args()


def _programs(arguments, folder):
    """Return the chosen programs by their names in the table."""
    chosen = arguments.contender or CONTENDERS
    programs = {"kubecarp": KubecarpPair()} if "kubecarp" in chosen else {}
    if "other" in chosen:
        programs[f"kubecarp {arguments.other}"] = KubecarpPair(unpack(arguments.other, folder) / "sidecar")
    if "keepalived" in chosen:
        programs["keepalived"] = KeepalivedPair()
    return programs


def _labs(arguments):
    """Return the setup and the events of each lab that one program needs for one run."""
    wanted = arguments.only or EVENTS
    labs = [(setup, events) for setup in arguments.setup or SETUPS for events in SETUPS[setup][1]]
    return [(setup, chosen) for setup, events in labs if (chosen := [event for event in events if event in wanted])]


def _run(labs, programs, runs, jobs, document):
    """Add the results of these labs to the document. Each run has all labs, so every program meets the same load."""
    with ProcessPoolExecutor(jobs) as pool:
        futures = {}
        for run in range(runs):
            for setup, events in sorted(labs, key=lambda lab: lab[1][0] not in _FLAPS):  # The longest go first.
                for name, program in programs.items():
                    futures[pool.submit(measure, setup, events, program, (run + 0.5) / runs)] = setup, events, name
                    time.sleep(_START_GAP_S if len(futures) < jobs else 0)
        for future in as_completed(futures):
            setup, events, name = futures[future]
            try:
                for event, counts in future.result().items():
                    document["found"][f"{setup}: {event}"][name].append(counts)
            except (LabError, OSError) as error:
                document["failed"] += 1
                print(f"{setup}: {', '.join(events)}: a run of {name} failed: {str(error)[:400]}", file=sys.stderr)
            document["highest load"] = max(document["highest load"], round(os.getloadavg()[0], 1))
            results.save("interruptions", document, table)


def main():
    arguments = _parse()
    become_root()
    labs = _labs(arguments)
    with tempfile.TemporaryDirectory() as folder:
        programs = _programs(arguments, Path(folder))
        found = {f"{setup}: {event}": {name: [] for name in programs} for setup, events in labs for event in events}
        document = {"machine": machine("make bench-interruptions"), "highest load": 0, "failed": 0, "found": found}
        # The figures of a death are times, which need a quieter machine than counts do.
        deaths = [lab for lab in labs if lab[1] == [DEATH]]
        _run(deaths, programs, arguments.runs, max(1, arguments.jobs // 2), document)
        _run([lab for lab in labs if lab not in deaths], programs, arguments.runs, arguments.jobs, document)
    print(f"{table(document)}\nThe highest load was {document['highest load']}.")
    if document["failed"]:
        sys.exit(f"{document['failed']} labs failed, and their runs are not in the table")


if __name__ == "__main__":
    main()
