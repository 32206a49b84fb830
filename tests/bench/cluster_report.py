"""The page build/bench/cluster.md, from the figures beside it; each of its parts is measured, and kept, on its own."""

__all__ = ["add_run", "keep", "page"]

import os
import platform
import statistics
import time
from typing import Any

from bench import results
from bench.cluster_beside import ANSWER_S, API_AWAY_S, KNOCK_MS, PHASES, QUESTION_MS
from bench.cluster_contenders import CONTENDERS
from bench.cluster_ingress import INGRESS
from bench.cluster_one_pod import ONE_POD
from bench.cluster_spread import SPREAD
from bench.cluster_survival import SURVIVAL
from bench.cluster_table import Table
from lab.cluster_faults import FAULTS
from lab.programs import locked, version

METHOD = """\
## How we measured the faults

The cluster has three nodes on one machine. Each node is a network namespace with its own mounts, processes, containerd, kubelet and
kube-proxy. The control plane, the operator and the client run beside them. We installed kubecarp with Helm and its default settings. The
CarpGroup contains one address and no other settings.

Each fault happens to the node that is master. A client outside the cluster sends an ICMP echo request every millisecond. It starts before
the fault and ends when everything is healthy again, so the return of a node is included. Each run counts with its longest outage.
"""
BESIDE = """\
## Comparison with MetalLB and kube-vip

{result}The tables show the longest outage of a run, as median and (longest). *Lost after* means that the address stopped responding after
this time, and did not return until the end of the test. *No answer* means that it never responded.

The figures of kube-vip's lease are its duration, the renew deadline and the retry period.
"""
BESIDE_METHOD = f"""\
### How we compared

Each program ran in a new cluster like the one above. We installed MetalLB in layer 2 mode and kube-vip for Services with ARP, from their
own manifests and with their default settings. We left out MetalLB's webhook, which has no influence on these tests.
Every node runs a web server behind a Service of type LoadBalancer.

Each fault happens to the node that answers for the address. *Process killed* means the process that keeps the address on the node, which is
the sidecar, the speaker or kube-vip.

Addresses of Services do not answer a ping if only kube-proxy serves them. So we measured two other things:

- An ARP request every {QUESTION_MS:.0f} ms. A client without an ARP entry for the address depends on the reply.
- A new TCP connection through the Service every {KNOCK_MS:.0f} ms. This is what a client with an ARP entry notices.

We waited {API_AWAY_S:.0f} s while the control plane was down, and up to {ANSWER_S:.0f} s after the death of a node.

For a short time after its death, the Service still sends one connection in three to the web server of the dead node. This happens with
MetalLB and kube-vip, and explains some tens of milliseconds in the table of TCP connections.
"""
SERVICES = """\
## {services} Services at once

One client created {services} Services, one after the other. After {answered_s:.0f} s, all of their addresses had responded.

| what we measured | result |
| --- | --- |
| until all Services are created | {created_s:.0f} s |
| until every address has responded | {answered_s:.0f} s |
| CarpGroups that kubecarp created for them | {groups} |
| objects written in the next {idle_s:.0f} s, except the Lease | {written} |
"""
SERVICES_METHOD = """\
The cluster has three nodes, like the one above. We sent five ARP requests per second to every address that had not responded yet.
"""
ARP, TCP = "Time without an ARP reply", "Time without a new TCP connection"


def keep(part: str, found: dict[str, Any], command: str) -> None:
    """Write one part again, "survival", "spread", "faults", "beside" or "services"; the others stay as they were measured."""
    document = results.load("cluster")
    document[part] = {"about": _about(command), "found": found}
    results.save("cluster", document, page)


def add_run(table: Table, column: str, row: str, run: dict[str, Any]) -> None:
    """The run joins the earlier ones, so that a table can be measured in parts, also by two commands at once."""
    results.FOLDER.mkdir(parents=True, exist_ok=True)
    with locked(results.FOLDER / "cluster.lock"):
        found = results.load("cluster").get(table.name, {}).get("found", {})
        found.setdefault(column, {}).setdefault(row, []).append(run)
        keep(table.name, found, f"make bench-cluster ARGS=--{table.name}")


def page(document: dict[str, Any]) -> str:
    """The parts that were measured: of each, the result first and then the method."""
    parts = ["# Outages in a Kubernetes cluster\n"]
    for table in (SURVIVAL, SPREAD, ONE_POD, INGRESS):
        if part := document.get(table.name):
            found = part["found"]
            parts += [f"## {table.title}\n", *_slowest_clients(table, found), table.legend, _rows(table, found), _where(part["about"])]
    if "faults" in document:
        found = document["faults"]["found"]
        parts += [_result(found), _own(found), METHOD, _where(document["faults"]["about"])]
    if "beside" in document:
        found = document["beside"]["found"]
        parts += [BESIDE.format(result=_beside_result(found)), *_beside(found), BESIDE_METHOD, _counts(found)]
        parts.append(_where(document["beside"]["about"]))
    if "services" in document:
        parts += [_services(document["services"]["found"]), SERVICES_METHOD, _where(document["services"]["about"])]
    return "\n".join(parts)


def _about(command: str) -> dict[str, Any]:
    return {
        "machine": platform.platform(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "kubernetes": version("kubelet"),
        "date": time.strftime("%Y-%m-%d"),
        "command": command,
    }


def _where(about: dict[str, Any]) -> str:
    where = f"{about['cores']} cores shared by everything, {about['machine']}, Python {about['python']}"
    return f"We used Kubernetes {about['kubernetes']} on {about['date']} ({where}).\n`{about['command']}` repeats the measurement.\n"


def _table(head: list[str], rows: list[list[str]]) -> str:
    return "\n".join("| " + " | ".join(line) + " |" for line in [head, ["---"] * len(head), *rows]) + "\n"


def _slowest_clients(table: Table, found: dict[str, dict[str, list[dict[str, Any]]]]) -> list[str]:
    """A table of the rows that have clients with keep-alive, if some were measured."""
    rows = [[row, *(_slowest(column.get(row, [])) for column in found.values())] for row in table.rows]
    measured = [row for row in rows if set(row[1:]) != {"-"}]
    return [_table(["slowest client: median (longest)", *found], measured)] if measured else []


def _slowest(runs: list[dict[str, Any]]) -> str:
    counts = [run["counts"] for run in runs if "slowest client s" in run.get("counts", {})]
    bound = "over " if any(one["still waiting"] for one in counts) else ""
    return bound + _median_worst([1000 * one["slowest client s"] for one in counts])


def _rows(table: Table, found: dict[str, dict[str, list[dict[str, Any]]]]) -> str:
    def text(run: dict[str, Any]) -> str:
        if "failed" in run:
            return "the run failed"
        return _listed(run["counts"] | {"load": run["load"]})

    rows = [[row, *("<br>".join(map(text, column.get(row, ()))) or "-" for column in found.values())] for row in table.rows]
    return _table(["what happens", *found], rows)


def _listed(counts: dict[str, Any]) -> str:
    return ", ".join(f"{name} ({_listed(value)})" if isinstance(value, dict) else f"{name} {value}" for name, value in counts.items())


def _services(found: dict[str, Any]) -> str:
    rows = [
        [
            name,
            f"{found['largest_mb'][name]} MB",
            f"{found['busy_processor_s'][name]:.0f} s",
            f"{found['idle_processor_percent'][name]:.1f} %",
        ]
        for name in found["largest_mb"]
    ]
    head = [
        "program", "memory of the largest process", "processor time until every address responded, all nodes",
        "share of a core afterwards, all nodes",
    ]  # fmt: skip
    return SERVICES.format(written=len(found["written_while_idle"]), **found) + "\n" + _table(head, rows)


def _result(found: dict[str, list[dict[str, Any]]]) -> str:
    longest = {name: _longest(runs) for name, runs in found.items() if _longest(runs)}
    harmless = [name for name, values in longest.items() if max(values) == 0]
    text = "We measured how long an address does not respond when something fails in a cluster with three nodes.\n"
    if dies := longest.get("node dies"):
        text += f"When the node with the address dies, the outage takes {statistics.median(dies):.0f} ms (median).\n"
    return f"{text}{len(harmless)} of the {len(longest)} faults cause no outage, so the client does not lose a single packet.\n"


def _longest(runs: list[dict[str, Any]]) -> list[float]:
    """The longest outage of each run that succeeded, in milliseconds."""
    return [run["longest_ms"] for run in runs if "failed" not in run]


def _own(found: dict[str, list[dict[str, Any]]]) -> str:
    rows = []
    for name, runs in found.items():
        longest = _longest(runs)
        failed = f", {len(runs) - len(longest)} failed" if len(runs) > len(longest) else ""
        figures = [f"{statistics.median(longest):.0f}", f"{max(longest):.0f}"] if longest else ["-", "-"]
        rows.append([name, f"{len(longest)}{failed}", *figures, str(FAULTS[name].bound_ms)])
    return _table(["fault", "runs", "outage, median ms", "outage, longest ms", "allowed, ms"], rows)


def _beside_result(found: dict[str, dict[str, Any]]) -> str:
    outages = {name: _phase(found[name]["faults"], "node dies", "arp").partition(" (")[0] for name in found}
    each = [f"{outage} with {CONTENDERS[name].title}" for name, outage in outages.items() if outage != "-"]
    return f"When the node with the address dies, the address does not respond for:\n\n- {f'{chr(10)}- '.join(each)}\n\n" if each else ""


def _beside(found: dict[str, dict[str, Any]]) -> list[str]:
    names = list(found)
    titles = [CONTENDERS[name].title for name in names]
    created = ["from `kubectl create` of a Service to the first ARP reply", *(_median_worst(found[name]["created_ms"]) for name in names)]
    parts = []
    for title, kind in ((ARP, "arp"), (TCP, "tcp")):
        rows = [[phase, *(_phase(found[name]["faults"], phase, kind) for name in names)] for phase in PHASES]
        parts += [f"### {title}\n", _table(["what happens", *titles], [*rows, created] if kind == "arp" else rows)]
    return parts


def _counts(found: dict[str, dict[str, Any]]) -> str:
    faults = dict.fromkeys(fault for one in found.values() for fault in one["faults"])
    rows = [[fault, *(_count(one["faults"].get(fault, [])) for one in found.values())] for fault in faults]
    return _table(["number of runs", *(CONTENDERS[name].title for name in found)], rows)


def _count(runs: list[dict[str, Any]]) -> str:
    failed = sum("failed" in run for run in runs)
    return f"{len(runs) - failed}" + (f" ({failed} failed)" if failed else "")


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
