"""Keeps the results of the sweep in files, so that a run can resume and a release is played only once."""

import json

from chaos.sweep.costs import Costs


class Store:
    """The results of one version of the programs. Each cell has a folder with the costs and the logs of its plays."""

    def __init__(self, folder):
        self.folder = folder

    def plays(self, cell):
        """Return the costs of the cell's plays so far."""
        return [Costs(**json.loads(path.read_text())) for path in sorted((self.folder / cell.name).glob("*.json"))]

    def add(self, cell, number, costs, logs):
        """Store a play. An interrupted run leaves no half-written result."""
        folder = self.folder / cell.name
        folder.mkdir(parents=True, exist_ok=True)
        for name, log in logs.items():
            (folder / f"{number}-{name}.log").write_text(log)
        draft = folder / f"{number}.draft"
        draft.write_text(json.dumps(costs._asdict()) + "\n")
        draft.replace(draft.with_suffix(".json"))
