"""Silent clients are woken and connections drain on Debian's kernel, which is older than that of most test machines."""

from pathlib import Path

import pytest

from lab.hosts.sidecar import SOURCES
from lab.machines.debian_kernel import run_python
from lab.programs import draining_in_qemu, silent_clients_in_qemu

LIMIT_S = 900


@pytest.mark.needs("qemu-system-x86_64")
@pytest.mark.timeout(2 * LIMIT_S)
@pytest.mark.parametrize("release", [11, 12], ids=["Linux 5.10", "Linux 6.1"])
def test_silent_clients_are_reset_and_sockets_closed_on_debians_kernel(tmp_path, release):
    program = Path(silent_clients_in_qemu.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[2]}", LIMIT_S, release=release)
    print(said)
    assert "passed: handover" in said, said
    assert "passed: death" in said, said


@pytest.mark.needs("qemu-system-x86_64")
@pytest.mark.timeout(2 * LIMIT_S)
@pytest.mark.parametrize("release", [11, 12], ids=["Linux 5.10", "Linux 6.1"])
def test_connections_drain_on_debians_kernel(tmp_path, release):
    program = Path(draining_in_qemu.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[2]}", LIMIT_S, release=release)
    assert "passed: draining" in said, said
