"""Plays real cells once more, and stores the results: ``python -m chaos.sweep.real.worker SOURCES STORE CELL...``."""

import subprocess
import sys
from pathlib import Path

from chaos.sweep.cells import named
from chaos.sweep.real.play import play
from chaos.sweep.store import Store
from lab.hosts.namespace import LabError


def main(sources, folder, *names, play=play):
    store = Store(Path(folder))
    for cell in named(names):
        number = len(store.plays(cell))
        try:
            store.add(cell, number, *play(cell, number, Path(sources)))
        except (LabError, OSError, subprocess.TimeoutExpired) as error:
            print(f"{cell.name} did not finish: {error!r}")


if __name__ == "__main__":
    main(*sys.argv[1:])
