"""Plays virtual cells once more, and stores the results: ``python -m chaos.sweep.virtual.worker STORE CELL...``.

Most of a play passes before its fault. So each site is set up once, and each fault gets a fork of this process.
"""

import gc
import multiprocessing
import random
import shutil
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from chaos.sweep.cells import named
from chaos.sweep.store import Store
from chaos.sweep.virtual import neighbor
from chaos.sweep.virtual.play import play_fault, running_site


def main(folder, *names):
    store = Store(Path(folder))
    alike = defaultdict(list)
    for cell in named(names):
        number = len(store.plays(cell))
        if cell.setup == "neighbor":  # Its faults begin before the members start.
            store.add(cell, number, *neighbor.play(cell, number))
        else:
            alike[number, cell.traits, cell.has_advert_network].append(cell)
    for (number, *_), cells in alike.items():
        with running_site(cells[0], number) as site, tempfile.TemporaryDirectory() as backup:
            shutil.copytree(site.world.directory, backup, dirs_exist_ok=True)
            gc.freeze()  # Otherwise the collector of each fork would touch, and so copy, all its memory.
            for cell in cells:
                shutil.rmtree(site.world.directory)
                shutil.copytree(backup, site.world.directory)
                _play_in_fork(store, site, cell, number)


def _play_in_fork(store, site, cell, number):
    state = random.getstate()

    def play():
        random.setstate(state)  # Python gives each fork a new seed.
        store.add(cell, number, *play_fault(site, cell, number))

    fork = multiprocessing.get_context("fork").Process(target=play)
    fork.start()
    fork.join()
    if fork.exitcode:
        print(f"{cell.name} did not finish")


if __name__ == "__main__":
    main(*sys.argv[1:])
