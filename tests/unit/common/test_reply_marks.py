"""No other program takes the mark of a reply for one of its own, whatever the interface and the VHID."""

import pytest

from carp_common.kernel.priorities import reply_mark, reply_table_number

INDICES = range(1 << 14)
FOREIGN = {
    "Tailscale, its own packets": (0x80000, 0xFF0000),
    "Tailscale, subnet routes": (0x40000, 0xFF0000),
    "kube-proxy, masquerade": (0x4000, 0x4000),
    "kubelet, drop": (0x8000, 0x8000),
    "Cilium, to its proxy": (0x200, 0xF00),
    "Cilium, from its proxy": (0xA00, 0xE00),
    "Cilium, decrypt": (0xD00, 0xF00),
    "Cilium, encrypt": (0xE00, 0xF00),
    "Istio, to its proxy": (0x111, 0xFFF),
    "Istio, from its proxy": (0x539, 0xFFF),
    "wg-quick": (51820, 0xFFFFFFFF),
}
"""The value and the mask of each match."""


@pytest.fixture(scope="module")
def marks():
    every_index = [reply_mark(index, 255) for index in INDICES]
    return every_index + [reply_mark(index, vhid) for index in (4, 8, 9) for vhid in range(1, 255)]


@pytest.mark.parametrize("value, mask", FOREIGN.values(), ids=FOREIGN)
def test_no_foreign_rule_matches(marks, value, mask):
    assert [hex(mark) for mark in marks if mark & mask == value] == []


def test_each_group_has_a_mark_of_its_own(marks):
    assert len(set(marks)) == len(marks)


def test_an_upgrade_changes_no_table_and_only_the_marks_that_tailscale_uses():
    assert reply_table_number(8, 200) == 0x400800C8
    changed = {index % 256 for index in INDICES if reply_mark(index, 1) != reply_table_number(index, 1)}
    assert changed == {4, 8}
