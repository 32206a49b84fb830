"""The files of earlier releases, from the history of the checkout. Only acceptance tests may need them."""

import subprocess
from pathlib import Path

RELEASES = (
    "211f64c",
    "09c477a",
    "0f87029",
    "e3a27670",
    "5f5ab707",
    "0afa4a69",
    "7fb5c9c3",
    "b5287486",
    "7470a5b5",
    "a372eb57",
    "0dd80701",
    "8b754a6d",
    "bd96ea0d",
)
"""The commits that count as released, the oldest first. What any of them has stored must still open."""
LAST_RELEASE = RELEASES[-1]
"""The only release that runs beside the checkout, in a rolling upgrade and its rollback."""
LAST_VERSION = "0.12.0"
"""The version of that release."""


def unpack(commit: str, folder: Path) -> Path:
    """Write the files of a commit into a new folder below ``folder``, and return that."""
    packed = subprocess.run(["git", "archive", commit], cwd=Path(__file__).parents[2], capture_output=True, check=False)
    assert packed.returncode == 0, (
        f"this checkout lacks the commit {commit}; run `git fetch --unshallow`: {packed.stderr.decode()}"
    )
    (folder / commit).mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "--extract", "-C", folder / commit], input=packed.stdout, check=True)
    return folder / commit
