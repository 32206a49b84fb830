"""Measures how long idle clients keep a connection to a former master, with kubecarp and with keepalived.

Run it with ``make bench-clients``.

All programs run at their defaults. A time begins with the fault, and ends when the client's kernel has closed the
connection. Each pair of hosts has a network of its own. Clients that hang cost no processor time, so they are watched
while the next run goes on.
"""

import argparse
import contextlib
import math
import select
import shlex
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench import results, silent_costs
from bench.machine import machine
from lab.hosts.namespace import become_root, wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import VIP4, Sidecar
from lab.kube.control_plane import ControlPlane
from lab.machines import debian_programs
from lab.traffic.silent_clients import serve, wait_copied, wait_rules
from tools import programs

READY_S = 90
QUICK_S = 7
"""No other run begins in this time after a fault, so that it cannot disturb the short results."""
PARTS = ("programs", "crowd", "memory", "processor", "handshakes")


class Case(NamedTuple):
    fault: str
    program: str
    reset_after: str = ""

    def __str__(self):
        return f"{self.fault}: {self.program}" + (f", reset_after {self.reset_after}" if self.reset_after else "")


CASES = (
    Case("death", "keepalived"),
    Case("death", "kubecarp"),
    Case("death", "kubecarp", "600ms"),
    Case("handover", "keepalived"),
    Case("handover", "kubecarp"),
)


class Pair:
    """Host a is master, and b is its backup."""

    def __init__(self, lab, case):
        self._lab = lab
        self._case = case
        self._members = []
        for name, priority, state in (("a", 200, "MASTER"), ("b", 100, "BACKUP")):
            if case.program == "keepalived":
                member = Keepalived(lab[name], lab.directory, VIP4, priority=priority)
            else:
                fields = {"reset_after": case.reset_after} if case.reset_after else {}
                member = Sidecar(
                    lab, lab[name], [{"name": "web", "vhid": 1, "addresses": [VIP4], "priority": priority} | fields]
                )
            member.start()
            member.wait_state(state, READY_S)
            self._members.append(member)
        if case.program == "kubecarp":
            wait_rules(self._members[0])

    def wait_copied(self, count):
        if self._case.program == "kubecarp":
            wait_copied(self._members[1], count)

    def cause_fault(self):
        """Return when it began."""
        master = self._members[0]
        assert master.state == "MASTER", f"{self._case}: the address has moved before the fault"
        began = time.monotonic()
        if self._case.fault == "death":
            self._lab.kill(master.host)
        elif self._case.program == "keepalived":
            threading.Thread(target=master.stop, daemon=True).start()
        else:
            master.request("handover", group="web")
        return began


class RealPrograms(contextlib.ExitStack):
    """PostgreSQL, Mosquitto and a web server on the master.

    If Kubernetes is there, the master passes port 6443 on to an API server.
    """

    def __init__(self):
        super().__init__()
        postgres = debian_programs.dependency_of("postgresql")
        root = debian_programs.unpacked(
            postgres, postgres.replace("-", "-client-"), "mosquitto", "mosquitto-clients", "curl"
        )
        self._command = partial(debian_programs.command, root)
        self._folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        initdb = self._command(
            "usr/lib/postgresql/*/bin/initdb", "--no-sync", "--auth=trust", "--username=bench", self._folder / "data"
        )
        subprocess.run(initdb, check=True, stdout=subprocess.DEVNULL)
        (self._folder / "data/pg_hba.conf").write_text("host all all 10.77.0.0/24 trust\n")
        (self._folder / "mosquitto.conf").write_text("listener 1883\nallow_anonymous true\n")
        self._plane = None
        if all(map(programs.find, ("etcd", "kube-apiserver", "kubectl"))):
            self._plane = self.enter_context(contextlib.closing(ControlPlane(names=[VIP4])))
            self._plane.admin_kubeconfig(self._folder / "kubeconfig", f"https://{VIP4}:6443")
        else:
            print("kubectl is left out; run `make kubernetes` first", file=sys.stderr)

    def start_servers(self, lab, stack):
        master = lab["a"].namespace
        log = lab.directory / "servers.log"
        shutil.copytree(self._folder / "data", lab.directory / "data")
        options = [
            "-D",
            lab.directory / "data",
            "-h",
            "*",
            "-k",
            "",
            "-c",
            "shared_buffers=1MB",
            "-c",
            "dynamic_shared_memory_type=mmap",
        ]
        master.start(self._command("usr/lib/postgresql/*/bin/postgres", *options), log)
        master.start(self._command("usr/sbin/mosquitto", "-c", self._folder / "mosquitto.conf"), log)
        stack.enter_context(serve(master, "a"))
        if self._plane:
            listener = stack.enter_context(master.call(socket.create_server, ("", 6443)))
            threading.Thread(target=self._pass_on, args=(listener,), daemon=True).start()
        wait_until(
            lambda: "ready to accept connections" in log.read_text() and " running" in log.read_text(),
            READY_S,
            "the servers run",
        )

    def _pass_on(self, listener):
        with contextlib.suppress(OSError), listener.accept()[0] as outer, self._plane.connect_plain() as inner:
            while True:
                source = select.select([outer, inner], [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                (inner if source is outer else outer).sendall(data)

    def clients(self, lab):
        """The command lines, by the name of their row."""
        psql = self._command("usr/lib/postgresql/*/bin/psql", "--host", VIP4, "--username=bench", "postgres")
        commands = {
            "`psql`, slow query": [*psql, "--command=select pg_sleep(9999)"],
            "`psql`, `LISTEN`": ["sh", "-c", f"(echo 'LISTEN news;'; sleep 9999) | {shlex.join(psql)}"],
            "`curl`, download": self._command(
                "usr/bin/curl", "--disable", "--silent", "--output", "/dev/null", f"http://{VIP4}/"
            ),
            "`mosquitto_sub`": self._command("usr/bin/mosquitto_sub", "--host", VIP4, "--topic", "news"),
        }
        if self._plane:
            kubectl = [
                str(programs.find("kubectl")),
                f"--kubeconfig={self._folder}/kubeconfig",
                "get",
                "namespaces",
                "--watch",
            ]
            commands["`kubectl get --watch`"] = ["env", "-i", f"HOME={lab.directory}", *kubectl]
        return commands

    def connect(self, lab, stack):
        """Start the clients, and return their rows, the number of connections, and a function that returns the rows
        that have ended.
        """
        self.start_servers(lab, stack)
        ports = {}
        for row, argv in self.clients(lab).items():
            before = _established(lab)
            lab.client.namespace.start(argv, lab.directory / "clients.log")
            (ports[row],) = wait_until(lambda before=before: _established(lab) - before, READY_S, f"{row} connects")
        if self._plane:
            wait_until(
                lambda: "kube-system" in (lab.directory / "clients.log").read_text(), READY_S, "kubectl has its list"
            )
        time.sleep(1)

        def ended():
            still_open = _established(lab)
            return {row: time.monotonic() for row in ports if ports[row] not in still_open}

        return list(ports), len(ports), ended


def _established(lab):
    rows = map(str.split, Path(f"/proc/{lab.client.namespace.pid}/net/tcp").read_text().splitlines()[1:])
    return {(row[1], row[2]) for row in rows if row[3] == "01"}


def connect_crowd(lab, stack):
    crowd = silent_costs.start_crowd(lab, stack, 8000)

    row = f"the last of {silent_costs.CROWD} idle clients"

    def ended():
        return {row: float(crowd.stdout.readline())} if select.select([crowd.stdout], [], [], 0)[0] else {}

    return [row], silent_costs.CROWD, ended


def measure(case, connect, limit_s, together):
    """One run of one case. It meets the other cases at ``together`` before the fault, and again QUICK_S after it."""
    try:
        with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
            pair = Pair(lab, case)
            rows, count, ended = connect(lab, stack)
            pair.wait_copied(count)
            time.sleep(0.4 * together.wait() + 0.5)
            assert not ended(), f"{case}: a client has ended before the fault"
            began = pair.cause_fault()
            seconds = {}

            def watch(until_s, every_s):
                while len(seconds) < len(rows) and time.monotonic() < began + until_s:
                    seconds.update({row: at - began for row, at in ended().items() if row not in seconds})
                    time.sleep(every_s)

            watch(QUICK_S, 0.02)
            together.wait()
            watch(limit_s, 0.5)
            return {row: seconds.get(row) for row in rows}
    except BaseException:
        together.abort()
        raise


def start_run(threads, cases, connect, limit_s):
    """Return when the short results are there, with a future for each case."""
    together = threading.Barrier(len(cases) + 1)
    futures = [(case, threads.submit(measure, case, connect, limit_s, together)) for case in cases]
    with contextlib.suppress(threading.BrokenBarrierError):
        together.wait()
        together.wait()
    return futures


def _cell(values, limit_s=math.inf):
    """The median and the maximum. None stands for a client that still hung at the limit."""
    if not values:
        return ""
    numbers = [math.inf if value is None else value for value in values]
    shown = [
        f"over {limit_s:g}" if math.isinf(one) else f"{one:.1f}"
        for one in (statistics.median_high(numbers), max(numbers))
    ]
    return shown[0] if shown[0].startswith("over") else f"{shown[0]} ({shown[1]})"


def table(document):
    columns = [str(case) for case in CASES]
    waits = [
        [row, *(_cell(by_case.get(one), document["limit_s"]) for one in columns)]
        for row, by_case in document["seconds"].items()
    ]
    costs = [[row, _cell(values)] for row, values in document["costs"].items()]
    head = f"Median and maximum of {document['runs']} runs.\n\n"
    failures = "".join(f"\nA run failed: {failure}" for failure in document["failures"])
    return (
        head
        + results.markdown(["seconds until it ends", *columns], waits)
        + "\n"
        + results.markdown(["cost", "kubecarp"], costs)
        + failures
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="runs of each row (default 5)")
    parser.add_argument(
        "--limit",
        type=float,
        default=70,
        metavar="SECONDS",
        help="how long a client that hangs is watched (default 70)",
    )
    parser.add_argument("--only", nargs="+", default=PARTS, choices=PARTS)
    parser.add_argument(
        "--connections", type=int, default=100_000, help="for the memory, a multiple of 10000 (default 100000)"
    )
    options = parser.parse_args()
    become_root()
    document = {
        "machine": machine("python -m bench.silent_clients " + shlex.join(sys.argv[1:])),
        "runs": options.runs,
        "limit_s": options.limit,
    }
    seconds = defaultdict(partial(defaultdict, list))
    costs = defaultdict(list)
    failures = []

    def attempt(function, *arguments):
        try:
            return function(*arguments)
        except Exception as error:  # noqa: BLE001 - the other runs are still worth having
            failures.append(f"{type(error).__name__}: {str(error)[:1000]}")
            return {}

    with contextlib.ExitStack() as stack:
        scenes = [(CASES, stack.enter_context(RealPrograms()).connect)] if "programs" in options.only else []
        scenes += [(CASES[:2], connect_crowd)] if "crowd" in options.only else []
        # Hosts live as long as the thread that made them.
        threads = stack.enter_context(ThreadPoolExecutor(7 * options.runs))
        futures = [
            one for scene in scenes for _ in range(options.runs) for one in start_run(threads, *scene, options.limit)
        ]
        parts = {
            "memory": partial(silent_costs.memory, options.connections),
            "processor": silent_costs.processor_time,
            "handshakes": silent_costs.handshakes,
        }
        for name in [name for name in parts if name in options.only for _ in range(options.runs)]:
            for row, value in attempt(parts[name]).items():
                costs[row].append(value)
        for case, future in futures:
            for row, value in attempt(future.result).items():
                seconds[row][str(case)].append(value)
    document |= {"seconds": seconds, "costs": costs, "failures": failures}
    results.save("silent-clients", document, table)
    print(table(document))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
