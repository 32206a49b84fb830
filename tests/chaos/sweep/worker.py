"""Plays each given cell once more, and stores the results: ``python -m chaos.sweep.worker SOURCES STORE CELL...``."""

import sys
from pathlib import Path

from chaos.sweep.cells import all_cells
from chaos.sweep.store import Store


def main(sources, folder, *names):
    store = Store(Path(folder))
    cells = {cell.name: cell for cell in all_cells()}
    for name in names:
        cell = cells[name]
        number = len(store.plays(cell))
        try:
            store.add(cell, number, *_play(cell, number, Path(sources)))
        except Exception as error:  # noqa: BLE001 - the other cells go on, and the report names this one
            print(f"{name} did not finish: {error!r}", flush=True)


def _play(cell, number, sources):
    # A virtual worker has the modules of a release, which may lack what the real layer imports.
    if cell.layer == "virtual":
        from chaos.sweep.virtual.play import play

        return play(cell, number)
    from chaos.sweep.real.play import play

    return play(cell, number, sources)


if __name__ == "__main__":
    main(*sys.argv[1:])
