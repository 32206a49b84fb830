"""The page about a failover, as a reader sees it in a browser."""

import pytest

from lab.chromium import look_at
from lab.hosts.failover_page import failover_page
from lab.hosts.network import Lab

pytestmark = pytest.mark.needs("netns", "chromium")


def test_the_page_can_be_read_on_light_and_dark_screens(lab: Lab) -> None:
    page = failover_page(lab)
    for dark in (False, True):
        look = look_at(page, dark=dark)
        assert look.is_dark is dark
        assert look.contrast >= 4.5
        assert look.overflow_px <= 0
