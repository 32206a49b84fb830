"""Silent clients are woken on Debian's own kernel too, which is years older than that of most test machines."""

from pathlib import Path

import pytest

from lab import silent_clients_in_qemu
from lab.debian_kernel import run_python
from lab.sidecar import SOURCES

LIMIT_S = 900


@pytest.mark.needs("qemu-system-x86_64")
@pytest.mark.timeout(2 * LIMIT_S)
def test_silent_clients_are_reset_on_debians_kernel(tmp_path):
    program = Path(silent_clients_in_qemu.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[1]}", LIMIT_S)
    print(said)
    assert "passed: handover" in said, said
    assert "passed: death" in said, said
