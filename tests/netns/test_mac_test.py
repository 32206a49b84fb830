"""The test for virtual MACs on a real kernel. Its verdict stays, so a pause of the sidecar must not change it."""

import asyncio
import time
from contextlib import contextmanager

import pytest

from carp_sidecar.packets.mac_test import find_obstacle

pytestmark = pytest.mark.needs("netns", "ip")


class Member:
    """Stands in for the responder: the sidecar of ``host`` answers the search with this ``number``, while ours has no processor."""

    port = 9112

    def __init__(self, host, number):
        self._address = host.address()
        self._searches_left = number

    @contextmanager
    def finder(self, _index, _own, on_found):
        def search():
            self._searches_left -= 1
            if self._searches_left == 0:
                loop = asyncio.get_running_loop()
                loop.call_soon(time.sleep, 0.1)
                loop.call_later(0.01, on_found, self._address)

        yield search


@pytest.mark.parametrize("number", [1, 5], ids=["the first search", "the last search"])
def test_a_member_that_answers_late_is_still_asked(lab, number):
    test = find_obstacle("eth0", lab["a"].address(), Member(lab["b"], number))
    assert lab["a"].namespace.call(asyncio.run, test) == ""
