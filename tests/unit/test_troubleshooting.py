"""Installed alerts link to docs/how-to/troubleshooting.md, and users search the reference for reasons."""

import re
from pathlib import Path

import pytest

from lab.fakes.manifests import REFUSED_LATER

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/how-to/troubleshooting.md").read_text()
REASONS = (ROOT / "docs/reference/reasons.md").read_text()

RELEASED_ANCHORS = (
    # The alerts of 211f64c have no links. These are the ones of 09c477a.
    "a-service-does-not-work",
    "authentication-failed",
    "it-keeps-moving",
    "no-master",
    "not-programmed",
    "several-masters",
    "the-sidecar-does-not-answer",
    "two-hosts-answer",
)


@pytest.mark.parametrize("anchor", RELEASED_ANCHORS)
def test_the_link_of_a_released_alert_leads_to_a_section(anchor):
    titles = re.findall(r"^## (.+)$", PAGE, re.MULTILINE)
    assert anchor in {title.lower().replace(" ", "-") for title in titles}


def test_each_reason_for_which_a_group_is_refused_is_explained():
    assert [case.reason for case in REFUSED_LATER if f"`{case.reason}`" not in REASONS] == []
