"""Which blocks of source ports a node gets, keeps and gives back."""

from collections import Counter

import pytest

from carp_common.documents.egress import Block
from carp_operator.egress.blocks import LAYOUT, BlockOwners

V4, V6 = "192.0.2.1", "2001:db8::1"
LARGE, SECOND, THIRD, MEDIUM = (Block("a", *ports) for ports in LAYOUT[:4])


def draining(block):
    return block._replace(is_draining=True)


def owners_of(*blocks):
    owners = BlockOwners()
    assert all(owners.claim([V4], block) for block in blocks)
    return owners


def test_the_blocks_have_the_documented_sizes():
    assert Counter(Block("a", *ports).size for ports in LAYOUT) == {8192: 3, 2048: 4, 512: 20, 256: 73}


def test_a_block_that_another_node_has_at_one_address_is_claimed_at_none():
    owners = owners_of(LARGE)
    assert not owners.claim([V6, V4], LARGE._replace(node="b"))
    assert owners.claim([V6, V4], LARGE)


def test_a_node_gets_its_largest_block_at_a_shared_address_and_another_node_the_first_free_one():
    owners = owners_of(MEDIUM, SECOND)
    assert owners.assign([V4], "a") == SECOND
    assert [owners.assign([V4], node) for node in "bc"] == [LARGE._replace(node="b"), THIRD._replace(node="c")]


@pytest.mark.parametrize(
    "blocks, wanted, empty, expected",
    [
        pytest.param([SECOND], 8192, [], [SECOND], id="just enough"),
        pytest.param([LARGE], 8193, [], [LARGE, SECOND], id="one port more"),
        pytest.param([LARGE, SECOND], 8192, [], [LARGE, draining(SECOND)], id="too many"),
        pytest.param([LARGE, SECOND], 8193, [SECOND.first], [LARGE, SECOND], id="empty but needed"),
        pytest.param([LARGE, draining(SECOND)], 1, [], [LARGE, draining(SECOND)], id="still in use"),
        pytest.param([LARGE, draining(SECOND)], 1, [SECOND.first], [LARGE], id="drained"),
        pytest.param([LARGE, draining(SECOND)], 8193, [], [LARGE, SECOND], id="needed again"),
        pytest.param([LARGE], 8193, [SECOND.first], [LARGE, THIRD], id="just given back"),
        pytest.param([MEDIUM], 1, [], [draining(MEDIUM), LARGE], id="a larger one is free"),
    ],
)
def test_a_node_uses_as_few_and_as_large_blocks_as_it_can(blocks, wanted, empty, expected):
    assert owners_of(*blocks).adjust([V4], blocks, wanted, empty) == expected


def test_a_node_that_needs_more_first_takes_what_it_has_for_another_service_and_each_block_once():
    owners = owners_of(LARGE, THIRD)
    assert owners.adjust([V4], [LARGE], 3 * 8192 + 1, []) == [LARGE, THIRD, SECOND, MEDIUM]
