"""Renders the CustomResourceDefinitions as YAML, for the Helm chart and for ``kubectl apply``.

The files are generated, so that the code, the chart and the documentation always agree.
"""

from carp_operator.api.group_schema import group_crd
from carp_operator.api.node_schema import node_crd
from carp_operator.api.pool_schema import pool_crd
from carp_operator.yaml_output import yaml_text

CRDS = (group_crd(), node_crd(), pool_crd())


def crds_yaml() -> dict[str, str]:
    """Return the YAML text of each definition by file name."""
    return {f"{crd['spec']['names']['plural']}.yaml": yaml_text(crd) for crd in CRDS}
