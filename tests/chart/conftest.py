"""Fixtures of the chart layer: each version of Helm, alone or with a real API server that lacks our CRDs."""

__all__ = ["api", "control_plane", "lab", "shared_control_plane"]

from pathlib import Path

import pytest

from chart.helm import Helm
from lab.fixtures import lab
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import Json
from lab.kube.kube_fixtures import api, control_plane, shared_control_plane

HELMS = [
    pytest.param("helm3", marks=[pytest.mark.needs("helm3"), pytest.mark.acceptance]),
    pytest.param("helm4", marks=pytest.mark.needs("helm4")),
]


@pytest.fixture(scope="session")
def crds() -> list[Json]:
    """None: the chart installs them."""
    return []


@pytest.fixture(params=HELMS)
def helm(request: pytest.FixtureRequest, tmp_path: Path) -> Helm:
    """Each Helm, without a cluster."""
    return Helm(request.param, tmp_path)


@pytest.fixture(params=HELMS)
def cluster_helm(request: pytest.FixtureRequest, tmp_path: Path, control_plane: ControlPlane) -> Helm:
    """Each Helm, before an empty cluster."""
    return Helm(request.param, tmp_path, control_plane)
