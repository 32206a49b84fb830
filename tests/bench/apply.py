#!/usr/bin/env python3
"""Measures the time from `kubectl apply` until the address answers, at the default settings.

`make bench-apply` writes build/bench/apply.md.

Three nodes in network namespaces, a real API server, the operator, real agents and sidecars. The clock starts with
kubectl's process.
"""

import contextlib
import json
import os
import platform
import statistics
import subprocess
import sys
import time
from typing import Any

from bench import results
from carp_operator.api.crds import CRDS
from lab.fakes.manifests import carp_group
from lab.fixtures import simple_lab
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4
from lab.kube.cluster import Cluster
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import GROUP, wait_condition
from lab.traffic.prober import Prober
from tools.programs import find

RUNS = 20
STEPS = ("kubectl has ended", "first ARP answer", "first ping answer", "status says Ready")
"""Their names in apply.json."""
TITLES = ("kubectl has finished", "the address answers ARP", "the address answers a ping", "the group is `Ready`")
"""Their names on the page, in the same order."""


def one_run(cluster: Cluster) -> dict[str, float]:
    """Milliseconds since the start of kubectl, by step."""
    manifest = json.dumps(carp_group("web", VIP4))
    kubectl, plane = str(find("kubectl")), cluster.plane
    environment = [f"HOME={plane.directory}", f"KUBECONFIG={plane._local_admin}"]
    with Prober(cluster.lab.client, VIP4, ask=True) as prober:
        wait_until(lambda: prober.live.get("sent", 0) > 100, 10, "the prober runs")
        started = time.monotonic()
        argv = plane.namespace.command(["env", *environment, kubectl, "apply", "-f", "-"])
        subprocess.run(argv, input=manifest, text=True, check=True, capture_output=True, timeout=30)
        applied = time.monotonic()
        prober.wait_answering()
        wait_condition(cluster.api, "web", "Ready", "True")
        is_ready = time.monotonic()
        seen = prober.stop()
    offset = (started - seen.started_s) * 1000
    answers = [claim["from_ms"] for claim in seen.claims]
    assert seen.first_answer_ms is not None
    moments = (
        (applied - started) * 1000,
        min(answers) - offset,
        seen.first_answer_ms - offset,
        (is_ready - started) * 1000,
    )
    return dict(zip(STEPS, moments, strict=True))


def clean(cluster: Cluster) -> None:
    """Delete the group, and wait until its address is gone and the operator is idle."""
    cluster.api.delete(GROUP, "web")
    wait_until(
        lambda: not any(member.host.held_addresses(VIP4) for member in cluster.members.values()),
        20,
        "the address is gone",
    )
    cluster.operator.settle(1.0)


def main() -> int:
    """Run it and write the report."""
    runs = []
    with contextlib.closing(ControlPlane(CRDS)) as plane, simple_lab() as lab, plane.plugged_into(lab):
        cluster = Cluster(plane, lab)
        for number in range(RUNS + 1):
            run = one_run(cluster)
            clean(cluster)
            if number:  # the first one warms the caches of kubectl
                runs.append(run)
            print(
                f"{number:2} " + "  ".join(f"{step} {run[step]:.0f} ms" for step in STEPS), file=sys.stderr, flush=True
            )
        cluster.close()
    write(runs)
    return 0


def write(runs: list[dict[str, float]]) -> None:
    """The raw figures and their table."""
    about = {
        "machine": platform.platform(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "command": "make bench-apply",
    }
    document = {"about": about, "runs": runs}
    results.save("apply", document, table)
    print(table(document))


def table(document: dict[str, Any]) -> str:
    rows = []
    for step, title in zip(STEPS, TITLES, strict=True):
        values = [run[step] for run in document["runs"]]
        rows.append([title, f"{statistics.median(values):.0f}", f"{min(values):.0f}", f"{max(values):.0f}"])
    return results.markdown(["time from the start of kubectl until", "median, ms", "shortest, ms", "longest, ms"], rows)


if __name__ == "__main__":
    sys.exit(main())
