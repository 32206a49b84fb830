"""Lets a test give JSON to the agent, and get JSON back, as the API server does."""

from carp_agent.carpnode import CarpNode
from carp_agent.report.build import StatusInput, build_untrusted
from carp_common.documents.json_types import Json
from carp_common.documents.schema import salvage, write
from carp_common.objects.node import NodeSpec, NodeStatus


def watched_node(name: str, uid: str, generation: int, spec: Json, status: Json, size_bytes: int = 0) -> CarpNode:
    return CarpNode(name, uid, generation, salvage(NodeSpec, spec), salvage(NodeStatus, status), size_bytes)


def build_json(given: StatusInput, previous: Json) -> Json:
    """Return the status that the agent builds."""
    return write(build_untrusted(given, salvage(NodeStatus, previous)))
