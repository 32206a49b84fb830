"""Parses the API server's list and watch responses for this node's CarpNode.

This module validates the metadata, and leaves the content of ``spec`` to its callers. It does no
IO.
"""

import json
import re
from dataclasses import dataclass
from typing import Any, cast

from carp_agent.errors import BadResponse
from carp_common.documents.group_entry import GroupEntry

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
    spec: dict[str, Any]
    status: dict[str, Any]
    size_bytes: int = 0
    """The length of the object as JSON, which is about what etcd stores for each write."""

    @property
    def version(self) -> tuple[str, int]:
        """The UID and the generation. The generation alone restarts at 1 in a recreated object."""
        return self.uid, self.generation

    @property
    def groups(self) -> list[GroupEntry]:
        """The entries of ``spec.groups`` that are JSON objects."""
        groups = self.spec.get("groups")
        if not isinstance(groups, list):
            return []
        return [cast(GroupEntry, group) for group in groups if isinstance(group, dict)]

    @property
    def omit_master_of(self) -> frozenset[str]:
        """The groups whose master this node leaves to other backups to report."""
        names = self.spec.get("omitMasterOf")
        return frozenset(map(str, names)) if isinstance(names, list) else frozenset()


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


def parse_list_untrusted(data: bytes, name: str) -> tuple[CarpNode | None, str]:
    """Parse the response to a list request for the CarpNode ``name``.

    Returns the object, or None if it does not exist, and the resourceVersion to watch from. Raises
    BadResponse.
    """
    document = _load_json_untrusted(data)
    items = document.get("items")
    if not isinstance(items, list) or len(items) > 1:
        raise BadResponse(
            f"a list of one object has {len(items) if isinstance(items, list) else 'no'} items"
        )
    node = _node_untrusted(items[0], name, len(data)) if items else None
    return node, _version_untrusted(document)


def parse_count_untrusted(data: bytes) -> int:
    """Return the number of all CarpNodes, from the first page of their list. Raises BadResponse."""
    document = _load_json_untrusted(data)
    items = document.get("items") or []
    metadata = document.get("metadata")
    remaining = metadata.get("remainingItemCount", 0) if isinstance(metadata, dict) else None
    if not isinstance(items, list) or type(remaining) is not int:
        raise BadResponse("a list does not say how long it is")
    return len(items) + remaining


def parse_event_untrusted(line: bytes, name: str) -> WatchEvent:
    """Parse one line of a watch on the CarpNode ``name``. Raises BadResponse."""
    document = _load_json_untrusted(line)
    kind = document.get("type")
    content = document.get("object")
    if not isinstance(content, dict):
        raise BadResponse("an event of the watch has no object")
    if kind == "ERROR":
        if content.get("code") == _HTTP_GONE:
            return WatchEvent("", None, expired=True)
        raise BadResponse(f"the watch ended with code {content.get('code')!r:.20}")
    version = _version_untrusted(content)
    if kind == "BOOKMARK":
        return WatchEvent(version, None, bookmark=True)
    if kind not in {"ADDED", "MODIFIED", "DELETED"}:
        # Skip event types that a later version of Kubernetes may add.
        return WatchEvent(version, None, bookmark=True)
    node = _node_untrusted(content, name, len(line))
    return WatchEvent(version, None if kind == "DELETED" else node)


def _load_json_untrusted(data: bytes) -> dict[str, Any]:
    try:
        document = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise BadResponse("the answer is not JSON") from error
    if not isinstance(document, dict):
        raise BadResponse("the answer is not an object")
    return document


def _version_untrusted(content: dict[str, Any]) -> str:
    metadata = content.get("metadata")
    version = metadata.get("resourceVersion") if isinstance(metadata, dict) else None
    if not isinstance(version, str) or not _RESOURCE_VERSION.fullmatch(version):
        raise BadResponse("an object has no resourceVersion")
    return version


def _node_untrusted(content: object, name: str, size_bytes: int) -> CarpNode:
    metadata = content.get("metadata") if isinstance(content, dict) else None
    if (
        not isinstance(content, dict)
        or not isinstance(metadata, dict)
        or metadata.get("name") != name
    ):
        raise BadResponse(f"the object is not the CarpNode {name}")
    uid = metadata.get("uid")
    generation = metadata.get("generation")
    # isinstance() would accept True as an int. Generation 0 is reserved: it tells the sidecar that
    # there is no CarpNode.
    if not isinstance(uid, str) or type(generation) is not int or generation < 1:
        raise BadResponse("the CarpNode has no uid or no generation")
    spec = content.get("spec", {})
    status = content.get("status", {})
    if not isinstance(spec, dict) or not isinstance(status, dict):
        raise BadResponse("spec or status of the CarpNode is not an object")
    return CarpNode(name, uid, generation, spec, status, size_bytes)
