"""Plays every setup of plain hosts against every single fault, and reports where clients fare worse than before.

Read ``cells.py`` first, and then ``costs.py``. Each folder plays one cell in one layer.
"""

import os
import tempfile
import time
from concurrent import futures
from pathlib import Path

from bench.bar import Bar
from chaos.sweep import report
from chaos.sweep.cells import LAYERS
from chaos.sweep.comparison import Comparison
from chaos.sweep.costs import PLAYS
from chaos.sweep.version import Version

REAL_JOBS_PER_PROCESSOR = 7
"""A cell on real kernels waits most of the time."""
_CELLS_PER_WORKER = {"virtual": 120, "real": 1, "spread": 1, "writes": 1}
_RETRIES = 2
"""Further passes, for plays that did not finish."""
_STAGGER_S = 4.0
"""The time between the starts of the first workers, which need most of their processor time at the beginning."""


def sweep(cells, commit, compared, output, jobs=None):
    """Compare a commit, or the checkout, with each of the commits ``compared``. Return the exit code."""
    began_s = time.monotonic()
    code = 0
    with tempfile.TemporaryDirectory(prefix="kubecarp-sweep-") as scratch:
        ours, *releases = (Version(one, Path(scratch), output / "sweep") for one in (commit, *compared))
        sides = dict.fromkeys(LAYERS, (ours, releases))
        sides["spread"] = ours.with_spread("on"), [ours.with_spread("off")]
        sides["writes"] = ours, [ours.with_keepalived()]
        try:
            for layer in LAYERS:
                decide([cell for cell in cells if cell.layer == layer], *sides[layer], jobs)
        except KeyboardInterrupt:
            code = 130
    comparisons = {}
    for cell in cells:
        tested, others = sides[cell.layer]
        for other in others:
            comparisons.setdefault(other, []).append(_compare(cell, tested, other))
    has_passed = report.write(output / "sweep.md", ours, comparisons, time.monotonic() - began_s)
    return code or (0 if has_passed else 1)


def decide(cells, ours, releases, jobs=None):
    """Play the cells of one layer that have no result yet, and repeat those that look worse."""
    for _ in range(max(PLAYS.values()) + _RETRIES):
        batches = []
        for version, missing in _missing(cells, ours, releases).items():
            size = _CELLS_PER_WORKER[missing[0].layer]
            batches += [(version, missing[start : start + size]) for start in range(0, len(missing), size)]
        if not batches:
            return
        # The plays of one cell run side by side, so that they meet the same load.
        batches.sort(key=lambda batch: cells.index(batch[1][0]))
        _play(batches, _workers(cells[0].layer, jobs))


def _compare(cell, ours, release):
    return Comparison(cell, release.release, ours.store.plays(cell), release.store.plays(cell))


def _missing(cells, ours, releases):
    """Return for each version the cells that it has to play next."""
    missing = {}
    for cell in cells:
        behind = {}  # Two versions with the same code share their store.
        for release in releases:
            comparison = _compare(cell, ours, release)
            for version, plays in ((ours, comparison.ours), (release, comparison.theirs)):
                if comparison.result == "undecided" and len(plays) == comparison.plays:
                    behind[version.store.folder] = version
        for version in behind.values():
            missing.setdefault(version, []).append(cell)
    return missing


def _workers(layer, jobs):
    processors = os.cpu_count()
    if layer != "virtual":
        return jobs or REAL_JOBS_PER_PROCESSOR * processors
    return min(jobs or processors, processors)


def _play(batches, workers):
    pool = futures.ThreadPoolExecutor(workers)
    running = {}
    try:
        for place, (version, cells) in enumerate(batches):
            if 0 < place < workers:
                time.sleep(_STAGGER_S)
            running[pool.submit(version.play, cells)] = version, cells
        with Bar(len(batches)) as bar:
            for done in futures.as_completed(running):
                version, cells = running[done]
                for failure in done.result().splitlines():
                    print(f"{version.name}: {failure}")
                bar.advance(1)
                bar.show(f"{version.name}: {cells[-1].name}")
    finally:
        pool.shutdown(cancel_futures=True)
