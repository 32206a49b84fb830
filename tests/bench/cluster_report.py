"""Keeps the figures of `make bench-cluster` in build/bench/cluster.json, and writes their table."""

import os
import platform
import statistics
import time
from collections.abc import Iterator
from typing import Any

from bench import interruptions, results
from bench.cluster_beside import PHASES
from bench.cluster_contenders import CONTENDERS
from bench.cluster_table import Table
from lab.clusters.cluster_faults import FAULTS
from tools.programs import locked, version

Runs = list[dict[str, Any]]
Line = tuple[str, str, str]
"""What happens, to which program, and the result."""


def keep(part: str, found: dict[str, Any], command: str) -> None:
    """Replace one part of the report, such as "faults". The other parts stay as they were measured."""
    document = results.load("cluster")
    document[part] = {"about": _about(command), "found": found}
    results.save("cluster", document, summary)


def add_run(table: Table, column: str, row: str, run: dict[str, Any]) -> None:
    """The run joins the earlier ones, so that a table can be measured in parts, also by two commands at once."""
    results.FOLDER.mkdir(parents=True, exist_ok=True)
    with locked(results.FOLDER / "cluster.lock"):
        found = results.load("cluster").get(table.name, {}).get("found", {})
        found.setdefault(column, {}).setdefault(row, []).append(run)
        keep(table.name, found, f"make bench-cluster ARGS=--{table.name}")


def describe(run: dict[str, Any]) -> str:
    """One run of a ``Table``, for the terminal."""
    if variants := run.get("counts", {}).get("variants"):
        return f"{interruptions.result([[counts for _, counts in variants]])}, load {run['load']}"
    return str(run)


def summary(document: dict[str, Any]) -> str:
    """One table of all parts that were measured. Times are the median of the runs, and (the longest)."""
    lines_of = {"faults": _faults, "beside": _beside, "services": _services}
    rows = [[name, *line] for name, part in document.items() for line in lines_of.get(name, _counts)(part["found"])]
    return results.markdown(["part", "what happens", "program", "result"], rows)


def _about(command: str) -> dict[str, Any]:
    return {
        "machine": platform.platform(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "kubernetes": version("kubelet"),
        "date": time.strftime("%Y-%m-%d"),
        "command": command,
    }


def _faults(found: dict[str, Runs]) -> Iterator[Line]:
    for name, runs in found.items():
        longest_ms = [run["longest_ms"] for run in runs if "failed" not in run]
        yield (
            name,
            "kubecarp",
            f"outage {_median_worst(longest_ms)}, allowed {FAULTS[name].bound_ms} ms, {_number_of(runs)}",
        )


def _beside(found: dict[str, dict[str, Any]]) -> Iterator[Line]:
    for name, one in found.items():
        title = CONTENDERS[name].title
        yield "from `kubectl create` to the first ARP reply", title, _median_worst(one["created_ms"])
        for phase in PHASES:
            yield phase, title, f"ARP {_phase(one['faults'], phase, 'arp')}, TCP {_phase(one['faults'], phase, 'tcp')}"


def _services(found: dict[str, Any]) -> Iterator[Line]:
    what = f"{found['services']} Services at once"
    written = len(found["written_while_idle"])
    yield (
        what,
        "kubecarp",
        f"all respond after {found['answered_s']:.0f} s, then {written} writes in {found['idle_s']:.0f} s",
    )
    for name, megabytes in found["largest_mb"].items():
        busy_s = found["busy_processor_s"][name]
        idle_percent = found["idle_processor_percent"][name]
        yield what, name, f"{megabytes} MB, {busy_s:.0f} s of processor time, then {idle_percent:.1f} % of a core"


def _counts(found: dict[str, dict[str, Runs]]) -> Iterator[Line]:
    """The part of a ``Table``. Its legend explains the counts."""
    for program, rows in found.items():
        for name, runs in rows.items():
            if measured := [run["counts"]["variants"] for run in runs if "variants" in run.get("counts", {})]:
                yield from interruptions.lines(name, program, measured)
                continue
            texts = [_counts_of(run) for run in runs]
            waits = [run["counts"] for run in runs if "slowest client s" in run.get("counts", {})]
            if waits:
                bound = "over " if any(one["still waiting"] for one in waits) else ""
                texts.insert(
                    0, f"slowest client {bound}{_median_worst([1000 * one['slowest client s'] for one in waits])}"
                )
            yield name, program, "<br>".join(texts)
            yield from _waits(program, runs)


def _waits(program: str, runs: Runs) -> Iterator[Line]:
    """One line for each kind of client, in a row that measures several kinds at once."""
    measured = [run["counts"]["waits"] for run in runs if "waits" in run.get("counts", {})]
    for client in measured[0] if measured else ():
        waits = [one[client] for one in measured]
        figures = _median_worst([1000 * wait["s"] for wait in waits])
        waiting = sum(wait["still waiting"] for wait in waits)
        yield client, program, f"{'over ' if waiting else ''}{figures}, still waiting in {waiting} of {len(waits)} runs"


def _counts_of(run: dict[str, Any]) -> str:
    if "failed" in run:
        return "the run failed"
    counts = run["counts"] | {"load": run["load"]}
    return ", ".join(f"{name} {value}" for name, value in counts.items() if name != "waits")


def _number_of(runs: Runs) -> str:
    failed = sum("failed" in run for run in runs)
    return f"{len(runs)} runs, {failed} failed"


def _phase(faults: dict[str, list[dict[str, Any]]], phase: str, kind: str) -> str:
    seen = [run["phases"][phase][kind] for runs in faults.values() for run in runs if phase in run.get("phases", {})]
    silent = [one for one in seen if one["silent"]]
    if len(silent) * 2 > len(seen):
        after_s = statistics.median(one["after_ms"] for one in silent) / 1000
        others = f" (not in {len(seen) - len(silent)} of {len(seen)} runs)" if len(seen) > len(silent) else ""
        return (f"lost after {after_s:.1f} s" if after_s > 1 else "no answer") + others
    return _median_worst([one["longest_ms"] for one in seen])


def _median_worst(figures_ms: list[float]) -> str:
    return f"{_length(statistics.median(figures_ms))} ({_length(max(figures_ms))})" if figures_ms else "-"


def _length(figure_ms: float) -> str:
    return f"{figure_ms:.0f} ms" if figure_ms < 1000 else f"{figure_ms / 1000:.1f} s"
