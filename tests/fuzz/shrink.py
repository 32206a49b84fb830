"""Chooses the inputs that are worth keeping in git: those that reach a line which no other input reaches."""

import sys
from pathlib import Path

from fuzz.targets import TARGETS

ROOT = Path(__file__).resolve().parents[2]
PRODUCT = (str(ROOT / "sidecar"), str(ROOT / "operator"))


def lines_reached(inputs):
    """Return the files and lines of the product that these inputs execute. Each is a target's name and its bytes."""
    lines = set()

    def trace(frame, event, _argument):
        if not frame.f_code.co_filename.startswith(PRODUCT):
            return None
        if event == "line":
            lines.add((frame.f_code.co_filename, frame.f_lineno))
        return trace

    previous = sys.gettrace()
    for name, data in inputs:
        run = TARGETS[name].run
        run(data)  # The first run fills caches. Their lines would otherwise count for whichever input comes first.
        sys.settrace(trace)
        try:
            run(data)
        finally:
            sys.settrace(previous)
    return lines


def needed(given, candidates):
    """Those ``candidates`` that, together with the ``given`` inputs, reach every line that all of them reach."""
    known = lines_reached(given)
    reached = {candidate: lines_reached([candidate]) - known for candidate in set(candidates)}
    # We try to drop the weakest inputs first, and of two equal ones the longer.
    for candidate in sorted(reached, key=lambda pair: (len(reached[pair]), -len(pair[1]), pair)):
        lines = reached.pop(candidate)
        if lines.difference(*reached.values()):
            reached[candidate] = lines
    return sorted(reached)
