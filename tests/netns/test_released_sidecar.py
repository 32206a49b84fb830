"""The part of tests/unit/test_released.py that needs running sidecars."""

import pytest

from released.compare import lost
from released.offers import sidecar_json


@pytest.mark.slow
def test_a_sidecar_reports_every_field_that_a_release_reported(lab):
    missing = lost(sidecar_json, sidecar_json(lab))
    assert not missing, "\n".join(missing)
