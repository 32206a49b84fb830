"""Measures the start of the plugin and the cost of idle operators, beside the last release.

`make bench-programs` writes build/bench/programs.md. It uses a real API server and the real kubectl, with three nodes
and ten groups. The processor time of the plugin includes that of the kubectl processes that it starts.
"""

import contextlib
import itertools
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

from bench import results
from carp_operator.api.crds import CRDS
from lab.clusters.processor_time import memory_mb
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import become_root, wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import INTERFACES, NODES
from lab.kube.operator_process import NAMESPACE, ROOT, Operator, in_pod
from lab.kube.stub_agents import StubAgents
from lab.released import LAST_RELEASE, LAST_VERSION, unpack
from tools.programs import find

RUNS = 10
IDLE_S = 20
COMMANDS = {
    "status": ["status"],
    "describe": ["describe", "web-0"],
    "completion of a name": ["__complete", "describe", "web"],
}
PLUGIN = [sys.executable, "-c", "from carp_operator.scripts import kubectl_carp; raise SystemExit(kubectl_carp())"]
PORTS = itertools.count(9400)


def write_bytecode(sources):
    """Import both programs once. Users have the bytecode, but a test machine may be set to write none."""
    modules = (
        "__main__",
        "program",
        "marks.marker",
        "cli.main",
        "cli.show.status",
        "cli.show.describe",
        "kube.api",
    )
    code = "import kubernetes; " + "; ".join(f"import carp_operator.{module}" for module in modules)
    subprocess.run([sys.executable, "-m", "compileall", "-q", *sources.split(":")], check=True)
    subprocess.run([sys.executable, "-c", code], env={"PYTHONPATH": sources}, check=True)


def plugin_ms(plane, sources, words):
    """Return the wall time and the processor time of one run."""
    path = f"{find('kubectl').parent}:{os.environ['PATH']}"
    variables = [f"PYTHONPATH={sources}", f"PATH={path}", f"HOME={plane.directory}", f"KUBECONFIG={plane._local_admin}"]
    argv = plane.namespace.command(["env", *variables, *PLUGIN, *words])
    before, began_s = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    wall_s, after = time.monotonic() - began_s, resource.getrusage(resource.RUSAGE_CHILDREN)
    assert "web-0" in done.stdout, done.stderr
    return wall_s * 1000, (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


def used_ms(operator):
    """Return the processor time of all threads. Unlike ``Operator.cpu_s``, this is not rounded to ticks."""
    threads = Path(f"/proc/{operator.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e6


def operator_figures(plane, program, sources):
    """Return what a leader and a waiting replica use while idle, and how long the latter needs to begin its work."""
    with contextlib.ExitStack() as stack:
        leader, standby = (Operator(plane, None, plane.directory, port=next(PORTS)) for _ in range(2))
        for one in (leader, standby):
            one.start(program=program, wait=one is leader, environment={"PYTHONPATH": sources})
            stack.callback(one.stop)
        wait_until(lambda: "standby" in standby.log(), 60, "the second replica waits")
        leader.settle()
        replicas = {"leader": leader, "waiting operator": standby}
        before = {name: used_ms(one) for name, one in replicas.items()}
        time.sleep(IDLE_S)
        figures = {f"{name}, millicores": (used_ms(one) - before[name]) / IDLE_S for name, one in replicas.items()}
        figures |= {f"{name}, MB": memory_mb([one.pid]) for name, one in replicas.items()}
        leader.stop()
        wait_until(lambda: "the leader now" in standby.log(), 60, "the second replica has the Lease", 0.01)
        began_s = time.monotonic()
        standby.wait_acting()
        return figures | {"from the Lease to the first plan, ms": (time.monotonic() - began_s) * 1000}


def measure(plane, trees):
    plane.add_namespace(NAMESPACE)
    program = in_pod(plane)
    figures = defaultdict(lambda: defaultdict(list))
    with StubAgents(plane, INTERFACES):
        operator = Operator(plane, None, plane.directory).start(program=program)
        try:
            for number, name in enumerate(NODES, 1):
                plane.add_node(name, f"10.77.0.{number}", f"fd77::{number}")
            for number in range(10):
                plane.api.create(carp_group(f"web-{number}", f"10.77.0.{100 + number}"))
            operator.settle()
            for _, (command, words), (version, sources) in itertools.product(
                range(RUNS), COMMANDS.items(), trees.items()
            ):
                wall_ms, processor_ms = plugin_ms(plane, sources, words)
                figures[f"{command}, ms"][version].append(wall_ms)
                figures[f"{command}, ms of processor time"][version].append(processor_ms)
        finally:
            operator.stop()
        for version, sources in trees.items():
            for name, value in operator_figures(plane, program, sources).items():
                figures[name][version].append(value)
    return figures


def table(document):
    medians = {name: [median(values) for values in runs.values()] for name, runs in document["figures"].items()}
    rows = [[name, f"{old:.1f}", f"{new:.1f}", f"{new / old:.2f}"] for name, (old, new) in medians.items()]
    return results.markdown(["median", LAST_VERSION, "checkout", "ratio"], rows)


def main():
    become_root()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(ControlPlane(CRDS)) as plane:
        trees = {}
        for version, root in {LAST_VERSION: unpack(LAST_RELEASE, Path(folder)), "checkout": ROOT}.items():
            trees[version] = f"{root}/operator:{root}/sidecar"
            write_bytecode(trees[version])
        document = {"about": {"command": "make bench-programs"}, "figures": measure(plane, trees)}
    results.save("programs", document, table)
    print(table(document))


if __name__ == "__main__":
    main()
