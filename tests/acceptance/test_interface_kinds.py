"""Kinds of interfaces that the kernel of a test machine may lack, on Debian's own kernel."""

import json
from pathlib import Path

import pytest

from lab.hosts.sidecar import SOURCES
from lab.machines.debian_kernel import run_python
from lab.programs import bridge_kinds, interface_kinds, without_ipv6

LIMIT_S = 900
"""It took 96 s on one processor. The first run also downloads the kernel, 70 MB."""

pytestmark = [pytest.mark.needs("qemu-system-x86_64", "apt-get"), pytest.mark.timeout(LIMIT_S + 60)]


def test_an_address_moves_on_every_kind_of_interface(tmp_path: Path) -> None:
    program = Path(interface_kinds.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[2]}", LIMIT_S)
    results = [json.loads(line) for line in said.splitlines() if line.startswith("{")]
    assert {one["kind"]: one["problem"] for one in results} == dict.fromkeys(interface_kinds.KINDS, ""), said


@pytest.mark.needs("nft", "iptables-nft")
def test_requests_reach_only_the_master_on_bridges_with_vlans_and_on_two_bridges(tmp_path: Path) -> None:
    program = Path(bridge_kinds.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{SOURCES}/../operator:{program.parents[2]}", LIMIT_S)
    results = [json.loads(line) for line in said.splitlines() if line.startswith("{")]
    expected = {check.__name__: "" for check in bridge_kinds.CHECKS}
    assert {one["check"]: one["problem"] for one in results} == expected, said


def test_addresses_move_on_a_kernel_without_ipv6(tmp_path: Path) -> None:
    program = Path(without_ipv6.__file__)
    said = run_python(program, tmp_path, f"{SOURCES}:{program.parents[2]}", LIMIT_S, "ipv6.disable=1")
    assert "virtual answers\ninterface answers\n" in said, said
    assert "Traceback" not in said
