"""Asks Git which lines of the code have changed since a commit."""

import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

_FILE = re.compile(r"\+\+\+ b/(.+)")
_HUNK = re.compile(r"@@ \S+ \+(\d+)(?:,(\d+))? @@")


def since(commit: str) -> dict[Path, set[int]]:
    """Return the new and the edited lines of each Python file in the working tree."""
    command = [
        "git",
        "diff",
        "--unified=0",
        "--dst-prefix=b/",
        f"{commit}^{{commit}}",
        "--",
        "*.py",
    ]
    diff = subprocess.run(command, capture_output=True, text=True, check=False)
    if diff.returncode != 0:
        sys.exit(f"There is no commit {commit}.")
    lines = defaultdict[Path, set[int]](set)
    path = Path()
    for line in diff.stdout.splitlines():
        if file := _FILE.match(line):
            path = Path(file[1])
        elif hunk := _HUNK.match(line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            lines[path].update(range(first, first + count))
    return lines
