"""Plays one cell on real kernels, with the network, the faults and the clients of a random round."""

import contextlib
import threading
import time
from functools import partial

from chaos.connections.hooks import Hooks
from chaos.connections.network import TESTED, Stream
from chaos.connections.plan import SETUPS
from chaos.connections.play import CONNECT_S, start, wait_running
from chaos.connections.rules import Record
from chaos.connections.stalls import Stalls
from chaos.connections.traffic import Traffic
from chaos.sweep.cells import AFTER_S, AGE_S, ASK_AFTER_S
from chaos.sweep.costs import PHASES
from chaos.sweep.real.faults import CellFaults
from chaos.sweep.real.flows import Flows
from chaos.sweep.real.measure import measure
from chaos.sweep.real.members import CellMembers
from chaos.sweep.real.site import Site
from lab.hosts.namespace import LabError
from lab.hosts.network import Lab

_SHARE_S = 1.5
"""The time in which the backups learn of the connections."""
_WATCH_S = 17.0
"""TCP repeats a request after about 13 s, which is the first time after a long fault."""
_LAST_ANSWER_S = 2.0
_MAX_STALL_S = 0.5


class _SlowStream(Stream):
    _every_s = 0.1


def play(cell, number, sources):
    """Return the costs of the play with this number, and the log of each member.

    Raises LabError if the play says nothing about the programs in the folder ``sources``.
    """
    setup = SETUPS[cell.setup]._replace(has_hook="hook" in cell.traits)
    record = Record()
    wait = partial(wait_running, record)
    with contextlib.ExitStack() as stack:
        lab = stack.enter_context(Lab.simple(len(cell.members)))
        traffic = stack.enter_context(Traffic(wait))
        flows = stack.enter_context(Flows())
        hooks = stack.enter_context(Hooks(lab, traffic, record.calls))
        site = Site(lab, setup, traffic, flows, cell)
        if cell.has_advert_network:
            site.add_advert_network()
        members = CellMembers(lab, cell, site, sources, hooks.command)
        faults = CellFaults(lab, setup, site, traffic, members, wait)
        start(site, members)
        time.sleep(AGE_S - _SHARE_S)
        stack.enter_context(Stalls(record.stalls, lambda: members.pids))
        site.open_older()
        time.sleep(_SHARE_S)
        if traffic.wait_connected(CONNECT_S) or flows.broken() or members.master() != cell.members[0]:
            raise LabError("the best member does not serve all clients before the fault")
        with contextlib.nullcontext() if "quiet" in cell.traits else _SlowStream(site):
            members.wait_phase(PHASES[number])
            ends_s = time.monotonic() + _WATCH_S
            threading.Timer(ASK_AFTER_S, traffic.speak).start()
            faults.inject(cell.step)
            time.sleep(max(AFTER_S, ends_s - time.monotonic()))
        site.open_last()
        traffic.end_stream(_LAST_ANSWER_S)
        record.ended_s = time.monotonic()
        record.connections = traffic.finish(_LAST_ANSWER_S)
        record.faults = faults.done
        record.moves = members.moves(TESTED)
        logs = members.logs()
        _require_valid(record, logs)
        return measure(record, faults.unfit, flows.broken()), logs


def _require_valid(record, logs):
    for name, log in logs.items():
        if "Traceback" in log:
            raise LabError(f"{name} has logged an exception: {log[log.index('Traceback') :][:2000]}")
    if any(length_s > _MAX_STALL_S for _, length_s in record.stalls):
        raise LabError("the machine kept the programs from running; use fewer --jobs")
