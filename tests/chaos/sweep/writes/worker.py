"""Plays cells of writes: ``python -m chaos.sweep.writes.worker kubecarp|keepalived SOURCES STORE CELL...``."""

import sys
from functools import partial

from chaos.sweep.costs import Costs
from chaos.sweep.real.worker import main
from chaos.writes.play import play
from lab.hosts.pair_programs import KeepalivedPair, KubecarpPair


def _play(program, cell, _number, sources):
    result = play(cell.setup, [cell.step], KubecarpPair(sources) if program == "kubecarp" else KeepalivedPair())
    return Costs(stray_writes=len(result.strays)), {"strays": "".join(f"{one}\n" for one in result.strays)}


if __name__ == "__main__":
    main(*sys.argv[2:], play=partial(_play, sys.argv[1]))
