"""Fixtures of the acceptance layer."""

__all__ = ["lab", "real_root"]

from lab.fixtures import lab, real_root
