"""Causes random faults on hosts that share addresses, and checks addresses and connections.

Each host is a network namespace. A run has three parts, which share its time.

In the part "addresses", a checker asks for each address every 5 ms, by ARP
or neighbor discovery. A round has one to three faults, which may overlap. After six
rounds, new hosts start with other settings. The same seed causes the same faults at
the same moments, but the hosts may react a little differently.

A run ends with exit code 1 if
  - two hosts answer, or none, for longer than tests/chaos/bounds.py allows,
  - a master that no fault touched stops answering, or the group does not heal,
  - a sidecar ends unasked or logs an error, or
  - a process, address, device or nftables rule remains after SIGTERM.

Each side of a partition is evaluated alone. While packets are lost, late or pass in one
direction only, two masters are allowed.

In the part "connections", each round starts three new hosts in one of the setups. Clients
outside and on the members connect before each fault, in IPv4 and IPv6. The run fails if a
client hangs, is reset before a host that it depends on has been away for reset_after, or
loses a connection that one of two twins keeps: a group with reset_after = "Never", and an
address that never moves. A connection to a spread address, and a pod's egress connection,
have to survive as long as the pod's node.
A further client keeps opening connections, also during the faults. With a hook, a pause,
a cut or a hung sidecar of up to 2 s must cost none of them, and run no hook.
Without a hook, a pause of up to 2 s must cost a server none of those that open during it.
With drain_for, planned moves must cost none, also with policy routing and reused ports.
Such a round is played again without the setting, and must not have more failed requests.
rules.py and elections.py in tests/chaos/connections have the rules. Time limits grow by the
time for which the programs had to wait for a processor.

In the part "writes", an application writes to a pair with the default settings, and to a pair
with keepalived in the same seconds. Both count the writes that a host has confirmed while it
was not the master. The run fails if kubecarp has more of them.

The report is in build/chaos, with a diagram of each round. A round with a violation
also leaves its timeline, its packets and the logs there.

--sweep is not random. It plays every setup of plain hosts against every single fault, with
the checkout and with the previous release. Each such pair is a cell, and the run fails if
one has a longer outage or hang, or more lost connections or calls of hooks. It
stores each result in build/chaos/sweep, and plays only what is missing there.
"""

import argparse
import fnmatch
import itertools
import multiprocessing
import random
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent import futures
from pathlib import Path
from typing import Any

from bench.bar import Bar
from chaos import report
from chaos.connections import plan as connections
from chaos.connections.compare import play_all
from chaos.plan import FAULTS, ROUNDS_OF_A_SCENE, Options, make_round, make_scenery
from chaos.scene import Scene
from chaos.sweep.cells import (
    FAULTS_OF_NEIGHBOR,
    FAULTS_OF_SPREAD,
    OLD_MEMBERS,
    TRAITS,
    all_cells,
    spread_cells,
    write_cells,
)
from chaos.sweep.run import sweep
from chaos.writes import plan as writes
from chaos.writes.compare import play_both
from lab.hosts.namespace import LabError, become_root
from lab.hosts.sidecar import SOURCES
from lab.released import LAST_RELEASE, unpack

OUTPUT = Path("build/chaos")
PARTS = {"addresses": FAULTS, "connections": connections.FAULTS, "writes": writes.FAULTS}


def main() -> int:
    """0 without a violation, 1 with one, 130 after Ctrl-C; a report in any case."""
    asked = _arguments()
    become_root()
    asked.output.mkdir(parents=True, exist_ok=True)
    if asked.sweep:
        compared = (asked.compare or LAST_RELEASE).split(",")
        return sweep(asked.cells, asked.release, compared, asked.output, asked.jobs)
    parts = ",".join(asked.parts)
    again = f"--seed {asked.seed} --minutes {asked.minutes:g} --parts {parts}{_settings(asked)}"
    print(f"seed {asked.seed}; again: make chaos ARGS='{again}'", flush=True)
    started_s = time.monotonic()
    for_s = asked.minutes * 60 / len(asked.parts)
    rounds: list[dict[str, Any]] = []
    ends: list[str] = []
    code = 0
    try:
        with Bar(asked.minutes * 60) as bar:
            if "connections" in asked.parts:
                _play_connections(asked, for_s, rounds, bar)
            if "writes" in asked.parts:
                _play_writes(asked, for_s, rounds, bar)
            if "addresses" in asked.parts:
                play(
                    _options(asked, "addresses"), for_s, asked.output, (rounds, ends), bar.show, bar.advance, asked.only
                )
    except KeyboardInterrupt:
        code = 130
    except LabError as error:
        ends.append(f"the lab: {error}")
    finally:  # what was seen so far is told, whatever ends the run
        minutes = (time.monotonic() - started_s) / 60
        ends += report.ineffective(rounds)
        report.write(asked.output, "make chaos", asked.seed, minutes, rounds, ends)
    wrong = report.failures(rounds, ends)
    for message in wrong:
        print(message)
    for one in rounds:
        if one["violations"] or one["errors"]:
            again = f"--parts {report.part_of(one)} --replay {asked.seed}:{one['round']}{_settings(asked)}"
            print(f"again, this round alone: make chaos ARGS='{again}'")
    print(f"{len(rounds)} rounds, {len(wrong)} violations; {asked.output}/chaos.md")
    return code or (1 if wrong else 0)


def _arguments() -> argparse.Namespace:
    """Parse the command line. ``parts`` becomes the list of those parts that the other options apply to."""
    parser = _parser()
    asked = parser.parse_args()
    if asked.sweep:
        return _sweep_arguments(parser, asked)
    if asked.cells:
        parser.error("--cells needs --sweep")
    asked.jobs = asked.jobs or 1
    for option in ("parts", "setups", "faults"):
        known = parser.get_default(option).split(",")
        if unknown := [word for word in getattr(asked, option).split(",") if word not in known]:
            parser.error(f"--{option} has no {', '.join(unknown)}; choose from {', '.join(known)}")
    seed, _, only = (asked.replay or str(asked.seed)).partition(":")
    asked.seed = int(seed)
    asked.only = int(only) if only else None
    possible = ["connections", "writes"] if asked.release else PARTS
    if asked.compare or asked.mixed:
        possible = ["connections"]
    asked.parts = [part for part in asked.parts.split(",") if part in possible and _options(asked, part).words]
    if not asked.parts:
        parser.error("no part fits --parts, --faults and the commits together; leave one of them out")
    return asked


def _sweep_arguments(parser: argparse.ArgumentParser, asked: argparse.Namespace) -> argparse.Namespace:
    """Replace the patterns in ``cells`` by the cells that they select."""
    for option in ("seed", "minutes", "parts", "setups", "faults", "mixed", "hosts", "mac", "mode", "replay"):
        if getattr(asked, option) != parser.get_default(option):
            parser.error(f"--{option} does not apply to --sweep; select with --cells")
    patterns = asked.cells or ["*"]
    cells = all_cells() + spread_cells() + write_cells()
    asked.cells = [cell for cell in cells if any(fnmatch.fnmatch(cell.name, f"*{one}*") for one in patterns)]
    if not asked.cells:
        parser.error(f"--cells selects nothing; the name of a cell looks like {cells[-1].name}")
    return asked


def _options(asked: argparse.Namespace, part: str) -> Options:
    low, _, high = asked.hosts.partition("..")
    return Options(
        seed=asked.seed,
        hosts=(int(low), int(high or low)),
        macs=("virtual", "physical") if asked.mac == "both" else (asked.mac,),
        modes=tuple(asked.mode.split(",")),
        words=tuple(word for word in asked.faults.split(",") if word in PARTS[part]),
    )


def _settings(asked: argparse.Namespace) -> str:
    """Return the options that a replay needs, each with a space before it."""
    names = ("hosts", "mac", "mode", "faults", "setups", "release", "compare", "mixed")
    values = {name: getattr(asked, name) for name in names}
    return "".join(f" --{name} {value}" for name, value in values.items() if value != _parser().get_default(name))


def _play_connections(asked: argparse.Namespace, for_s: float, rounds: list[dict[str, Any]], bar: Bar) -> None:
    """Like ``play``, for the part "connections"."""
    options = _options(asked, "connections")
    ends_s = time.monotonic() + for_s
    with tempfile.TemporaryDirectory(prefix="kubecarp-chaos-") as folder:
        commits = (asked.release, asked.compare, asked.mixed)
        release, compared, mixed = (commit and unpack(commit, Path(folder)) / "sidecar" for commit in commits)
        setups = asked.setups.split(",")
        numbers = itertools.count() if asked.only is None else iter([asked.only])
        running: set[futures.Future[dict[str, Any]]] = set()
        with futures.ProcessPoolExecutor(asked.jobs, multiprocessing.get_context("spawn")) as pool:
            while True:
                began_s = time.monotonic()
                free = asked.jobs - len(running) if began_s < ends_s or not rounds else 0
                for number in itertools.islice(numbers, free):
                    plan = connections.make_plan(asked.seed, number, setups, options.words, options.macs)
                    faults = ", ".join(step.fault for step in plan.steps)
                    bar.show(f"round {number}, {plan.setup}, {len(report.failures(rounds, []))} violations: {faults}")
                    running.add(pool.submit(play_all, plan, asked.output, release or SOURCES, compared, mixed))
                if not running:
                    return
                done, running = futures.wait(running, return_when=futures.FIRST_COMPLETED)
                rounds += [one.result() for one in done]
                bar.advance(time.monotonic() - began_s)


def _play_writes(asked: argparse.Namespace, for_s: float, rounds: list[dict[str, Any]], bar: Bar) -> None:
    """Like ``play``, for the part "writes"."""
    ends_s = time.monotonic() + for_s
    with tempfile.TemporaryDirectory(prefix="kubecarp-chaos-") as folder:
        sources = unpack(asked.release, Path(folder)) / "sidecar" if asked.release else SOURCES
        for number in itertools.count() if asked.only is None else [asked.only]:
            began_s = time.monotonic()
            setup, steps = writes.make_round(asked.seed, number, _options(asked, "writes").words)
            bar.show(f"round {number}, writes to a {setup}: {', '.join(step.fault for step in steps)}")
            rounds.append(play_both(number, setup, steps, sources))
            bar.advance(time.monotonic() - began_s)
            if time.monotonic() >= ends_s:
                return


def play(
    options: Options,
    for_s: float,
    keep: Path,
    found: tuple[list[dict[str, Any]], list[str]],
    show: Callable[[str], None] = lambda _: None,
    advance: Callable[[float], None] = lambda _: None,
    only: int | None = None,
    bug: str = "none",
) -> None:
    """Runs rounds until the time is over, but at least one, or else just the round ``only``.

    Appends the results of the rounds, and the errors at the end of each scene, to ``found``.
    """
    rounds, ends = found
    started_s = time.monotonic()
    number = only or 0
    while True:
        scenery = make_scenery(options, number // ROUNDS_OF_A_SCENE)
        with Scene(scenery, keep, bug) as scene:
            title = f"{scenery.hosts} hosts, {'virtual' if scenery.virtual_mac else 'physical'} MAC, {scenery.mode}"
            while True:
                began_s = time.monotonic()
                where = f"round {number}, {title}, {len(report.failures(rounds, ends))} violations"
                result = scene.play(make_round(options, scenery.hosts, number), where, show)
                rounds.append(report.record(result))
                report.keep(result, keep)
                advance(time.monotonic() - began_s)
                number += 1
                over = only is not None or time.monotonic() - started_s >= for_s
                if over or number % ROUNDS_OF_A_SCENE == 0:
                    break
            ends += [f"scene {scenery.number}: {message}" for message in scene.end()]
        if over:
            return


def _parser() -> argparse.ArgumentParser:
    faults = "faults of addresses:\n" + "".join(f"  {word:15}{fault.means}\n" for word, fault in FAULTS.items())
    faults += "\nfaults of connections:\n" + "".join(
        f"  {word:15}{text}\n" for word, text in connections.FAULTS.items()
    )
    mixed = {trait: f"member {name} runs the last release" for trait, name in OLD_MEMBERS.items()}
    for title, words in (
        ("further faults", connections.FAULTS_OF_SWEEP | FAULTS_OF_SPREAD | FAULTS_OF_NEIGHBOR),
        ("traits", TRAITS | mixed),
        ("setups with writes", writes.SETUPS),
    ):
        faults += f"\n{title} of the sweep:\n" + "".join(f"  {word:15}{text}\n" for word, text in words.items())
    parser = argparse.ArgumentParser(
        prog="make chaos", description=__doc__, epilog=faults, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--seed",
        type=int,
        default=random.SystemRandom().randrange(1_000_000),
        help="what the plan is made of; default: drawn",
    )
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--parts", default=",".join(PARTS), help="default: %(default)s")
    parser.add_argument("--setups", default=",".join(connections.SETUPS), help="of connections; default: %(default)s")
    parser.add_argument(
        "--release",
        metavar="COMMIT",
        help="check connections and writes with the programs of this commit (0.12.0 or later)",
    )
    parser.add_argument(
        "--compare",
        metavar="COMMIT",
        help="play each round with this commit too, and fail if it loses fewer connections; --sweep takes a list",
    )
    parser.add_argument("--mixed", metavar="COMMIT", help="play each round again, while one member runs this commit")
    parser.add_argument("--jobs", type=int, help="how many rounds of connections, or cells, run side by side")
    parser.add_argument("--sweep", action="store_true", help="compare every cell with the previous release")
    parser.add_argument(
        "--cells", nargs="+", metavar="PATTERN", help="of the sweep: only cells whose names contain one of these"
    )
    parser.add_argument("--hosts", default="3..5", help="of addresses: a number or a range")
    parser.add_argument("--mac", choices=("virtual", "physical", "both"), default="both")
    parser.add_argument("--mode", default="Strict", help="of addresses: Strict, Compatible, or both with a comma")
    parser.add_argument(
        "--faults", default=",".join([*FAULTS, *connections.FAULTS]), metavar="WORDS", help="only these, with commas"
    )
    parser.add_argument(
        "--output", type=Path, default=OUTPUT, help="folder of the report, and of pcap and timeline of a violation"
    )
    parser.add_argument("--replay", metavar="SEED[:ROUND]", help="a run again, or one of its rounds")
    return parser


if __name__ == "__main__":
    sys.exit(main())
