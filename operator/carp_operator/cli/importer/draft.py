"""A CarpPool while it is being translated, and its manifest."""

from dataclasses import dataclass, field

from carp_common.documents.json_types import Json
from carp_operator.api.names import GROUP, VERSION
from carp_operator.api.pool import AddressRange
from carp_operator.api.selector import Selector
from carp_operator.cli.importer.ranges import format_range, merged
from carp_operator.cli.importer.selectors import EVERYTHING, selector_json


@dataclass(slots=True, kw_only=True)
class PoolDraft:
    """The fields of a CarpPool that an import can set."""

    place: str
    """The file and the object that the pool comes from, for messages."""
    name: str
    ranges: list[AddressRange]
    auto_assign: bool = True
    priority: int = 0
    shares_across_namespaces: bool = False
    namespaces: Selector = EVERYTHING
    services: Selector = EVERYTHING
    nodes: Selector = EVERYTHING
    preferred_nodes: list[Selector] = field(default_factory=list)
    interface: dict[str, str] = field(default_factory=dict)
    """Either ``name`` or ``pattern``."""

    def manifest(self) -> Json:
        """Return the CarpPool, without the fields that have their default."""
        group = {
            "interface": self.interface,
            "nodeSelector": selector_json(self.nodes),
            "preferredNodes": list(map(selector_json, self.preferred_nodes)),
        }
        optional = {
            "priority": self.priority,
            "shareAcrossNamespaces": self.shares_across_namespaces,
            "namespaceSelector": selector_json(self.namespaces),
            "serviceSelector": selector_json(self.services),
            "group": {name: value for name, value in group.items() if value},
        }
        spec: Json = {"addresses": list(map(format_range, merged(self.ranges)))}
        if not self.auto_assign:
            spec["autoAssign"] = False
        return {
            "apiVersion": f"{GROUP}/{VERSION}",
            "kind": "CarpPool",
            "metadata": {"name": self.name},
            "spec": spec | {name: value for name, value in optional.items() if value},
        }
