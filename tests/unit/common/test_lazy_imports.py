"""Which imports wait for their first use in the operator and the agent."""

import os
import subprocess
import sys

from lab.kube.operator_process import SOURCES

PROGRAM = """
from carp_common.runtime.lazy_imports import make_libraries_lazy
make_libraries_lazy()
import sys
import carp_program
print(*sorted({"library", "unused_by_us", "listed", "unused_by_library"} & sys.modules.keys()))
print(carp_program.listed.VALUE, carp_program.library.unused_by_library.VALUE)
"""


def test_only_the_imports_of_libraries_and_the_listed_ones_of_ours_are_lazy(tmp_path):
    (tmp_path / "carp_program.py").write_text('__lazy_modules__ = ["listed"]\nimport library, listed, unused_by_us')
    (tmp_path / "library.py").write_text("import unused_by_library")
    for name in "unused_by_us", "listed", "unused_by_library":
        (tmp_path / f"{name}.py").write_text("VALUE = 1")
    environment = os.environ | {"PYTHONPATH": f"{SOURCES}{os.pathsep}{tmp_path}"}
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], env=environment, text=True, timeout=60)
    loaded = "library unused_by_us" if sys.version_info >= (3, 15) else "library listed unused_by_library unused_by_us"
    assert output.splitlines() == [loaded, "1 1"]
