"""The process that atheris drives, which fuzzes one target with coverage feedback.

Usage: ``python driver.py TARGET [CORPUS...] [-libfuzzer=options]``
"""

import logging
import sys
from pathlib import Path

import atheris

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / folder) for folder in ("tests", "sidecar", "operator")]

from carp_compat.finder import OldImportFinder  # noqa: E402

# This hook loads each module that has an old name itself, so atheris would not see its branches.
sys.meta_path[:] = [finder for finder in sys.meta_path if not isinstance(finder, OldImportFinder)]

with atheris.instrument_imports(
    include=["carp_protocol", "carp_common", "carp_sidecar", "carp_agent", "carp_operator"]
):
    from fuzz.targets import TARGETS


def main() -> None:
    """Never returns: libFuzzer ends the process."""
    logging.disable(logging.CRITICAL)
    name = sys.argv.pop(1)
    atheris.Setup(sys.argv, TARGETS[name].run)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
