"""The routes for a node's own connections work on the oldest supported kernel too."""

from pathlib import Path

import pytest

from lab.hosts.sidecar import SOURCES
from lab.machines.debian_kernel import run_python
from lab.programs import own_connections

LIMIT_S = 900


@pytest.mark.needs("qemu-system-x86_64")
@pytest.mark.timeout(2 * LIMIT_S)
def test_connections_of_the_master_survive_a_handover_on_linux_5_10(tmp_path):
    program = Path(own_connections.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[2]}", LIMIT_S, release=11)
    assert "passed: virtual_mac=True" in said, said
    assert "passed: virtual_mac=False" in said, said
