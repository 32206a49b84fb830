"""Causes faults on a pair with the default settings of its program, while an application writes."""

import os
import signal
import sys
import threading
import time
from datetime import datetime
from typing import NamedTuple

from chaos.connections.plan import FLAP_UP_S, FLAPS
from chaos.writes.strays import Change, Write, stray_writes
from lab.hosts import short_faults
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Lab
from lab.hosts.pair_programs import READY_S, WEB, instance
from lab.hosts.pair_setups import Site, follow_primary, promote
from lab.hosts.sidecar import VIP4
from lab.programs import writing_program

_PROGRAM = [sys.executable, "-IS", writing_program.__file__]
_PORT_CHECK = {"name": "port", "tcp_socket": {"port": writing_program.PORT}}
_PROMOTION_S = 4.0
"""When the manager of the database replaces a primary that it cannot reach."""
_BEFORE_S = 2.0
_AFTER_S = 7.0
"""A failover ends in this time, and so does each connection that was opened during the fault."""
_ABSENCES = {"pause": short_faults.pause, "cut": short_faults.cut, "link-down": short_faults.lose_carrier}


class Result(NamedTuple):
    """The writes of a play."""

    confirmed: list[Write]
    strays: list[Write]


def play(setup, steps, program):
    """Return the result. ``program`` is one of ``lab.hosts.pair_programs``."""
    with Lab.simple(2) as lab:
        for name in "ab":
            lab[name].namespace.start([*_PROGRAM, "serve"], lab.directory / "servers.log")
            lab[name].namespace.start(["ip", "-timestamp", "-tshort", "-4", "monitor", "address"], _journal(lab, name))
        if setup == "primary":
            daemons = follow_primary(lab, program)
        else:
            daemons = program.start(lab, [WEB | {"health_checks": [_PORT_CHECK]}], instance())
        site = Site(lab, daemons, lab.client)
        site.master()
        log = lab.directory / "writes"
        lab.client.namespace.start([*_PROGRAM, "write", VIP4], log)
        wait_until(log.read_text, READY_S, "a write is confirmed", 0.1)
        time.sleep(_BEFORE_S)
        for step in steps:
            _cause(site, step, has_roles=setup == "primary")
            time.sleep(_AFTER_S)
        writes = [Write(float(at), host) for at, host in map(str.split, log.read_text().split("\n")[:-1])]
        if time.time() - writes[-1].at_s > _BEFORE_S:
            raise LabError("no host confirms writes after the faults")
        return Result(writes, stray_writes(writes, [one for name in "ab" for one in _changes(lab, name)]))


def _journal(lab, name):
    return lab.directory / f"addresses-{name}"


def _changes(lab, name):
    for line in _journal(lab, name).read_text().splitlines():
        if f" inet {VIP4}/" in line:
            at = datetime.fromisoformat(line[1 : line.index("]")])
            yield Change(at.timestamp(), name, "Deleted" not in line)


def _cause(site, step, *, has_roles):
    lab, master = site.lab, site.master()
    backup = lab["ab".replace(master.name, "")]
    victim = master if step.victim == "master" else backup
    is_replaced = has_roles and victim is master
    if step.fault in _ABSENCES:
        _be_away(lab, victim, step, successor=backup if is_replaced and step.lasts_s > _PROMOTION_S else None)
    elif step.fault == "hang":
        short_faults.hang(site.daemons[victim.name], step.lasts_s)
    elif step.fault == "flap":
        short_faults.flap(lab, victim, 1 + FLAP_UP_S, FLAPS)
    elif step.fault == "switch-restart":
        short_faults.restart_switch(lab, victim, step.lasts_s)
    else:
        if step.fault == "death":
            short_faults.die(lab, victim)
        else:
            os.kill(site.daemons[victim.name][0], signal.SIGTERM)
        if is_replaced:
            promote(lab, backup.name)


def _be_away(lab, host, step, successor):
    """A primary that was replaced meanwhile still accepts writes for a while after it has come back."""
    if successor:
        threading.Timer(_PROMOTION_S, promote, (lab, successor.name)).start()
    _ABSENCES[step.fault](lab, host, step.lasts_s)
    if successor:
        time.sleep(_PROMOTION_S)
        promote(lab, host.name, is_primary=False)
