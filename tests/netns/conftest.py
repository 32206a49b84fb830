"""Fixtures of the netns layer."""

__all__ = ["lab", "real_root"]

import pytest

from lab.fixtures import lab, real_root


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    """The hosts of a lab cannot reach the proxy of this machine."""
    monkeypatch.setenv("no_proxy", "*")
