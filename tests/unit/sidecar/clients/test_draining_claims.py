"""Which claims of a former master a returning master ignores, on a virtual clock."""

import pytest

from unit.sidecar.clients.fake_members import POD, V4, on_virtual_clock
from unit.sidecar.clients.test_draining_decisions import draining_members, entry, hand_over


@pytest.mark.parametrize("stay_s", [0.1, 0.7, 1, 5])
@on_virtual_clock
async def test_a_returning_master_keeps_a_connection_that_an_earlier_master_claims(stay_s):
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    b.sockets = {V4}
    b.kernel.translated = {POD}
    await hand_over(b, c, a, wait_s=stay_s)
    b.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    await hand_over(c, b, a)
    assert (b.sockets, set(b.kernel.without_socket)) == ({V4}, {POD})
