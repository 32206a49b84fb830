"""Plays one round with connections on new hosts, and describes its result."""

import contextlib
import dataclasses
import json
import random
import resource
import time
from collections import defaultdict
from functools import partial

from chaos.connections import rules
from chaos.connections.faults import Faults
from chaos.connections.members import Members
from chaos.connections.network import MEMBERS, OUTSIDE, TESTED, TWIN, Network
from chaos.connections.plan import SETUPS
from chaos.connections.stalls import Stalls
from chaos.connections.traffic import Traffic
from lab.namespace import LabError, wait_until
from lab.network import Lab
from lab.sidecar import SOURCES

CONNECT_S = 4.0
"""TCP repeats a SYN at least twice in this time."""
REST_S = 1.0
"""The time before a fault, in which the last packets are acknowledged and the nodes learn of each other's claims."""
RETRANSMIT_S = 2.0
"""TCP doubles its timeout, so after the faults it may wait as long as they have lasted, and this much more."""
MAX_STALL_S = 60.0


def play_round(plan, keep, sources=SOURCES):
    """Return the result for the report. If anything is wrong, write the record and the logs to the folder ``keep``."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    setup = SETUPS[plan.setup]
    record = rules.Record()
    wait = partial(_wait, record)
    began_s = time.monotonic()
    violations = []
    errors = []
    with contextlib.ExitStack() as stack:
        lab = stack.enter_context(Lab.simple(len(MEMBERS)))
        traffic = stack.enter_context(Traffic(wait))
        network = Network(lab, setup, traffic)
        if plan.has_advert_network:
            network.add_advert_network()
        members = Members(lab, plan, network, sources)
        faults = Faults(lab, setup, network, traffic, members, wait)
        stack.enter_context(Stalls(record.stalls, lambda: members.pids))
        open_more = partial(_open_more, network, members, traffic, random.Random(str(plan)))
        try:
            _start(network, members)
            for step in plan.steps:
                violations += open_more([OUTSIDE, *MEMBERS])
                traffic.speak()
                wait(lambda: False, REST_S)
                faults.cause(step)
                members.settle()
            # A needless reset may come as late as a necessary one. A death includes that time.
            wait(lambda: False, REST_S if plan.steps[-1].fault == "death" else rules.DUE_S)
            if not setup.only_pod_on or setup.only_pod_on in members.running:
                violations += open_more([OUTSIDE])
            record.ended_s = time.monotonic()
            record.connections = traffic.finish(RETRANSMIT_S + faults.done[-1][3] - faults.done[0][2])
        except (LabError, OSError) as error:
            errors.append(f"the round did not finish: {error}")
        record.moves = members.moves(TESTED)
        record.twin_moves = members.moves(TWIN)
        record.absences = faults.absences
        record.splits = faults.splits
        record.faults_s = [first_s for _, _, first_s, _ in faults.done]
        if not setup.policy:
            record.step_downs = faults.step_downs(TESTED, plan.preemption) + faults.step_downs(TWIN, plan.preemption)
        logs = members.logs()
    violations += rules.check(record)
    for name, log in logs.items():
        errors += [f"{name}: {line}" for line in log.splitlines() if "Traceback" in line or '"level": "error"' in line]
    result = _summary(plan, record, faults.done, began_s)
    result |= {"violations": _messages(violations, began_s), "errors": errors}
    if violations or errors:
        details = {"began_s": began_s, "clock_offset_s": time.time() - time.monotonic()} | dataclasses.asdict(record)
        _keep(keep / f"connections-{plan.number}", result | {"record": details}, logs)
    return result


def _wait(record, holds, length_s):
    """Wait until ``holds()`` is true, but at most until the programs have been able to run for ``length_s``."""
    began_s = time.monotonic()

    def is_over():
        return holds() or time.monotonic() >= record.after(began_s, length_s)

    wait_until(is_over, length_s + MAX_STALL_S, "the machine lets the programs run", 0.05)


def _start(network, members):
    for name in MEMBERS:
        network.boot(name)
    network.write_nat()
    members.elect()


def _open_more(network, members, traffic, draw, origins):
    """Open more connections. A reset is of no use to a client that cannot connect again.

    A connection that began during a fault may have failed in its handshake, which no rule forbids.
    """
    began_s = time.monotonic()
    network.open_connections(origins, members, draw)
    failed = traffic.wait_connected(CONNECT_S)
    return [
        rules.Violation("No hang", "cannot connect", one) for one in failed if one.is_tested and one.opened_s >= began_s
    ]


def _summary(plan, record, faults, began_s):
    tested = [one for one in record.connections if one.is_tested]
    return {
        "round": plan.number,
        "setup": plan.setup,
        "mac": "virtual" if plan.virtual_mac else "physical",
        "preemption": plan.preemption,
        "faults": [
            [*names, round(first_s - began_s, 1), round(last_s - began_s, 1)] for *names, first_s, last_s in faults
        ],
        "connections": len(tested),
        "survived": sum(one.survived for one in tested),
        "compared": sum(bool(rules.twins_of(record, one)) for one in tested),
        "fixed": sum(any(twin.survived for twin in rules.fixed_twins_of(record, one)) for one in tested),
        "stalled_s": round(sum(length_s for _, length_s in record.stalls), 1),
    }


def _messages(violations, began_s):
    """Return one message for all connections that have the same violation and the same path."""
    alike = defaultdict(list)
    for rule, what, one in violations:
        target = "+".join(sorted(one.depends_on)) or "the address" if one.is_incoming else "a server outside"
        alike[f"{rule}: {what}: from {one.origin} to {target}"].append(one)
    messages = []
    for text, connections in sorted(alike.items()):
        kinds = sorted({one.kind for one in connections} | {f"IPv{one.version}" for one in connections})
        opened_s = min(one.opened_s for one in connections) - began_s
        reset_s = min(one.reset_s for one in connections) - began_s
        times = f"first opened at {opened_s:.1f} s, first reset at {reset_s:.1f} s"
        messages.append(f"{text}: {len(connections)} connections ({', '.join(kinds)}; {times})")
    return messages


def _keep(folder, result, logs):
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "record.json").write_text(json.dumps(result, default=sorted, indent=1) + "\n")
    for name, log in logs.items():
        (folder / f"{name}.log").write_text(log)
