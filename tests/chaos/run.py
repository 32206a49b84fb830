"""Causes random faults on hosts that share addresses, and checks who answers for them.

Each host is a network namespace. A checker asks for each address every 5 ms, by ARP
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

The report is in build/chaos, with a diagram of each round. A round with a violation
also leaves its timeline, its packets and the logs there.
"""

__all__ = ["main", "play"]

import argparse
import random
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench.bar import Bar
from chaos import report
from chaos.plan import FAULTS, ROUNDS_OF_A_SCENE, Options, make_round, make_scenery
from chaos.scene import Scene
from lab.namespace import LabError, become_root

OUTPUT = Path("build/chaos")


def main() -> int:
    """0 without a violation, 1 with one, 130 after Ctrl-C; a report in any case."""
    asked = _parser().parse_args()
    become_root()
    seed, _, only = (asked.replay or str(asked.seed)).partition(":")
    low, _, high = asked.hosts.partition("..")
    options = Options(
        seed=int(seed),
        hosts=(int(low), int(high or low)),
        macs=("virtual", "physical") if asked.mac == "both" else (asked.mac,),
        modes=tuple(asked.mode.split(",")),
        words=tuple(asked.faults.split(",")),
    )
    if unknown := [word for word in options.words if word not in FAULTS]:
        sys.exit(f"no such fault: {', '.join(unknown)}; there are {', '.join(FAULTS)}")
    asked.output.mkdir(parents=True, exist_ok=True)
    settings = f"--hosts {asked.hosts} --mac {asked.mac} --mode {asked.mode} --faults {asked.faults}"
    print(
        f"seed {options.seed}; again: make chaos ARGS='--seed {options.seed} --minutes {asked.minutes:g} {settings}'",
        flush=True,
    )
    started_s = time.monotonic()
    rounds: list[dict[str, Any]] = []
    ends: list[str] = []
    code = 0
    try:
        with Bar(asked.minutes * 60) as bar:
            play(
                options,
                asked.minutes * 60,
                asked.output,
                (rounds, ends),
                bar.show,
                bar.advance,
                int(only) if only else None,
            )
    except KeyboardInterrupt:
        code = 130
    except LabError as error:
        ends.append(f"the lab: {error}")
    finally:  # what was seen so far is told, whatever ends the run
        minutes = (time.monotonic() - started_s) / 60
        report.write(asked.output, "make chaos", options.seed, minutes, rounds, ends)
    wrong = report.failures(rounds, ends)
    for message in wrong:
        print(message)
    for broken in sorted({one["round"] for one in rounds if one["violations"] or one["errors"]}):
        print(f"again, this round alone: make chaos ARGS='--replay {options.seed}:{broken} {settings}'")
    print(f"{len(rounds)} rounds, {len(wrong)} violations; {asked.output}/chaos.md")
    return code or (1 if wrong else 0)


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
    faults = "faults:\n" + "\n".join(f"  {word:13}{fault.means}" for word, fault in FAULTS.items())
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
    parser.add_argument("--hosts", default="3..5", help="a number or a range")
    parser.add_argument("--mac", choices=("virtual", "physical", "both"), default="both")
    parser.add_argument("--mode", default="Strict", help="Strict, Compatible, or both with a comma")
    parser.add_argument("--faults", default=",".join(FAULTS), metavar="WORDS", help="only these, with commas")
    parser.add_argument(
        "--output", type=Path, default=OUTPUT, help="folder of the report, and of pcap and timeline of a violation"
    )
    parser.add_argument("--replay", metavar="SEED[:ROUND]", help="a run again, or one of its rounds")
    return parser


if __name__ == "__main__":
    sys.exit(main())
