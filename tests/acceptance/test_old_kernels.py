"""The rules of the sidecar and the detour work on the oldest kernels that the manual promises."""

import json
from pathlib import Path

import pytest

from lab.hosts.sidecar import SOURCES
from lab.machines.debian_kernel import run_python
from lab.programs import old_kernel, old_kernel_ports

LIMIT_S = 1500

pytestmark = [pytest.mark.needs("qemu-system-x86_64", "apt-get", "nft"), pytest.mark.timeout(LIMIT_S + 60)]


@pytest.mark.parametrize("debian", [pytest.param(12, id="Linux 6.1"), pytest.param(11, id="Linux 5.10")])
def test_all_tables_load_and_a_reset_a_handover_the_fence_egress_and_spread_work(debian, tmp_path):
    program = Path(old_kernel.__file__)
    said = run_python(
        program, tmp_path, f"{SOURCES}:{SOURCES}/../operator:{program.parents[2]}", LIMIT_S, release=debian
    )
    results = [json.loads(line) for line in said.splitlines() if line.startswith("{")]
    assert {one["check"]: one["problem"] for one in results} == {check.__name__: "" for check in old_kernel.CHECKS}, (
        said
    )


@pytest.mark.timeout(2 * LIMIT_S + 60)
def test_on_linux_6_1_a_node_gets_the_egress_ports_for_150_connections_a_second(tmp_path):
    program = Path(old_kernel_ports.__file__)
    python_path = f"{SOURCES}:{SOURCES}/../operator:{program.parents[2]}"
    said = run_python(program, tmp_path, python_path, 2 * LIMIT_S, old_kernel_ports.KERNEL_OPTIONS)
    assert "conntrack limit: 131072" in said.splitlines(), said
    assert "failures: 0" in said.splitlines(), said
