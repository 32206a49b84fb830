"""Writes the results of a chaos run as JSON and Markdown."""

import json
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.machine import machine
from chaos.connections import compare
from chaos.diagram import draw
from chaos.invariants import figures
from chaos.scene import Result

MAX_MISSES = 20
"""Some faults need a master or one kind of MAC, and take effect in fewer than half of their strikes."""
ABOUT = """\
# Result of a chaos run

We caused random faults on hosts that share addresses, and checked which hosts answer for them. In {minutes:.0f}
minutes with {faults} faults, the checker found **{wrong} violations** of the limits in `tests/chaos/bounds.py`
and the rules in `tests/chaos/connections` and `tests/chaos/writes`.
"""
METHOD = """\
## How to read the tables

The figures are the longest times in any round, including the time of the faults. They count only while the members can
reach each other. Two hosts may answer for a moment while an address moves from one to the other. No host answers after
the master was killed, until the backup has detected this.

The run used seed {seed}. It checked addresses in {rounds} rounds on {scenes} sets of hosts.
`make chaos ARGS=--help` describes the test, its faults and its options.
"""


def record(result: Result) -> dict[str, Any]:
    """One round as the report keeps it; times in seconds after the round began."""
    seen = result.seen
    return {
        "round": result.number,
        "scene": result.scenery.number,
        "hosts": result.scenery.hosts,
        "mac": "virtual" if result.scenery.virtual_mac else "physical",
        "mode": result.scenery.mode,
        "faults": [
            [one.word, list(one.hosts), round(one.began_s - seen.began_s, 3), round(one.ended_s - seen.began_s, 3)]
            for one in seen.happenings
        ],
        "effective": list(result.effective),
        "worst_ms": figures(seen),
        "bounds_ms": {
            name.removesuffix("_s"): round(getattr(result.bounds, name) * 1000)
            for name in type(result.bounds).__dataclass_fields__
        },
        "violations": [one.message for one in result.violations],
        "errors": list(result.errors),
    }


def keep(result: Result, folder: Path) -> None:
    """The diagram of a round; of one that broke a promise the timeline as data as well."""
    seen = result.seen
    name = f"round-{result.number}"
    (folder / f"{name}.svg").write_text(
        draw(f"Round {result.number}: who answered, and what was done", seen, result.violations)
    )
    if not (result.violations or result.errors):
        return
    data = record(result) | {
        "spans": {
            address: {
                host: [[a - seen.began_s, b - seen.began_s] for a, b in seen.spans(address, host)]
                for host in seen.members
            }
            for address in seen.answers
        },
        "pauses": [[at_s - seen.began_s, late_s] for at_s, late_s in seen.pauses],
    }
    (folder / f"{name}.json").write_text(json.dumps(data, indent=1) + "\n")


def failures(rounds: Sequence[Mapping[str, Any]], ends: Sequence[str]) -> list[str]:
    """A message about everything that is wrong."""
    told = [
        f"{one.get('setup', 'addresses')}, round {one['round']}: {text}"
        for one in rounds
        for text in (*one["violations"], *one["errors"])
    ]
    return [*told, *ends]


def part_of(result: Mapping[str, Any]) -> str:
    """Return the part of the run to which the result of a round belongs."""
    return result.get("part") or ("connections" if "setup" in result else "addresses")


def ineffective(rounds: Sequence[Mapping[str, Any]]) -> list[str]:
    """A message about each fault that struck many times in rounds with addresses, but never took effect."""
    strikes = Counter(fault[0] for one in rounds if "effective" in one for fault in one["faults"])
    effective = {word for one in rounds for word in one.get("effective", ())}
    return [
        f"the fault {word} struck {times} times without any effect"
        for word, times in strikes.items()
        if times >= MAX_MISSES and word not in effective
    ]


def write(
    folder: Path, command: str, seed: int, minutes: float, rounds: Sequence[Mapping[str, Any]], ends: Sequence[str]
) -> None:
    """chaos.json and chaos.md."""
    data = {
        "machine": machine(command),
        "seed": seed,
        "minutes": round(minutes, 1),
        "ends": list(ends),
        "rounds": list(rounds),
    }
    (folder / "chaos.json").write_text(json.dumps(data) + "\n")
    (folder / "chaos.md").write_text(_markdown(data))


def _worst(rounds: Sequence[Mapping[str, Any]], what: str) -> str:
    values = [one["worst_ms"][what] for one in rounds]
    return f"{max(values, default=0.0):.0f}"


def _connections(rounds: Sequence[Mapping[str, Any]]) -> list[str]:
    lines = ["", "## Connections", "", "A connection is compared if a twin with `Never` had the same history."]
    lines += ['The column "fixed" counts those whose twin at an address that never moves has survived.', ""]
    lines += ["| setup | rounds | faults | connections | survived | compared | fixed | stalls of the machine, s |"]
    lines += ["|---|---|---|---|---|---|---|---|"]
    for setup in sorted({one["setup"] for one in rounds}):
        some = [one for one in rounds if one["setup"] == setup]
        counts = [len(some), sum(len(one["faults"]) for one in some)]
        names = ("connections", "survived", "compared", "fixed", "stalled_s")
        counts += [sum(one[name] for one in some) for name in names]
        lines.append(f"| {setup} | " + " | ".join(f"{count:.0f}" for count in counts) + " |")
    if mixed := sum("mixed" in one for one in rounds):
        lines += ["", f"{mixed} rounds were played again with a mixed group."]
    if drained := [one for one in rounds if "failed_requests_off" in one]:
        on, off = (sum(one[name] for one in drained) for name in ("failed_requests", "failed_requests_off"))
        lines += ["", f"In {len(drained)} rounds with `drain_for`, {on} requests failed, and {off} without it."]
    return lines + _losses(rounds)


def _losses(rounds: Sequence[Mapping[str, Any]]) -> list[str]:
    lines = ["", "## Lost connections", ""]
    lines += ["A loss belongs to the last fault that began before the client noticed it."]
    lines += ["If the client noticed it only at the end, it belongs to the first fault that moved the address."]
    lines += ["The connection was opened either before that fault, or during it and the recovery from it.", ""]
    names = ["lost"]
    titles = ["setup", "fault", "how many times", "opened before", "opened during"]
    if compared := [one for one in rounds if "lost_by_release" in one]:
        lines += [compare.METHOD, f"The table has the {len(compared)} rounds that both have finished.", ""]
        rounds = compared
        names.append("lost_by_release")
        titles += ["release: before", "release: during"]
    rows = defaultdict(list)
    for one in rounds:
        for place, fault in enumerate(one["faults"]):
            counts = [one[name][place][kind] for name in names for kind in compare.KINDS_OF_LOSS]
            rows[one["setup"], fault[0]].append([1, *counts])
    lines += ["| " + " | ".join(titles) + " |", "|---" * len(titles) + "|"]
    for (setup, fault), counts in sorted(rows.items()):
        sums = (str(sum(column)) for column in zip(*counts, strict=True))
        lines.append(f"| {setup} | `{fault}` | " + " | ".join(sums) + " |")
    return lines


def _writes(rounds: Sequence[Mapping[str, Any]]) -> list[str]:
    lines = ["", "## Writes", "", "A write is a stray if a host has confirmed it while it was not the master.", ""]
    lines += ["| round | setup | faults | confirmed | strays | keepalived: confirmed | keepalived: strays |"]
    lines += ["|---" * 7 + "|"]
    for one in rounds:
        faults = ", ".join(f"`{fault}` of the {victim}, {lasts_s:g} s" for fault, victim, lasts_s in one["faults"])
        cells = [one["round"], one["setup"], faults, *one.get("writes", "----")]
        lines.append("| " + " | ".join(map(str, cells)) + " |")
    return lines


def _markdown(data: Mapping[str, Any]) -> str:
    rounds = [one for one in data["rounds"] if part_of(one) == "addresses"]
    wrong = failures(data["rounds"], data["ends"])
    done = Counter(fault[0] for one in rounds for fault in one["faults"])
    scenes = {one["scene"] for one in rounds}
    lines = [
        ABOUT.format(
            minutes=data["minutes"], faults=sum(len(one["faults"]) for one in data["rounds"]), wrong=len(wrong)
        )
    ]
    lines += [
        (
            "| MAC | mode | hosts | rounds | two hosts answered, ms | no host answered, ms | "
            "longest pause of the machine, ms |"
        )
    ]
    lines += ["|---|---|---|---|---|---|---|"]
    for mac, mode, hosts in sorted({(one["mac"], one["mode"], one["hosts"]) for one in rounds}):
        some = [one for one in rounds if (one["mac"], one["mode"], one["hosts"]) == (mac, mode, hosts)]
        lines.append(
            f"| {mac} | {mode} | {hosts} | {len(some)} | "
            + " | ".join(_worst(some, what) for what in ("two", "nobody", "pause"))
            + " |"
        )
    lines += ["", "## Faults", "", "The times are from the rounds with the fault.", ""]
    lines += [
        "| fault | how many times | took effect | two hosts answered, ms | no host answered, ms |",
        "|---|---|---|---|---|",
    ]
    for word, times in sorted(done.items()):
        some = [one for one in rounds if word in {fault[0] for fault in one["faults"]}]
        effective = sum(one["effective"].count(word) for one in some)
        lines.append(f"| `{word}` | {times} | {effective} | {_worst(some, 'two')} | {_worst(some, 'nobody')} |")
    lines += _connections([one for one in data["rounds"] if part_of(one) == "connections"])
    lines += _writes([one for one in data["rounds"] if part_of(one) == "writes"])
    lines += ["", "## Violations", "", *([f"- {one}" for one in wrong] or ["None."])]
    lines += ["", METHOD.format(seed=data["seed"], rounds=len(rounds), scenes=len(scenes))]
    lines += ["## Machine", "", *(f"- {name}: {value}" for name, value in data["machine"].items())]
    return "\n".join(lines) + "\n"
