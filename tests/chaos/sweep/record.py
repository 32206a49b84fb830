"""Records the costs of a release in the cells that CI plays, so that CI needs no history of the repository.

PYTHONPATH=sidecar:tests .venv/bin/python -m chaos.sweep.record COMMIT
"""

import argparse
import csv
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from chaos.sweep.cells import sample
from chaos.sweep.costs import PLAYS, Costs
from chaos.sweep.version import Version

CELLS = sample(seed=1)
_FOLDER = Path(__file__).with_name("recorded")


def recorded():
    """Return the recorded plays, by release and by the name of the cell."""
    plays = defaultdict(lambda: defaultdict(list))
    for path in sorted(_FOLDER.glob("*.tsv")):
        for row in csv.DictReader(path.read_text().splitlines(), delimiter="\t"):
            plays[path.stem][row["cell"]].append(Costs(*(float(row[name]) for name in Costs._fields)))
    return plays


def record(commit):
    """Play the cells with a commit, and write the file of its release."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-sweep-") as scratch:
        version = Version(commit, Path(scratch), Path(scratch))
        for _ in range(PLAYS["virtual"]):
            if failures := version.play(CELLS):
                sys.exit(failures)
        rows = [(cell.name, *costs) for cell in CELLS for costs in version.store.plays(cell)]
    with (_FOLDER / f"{version.release}.tsv").open("w") as file:
        csv.writer(file, delimiter="\t", lineterminator="\n").writerows([("cell", *Costs._fields), *rows])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    record(parser.parse_args().commit)
