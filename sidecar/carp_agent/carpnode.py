"""Parses the API server's list and watch responses for this node's CarpNode.

This module validates the metadata. Anyone may have edited the spec or the status, so it skips their
malformed fields, and leaves the content of each entry to its callers. It does no IO.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import TypeVar

from msgspec import structs

from carp_agent.errors import BadResponse
from carp_common.documents.group_entry import GroupEntry
from carp_common.documents.schema import PARSE_ERRORS, Document, read, salvage
from carp_common.objects import k8s
from carp_common.objects.node import NodeSpec, NodeStatus

PATH = "/apis/kubecarp.io/v1alpha1/carpnodes"

_RESOURCE_VERSION = re.compile(r"[A-Za-z0-9_.:-]{1,128}")
"""A resourceVersion is opaque, but we restrict its characters because it goes into a URL."""
_HTTP_GONE = 410


@dataclass(frozen=True, slots=True, eq=False)
class CarpNode:
    """A snapshot of the CarpNode object."""

    name: str
    uid: str
    generation: int
    spec: NodeSpec
    status: NodeStatus
    size_bytes: int = 0
    """The length of the object as JSON, which is about what etcd stores for each write."""

    @property
    def version(self) -> tuple[str, int]:
        """The UID and the generation. The generation alone restarts at 1 in a recreated object."""
        return self.uid, self.generation

    @property
    def groups(self) -> tuple[GroupEntry, ...]:
        return self.spec.groups

    def with_groups(self, groups: Iterable[GroupEntry]) -> "CarpNode":
        """Return a copy with other entries in its spec."""
        return replace(self, spec=structs.replace(self.spec, groups=tuple(groups)))


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """One event of a watch on the CarpNode."""

    version: str
    """The resourceVersion at which to resume the watch."""
    node: CarpNode | None
    """The current object. None if it was deleted, or if the event carries no object."""
    bookmark: bool = False
    """The event only advances the resourceVersion."""
    expired: bool = False
    """The resourceVersion of the watch is too old, so the caller must list again."""


_Document = TypeVar("_Document", bound=Document)


def parse_list_untrusted(data: bytes, name: str) -> tuple[CarpNode | None, str]:
    """Parse the response to a list request for the CarpNode ``name``.

    Returns the object, or None if it does not exist, and the resourceVersion to watch from. Raises
    BadResponse.
    """
    page = _parse_untrusted(k8s.Page, data)
    if page.items is None or len(page.items) > 1:
        count = "no" if page.items is None else len(page.items)
        raise BadResponse(f"a list of one object has {count} items")
    node = _node_untrusted(page.items[0], name, len(data)) if page.items else None
    return node, _version_untrusted(page.metadata)


def parse_count_untrusted(data: bytes) -> int:
    """Return the number of all CarpNodes, from the first page of their list. Raises BadResponse."""
    page = _parse_untrusted(k8s.Page, data)
    return len(page.items or ()) + page.metadata.remaining_item_count


def parse_event_untrusted(line: bytes, name: str) -> WatchEvent:
    """Parse one line of a watch on the CarpNode ``name``. Raises BadResponse."""
    event = _parse_untrusted(k8s.WatchEvent, line)
    kind, content = event.type, event.object
    if kind == "ERROR":
        if content.get("code") == _HTTP_GONE:
            return WatchEvent("", None, expired=True)
        raise BadResponse(f"the watch ended with code {content.get('code')!r:.20}")
    version = _version_untrusted(k8s.metadata_of(content))
    if kind == "BOOKMARK":
        return WatchEvent(version, None, bookmark=True)
    if kind not in {"ADDED", "MODIFIED", "DELETED"}:
        # Skip event types that a later version of Kubernetes may add.
        return WatchEvent(version, None, bookmark=True)
    node = _node_untrusted(content, name, len(line))
    return WatchEvent(version, None if kind == "DELETED" else node)


def _parse_untrusted(kind: type[_Document], data: bytes) -> _Document:
    try:
        document = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise BadResponse("the answer is not JSON") from error
    return _read_untrusted(kind, document)


def _read_untrusted(kind: type[_Document], document: object) -> _Document:
    try:
        return read(kind, document)
    except PARSE_ERRORS as error:
        raise BadResponse(f"the answer is malformed: {error}") from error


def _version_untrusted(metadata: k8s.Metadata) -> str:
    if not _RESOURCE_VERSION.fullmatch(metadata.resource_version):
        raise BadResponse("an object has no resourceVersion")
    return metadata.resource_version


def _node_untrusted(content: object, name: str, size_bytes: int) -> CarpNode:
    stored = _read_untrusted(k8s.CustomObject, content)
    metadata = stored.metadata
    if metadata.name != name:
        raise BadResponse(f"the object is not the CarpNode {name}")
    # Generation 0 is reserved. For the sidecar, it means that there is no CarpNode.
    if not metadata.uid or metadata.generation < 1:
        raise BadResponse("the CarpNode has no uid or no generation")
    spec = salvage(NodeSpec, stored.spec)
    status = salvage(NodeStatus, stored.status)
    return CarpNode(name, metadata.uid, metadata.generation, spec, status, size_bytes)
