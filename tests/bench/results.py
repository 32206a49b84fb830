"""Writes the results of a benchmark: its raw figures as JSON, and one table.

The figures worth keeping are copied to docs/explanation/measurements.md.
"""

import json
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[2] / "build" / "bench"


def load(name):
    """The raw figures of the last run of a benchmark. They are empty if it has not run in this checkout."""
    path = FOLDER / f"{name}.json"
    if not path.exists():
        return {}
    return json.loads(path.read_text())


def save(name, document, table=None):
    """Write the raw figures first, so that an error in the function ``table`` cannot cost the measurement."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / f"{name}.json").write_text(json.dumps(document, indent=1) + "\n")
    if table:
        (FOLDER / f"{name}.md").write_text(table(document))


def markdown(head, rows):
    """A table that can be copied into the documentation."""
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(map(str, line))} |\n" for line in lines)
