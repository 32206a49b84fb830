"""The definitions as YAML, for the chart and for ``kubectl apply``: generated, so that code, chart and documentation agree."""

__all__ = ["CRDS", "crds_yaml"]

import yaml

from .group_schema import group_crd
from .node_schema import node_crd
from .pool_schema import pool_crd

CRDS = (group_crd(), node_crd(), pool_crd())


def crds_yaml() -> dict[str, str]:
    """Text of the definitions by file name."""
    return {
        f"{crd['spec']['names']['plural']}.yaml": yaml.safe_dump(
            crd, sort_keys=False, allow_unicode=True, width=120
        )
        for crd in CRDS
    }
