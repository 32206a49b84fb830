"""Plays one round with connections on new hosts, and describes its result."""

import contextlib
import dataclasses
import json
import math
import random
import resource
import time
from collections import defaultdict
from functools import partial

from chaos.connections import elections, rules
from chaos.connections.faults import Faults
from chaos.connections.hooks import Hooks
from chaos.connections.members import Members
from chaos.connections.network import MEMBERS, OUTSIDE, TESTED, TWIN, Network, Stream
from chaos.connections.plan import SETUPS
from chaos.connections.stalls import Stalls
from chaos.connections.traffic import Traffic
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import SOURCES

CONNECT_S = 4.0
"""TCP repeats a SYN at least twice in this time."""
REST_S = 1.0
"""The time before a fault, in which the last packets are acknowledged and the nodes learn of each other's claims."""
RETRANSMIT_S = 2.0
"""TCP doubles its timeout, so after the faults it may wait as long as they have lasted, and this much more."""
MAX_STALL_S = 60.0
RULES_OF_MIXED_GROUPS = ("One master", "No hang")
"""The other rules make promises that the older member may not know."""


def play_round(plan, keep, sources=SOURCES, older=None, *, always_keep=False):
    """Return the result for the report. If anything is wrong, write the record and the logs to the folder ``keep``.

    With ``older``, the group is mixed: one member runs the programs of that folder.
    """
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    setup = SETUPS[plan.setup]
    record = rules.Record(has_hook=setup.has_hook, drains=setup.drains and not plan.is_draining_off)
    record.relays = not (setup.has_hook or setup.policy or setup.gateway or setup.has_source_routing)
    wait = partial(wait_running, record)
    began_s = time.monotonic()
    violations = []
    errors = []
    with contextlib.ExitStack() as stack:
        lab = stack.enter_context(Lab.simple(len(MEMBERS)))
        traffic = stack.enter_context(Traffic(wait))
        network = Network(lab, setup, traffic)
        if plan.has_advert_network:
            network.add_advert_network()
        hooks = stack.enter_context(Hooks(lab, traffic, record.calls))
        folders = dict.fromkeys(MEMBERS, sources) | {MEMBERS[plan.older_member]: older or sources}
        members = Members(lab, plan, network, folders, hooks.command)
        faults = Faults(lab, setup, network, traffic, members, wait)
        stack.enter_context(Stalls(record.stalls, lambda: members.pids))
        draw = random.Random(str(plan))

        def open_more(origins):
            wait(lambda: not setup.has_hook or hooks.are_serving(members), REST_S)
            return _open_more(network, members, traffic, draw, origins)

        try:
            start(network, members)
            record.elected_s = time.monotonic()
            violations += open_more([OUTSIDE, *MEMBERS])
            with Stream(network):
                for place, step in enumerate(plan.steps):
                    violations += open_more([OUTSIDE, *MEMBERS]) if place else []
                    traffic.speak()
                    wait(lambda: False, REST_S)
                    if setup.drains:
                        network.renew_pool()
                        wait(lambda: False, REST_S)
                    faults.cause(step)
                # A needless reset may come as late as a necessary one. A death includes that time.
                wait(lambda: False, REST_S if plan.steps[-1].fault == "death" else rules.DUE_S)
            if not setup.only_pod_on or setup.only_pod_on in members.running:
                violations += open_more([OUTSIDE])
            traffic.end_stream(CONNECT_S)
            record.ended_s = time.monotonic()
            record.connections = traffic.finish(RETRANSMIT_S + faults.done[-1].ended_s - faults.done[0].began_s)
            record.states = members.states()
        except (LabError, OSError) as error:
            errors.append(f"the round did not finish: {error}")
        record.moves = members.moves(TESTED)
        record.twin_moves = members.moves(TWIN)
        record.absences = faults.absences
        record.splits = faults.splits
        record.faults = faults.done
        if not setup.policy:
            record.step_downs = faults.step_downs(TESTED, plan.preemption) + faults.step_downs(TWIN, plan.preemption)
        logs = members.logs()
    violations += rules.check(record) + elections.check(record)
    if older:
        violations = [one for one in violations if one.rule in RULES_OF_MIXED_GROUPS]
        # Only the older member itself could help a client on its host that cannot connect.
        own_failure = "cannot connect", MEMBERS[plan.older_member]
        violations = [one for one in violations if (one.what, one.connection and one.connection.origin) != own_failure]
    for name, log in logs.items():
        errors += [f"{name}: {line}" for line in log.splitlines() if "Traceback" in line or '"level": "error"' in line]
    result = _summary(plan, record, began_s)
    result |= {"violations": _messages(violations, began_s), "errors": errors}
    if violations or errors or always_keep:
        details = {"began_s": began_s, "clock_offset_s": time.time() - time.monotonic()} | dataclasses.asdict(record)
        _keep(keep / f"connections-{plan.number}", result | {"record": details}, logs)
    return result


def wait_running(record, holds, length_s):
    """Wait until ``holds()`` is true, but at most until the programs have been able to run for ``length_s``."""
    began_s = time.monotonic()

    def is_over():
        return holds() or time.monotonic() >= record.after(began_s, length_s)

    wait_until(is_over, length_s + MAX_STALL_S, "the machine lets the programs run", 0.05)


def start(network, members):
    """Boot the members, and elect their first master."""
    for name in network.members:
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


def _summary(plan, record, began_s):
    tested = [one for one in record.connections if one.is_tested]
    forgone_s = min((one.began_s for one in record.step_downs if one.forgoes_return), default=math.inf)
    return {
        "round": plan.number,
        "setup": plan.setup,
        "mac": "virtual" if plan.virtual_mac else "physical",
        "preemption": plan.preemption,
        "faults": [
            [one.name, one.victim, round(one.began_s - began_s, 1), round(one.ended_s - began_s, 1)]
            for one in record.faults
        ],
        "lost": rules.losses(record),
        "failed_requests": rules.failed_requests(record),
        "comparable_faults": sum(one.settled_s < forgone_s for one in record.faults),
        "connections": len(tested),
        "survived": sum(one.survived for one in tested),
        "compared": sum(bool(rules.twins_of(record, one)) for one in tested),
        "fixed": sum(any(twin.survived for twin in rules.fixed_twins_of(record, one)) for one in tested),
        "stalled_s": round(sum(length_s for _, length_s in record.stalls), 1),
    }


def _messages(violations, began_s):
    """Return one message for all connections that have the same violation and the same path."""
    alike = defaultdict(list)
    messages = []
    for rule, what, one in violations:
        if one is None:
            messages.append(f"{rule}: {what}")
            continue
        target = "+".join(sorted(one.depends_on)) or "the address" if one.is_incoming else "a server outside"
        alike[f"{rule}: {what}: from {one.origin} to {target}"].append(one)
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
