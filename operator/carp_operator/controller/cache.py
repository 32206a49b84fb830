"""Turns the objects that the watches deliver into the World, and notes what changed since the last plan. Knows neither kopf nor requests.

A report of a CarpNode changes one group, a heartbeat of a kubelet nothing: telling these apart is what keeps a large cluster cheap.
"""

__all__ = ["Cache", "Kind", "SeenVersions", "VersionedCache"]

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, TypeVar

from carp_operator.api.errors import BadObject
from carp_operator.api.group import CarpGroup, read_group, unreadable_group
from carp_operator.api.names import KEY_RING_TYPE, key_ring_name
from carp_operator.api.node import CarpNode, Node, read_carp_node, read_node
from carp_operator.api.outages import read_unserved
from carp_operator.api.pool import read_pool
from carp_operator.api.service import read_service
from carp_operator.kube.bodies import read_ring, read_secret
from carp_operator.plan.keys import KEY_FIELDS
from carp_operator.plan.node_ports import NodePortUsage, has_closed_node_ports
from carp_operator.plan.stored import AlteredWrite, compare
from carp_operator.plan.world import Changes, KeyRing, World

_log = logging.getLogger(__name__)

Body = Mapping[str, Any]
_T = TypeVar("_T")

_REMEMBERED = 4096
"""Deleted objects: far more than are deleted while one request is under way."""


class Kind(StrEnum):
    """What is watched."""

    GROUP = "CarpGroup"
    NODE = "Node"
    CARP_NODE = "CarpNode"
    SECRET = "Secret"  # noqa: S105  a kind of object
    POOL = "CarpPool"
    SERVICE = "Service"
    NAMESPACE = "Namespace"


@dataclass(frozen=True, slots=True)
class SeenVersions:
    """What the API server had sent of one kind at some moment. A list that is requested afterwards cannot be older."""

    kind: Kind
    newest: int
    versions: Mapping[str, int]
    """By name."""
    gone: frozenset[str]
    """uids of objects that were deleted."""

    def is_undone_by(self, bodies: Iterable[Body], version: int) -> bool:
        """Whether such a list is older all the same, because etcd was restored.

        The version of the list may have caught up, or an administrator has raised it. Then only the objects show the restore.
        """
        if 0 < version < self.newest:
            return True
        for body in bodies:
            metadata = body["metadata"]
            is_back = metadata.get("uid") in self.gone and not metadata.get("deletionTimestamp")
            if is_back or _number(metadata.get("resourceVersion")) < self.versions.get(
                _name_of(self.kind, metadata), 0
            ):
                return True
        return False


class VersionedCache(ABC):
    """Base class of the caches that watches fill. It filters out updates that are out of date.

    An object can arrive from a watch, from a list, or in the response to one of our own writes, and
    these overtake each other. So this class remembers the resourceVersion of each object. A
    subclass decides in ``_store`` and ``_remove`` what it keeps of the objects.
    """

    def __init__(self) -> None:
        self._versions: dict[tuple[Kind, str], int] = {}
        self._newest: dict[Kind, int] = {}
        self._uids: dict[tuple[Kind, str], str] = {}
        self._gone: dict[str, None] = {}
        """The uids of deleted objects, the oldest first.

        The response to one of our own writes can arrive after the watch has reported the deletion.
        """

    @abstractmethod
    def _store(self, kind: Kind, name: str, body: Body) -> None:
        """Keep the newest version of an object."""

    @abstractmethod
    def _remove(self, kind: Kind, name: str) -> None:
        """Remove a deleted object."""

    def put(self, kind: Kind, body: Body) -> None:
        """Store an object, unless the cache has a newer version or knows that it was deleted."""
        metadata = body.get("metadata") or {}
        name = _name_of(kind, metadata)
        uid = str(metadata.get("uid", ""))
        version = _number(metadata.get("resourceVersion"))
        if version < self._versions.get((kind, name), 0) or (uid and uid in self._gone):
            return
        self._versions[kind, name] = version
        self._uids[kind, name] = uid
        self._store(kind, name, body)

    def drop(self, kind: Kind, body: Body) -> None:
        """Remove a deleted object, unless a new object with the same name has replaced it."""
        name = _name_of(kind, body["metadata"])
        uid = str(body["metadata"].get("uid", ""))
        if self._uids.get((kind, name), uid) == uid:
            self._forget(kind, name)
        self._gone[uid] = None
        if len(self._gone) > _REMEMBERED:
            del self._gone[next(iter(self._gone))]

    def replace_all(self, kind: Kind, bodies: Iterable[Body], version: int) -> None:
        """Store the complete list of a kind, which has the resourceVersion ``version``.

        An object that is not in the list is removed, unless it is newer than the list.
        """
        names = set()
        for body in bodies:
            names.add(_name_of(kind, body["metadata"]))
            self.put(kind, body)
        for name, cached_version in self._versions_of(kind).items():
            if name not in names and cached_version <= version:
                self._forget(kind, name)

    def note_version(self, kind: Kind, version: object) -> None:
        """Record that the API server has reached this resourceVersion."""
        self._newest[kind] = max(self._newest.get(kind, 0), _number(version))

    def seen(self, kind: Kind) -> SeenVersions:
        """Return the versions that have arrived so far, to compare them with a later list."""
        versions = self._versions_of(kind)
        newest = max([self._newest.get(kind, 0), *versions.values()])
        return SeenVersions(kind, newest, versions, frozenset(self._gone))

    def _versions_of(self, kind: Kind) -> dict[str, int]:
        return {
            name: version
            for (cached_kind, name), version in self._versions.items()
            if cached_kind is kind
        }

    def _forget(self, kind: Kind, name: str) -> None:
        self._versions.pop((kind, name), None)
        self._uids.pop((kind, name), None)
        self._remove(kind, name)


class Cache(VersionedCache):
    """Fill it with ``put``, ``drop`` and ``replace_all``; take what changed with ``take_changes``."""

    def __init__(self, first_vhid: int = 1, last_vhid: int = 255) -> None:
        super().__init__()
        self.world = World(first_vhid=first_vhid, last_vhid=last_vhid)
        self._changes = Changes()
        self._logged: set[str] = set()
        """Fields that the API server did not store."""
        self.ring_versions: dict[str, str] = {}
        """resourceVersion of each group's Secret, for replacing it."""
        self._put: dict[Kind, Callable[[str, Body], None]] = {
            Kind.GROUP: self._put_group,
            Kind.NODE: self._put_node,
            Kind.CARP_NODE: self._put_carp_node,
            Kind.SECRET: self._put_secret,
            Kind.POOL: self._put_pool,
            Kind.SERVICE: self._put_service,
            Kind.NAMESPACE: self._put_namespace,
        }
        self._drop: dict[Kind, Callable[[str], None]] = {
            Kind.GROUP: self._drop_group,
            Kind.NODE: self._drop_node,
            Kind.CARP_NODE: self._drop_carp_node,
            Kind.SECRET: self._drop_secret,
            Kind.POOL: lambda name: self._change(self.world.pools, name, None),
            Kind.SERVICE: self._drop_service,
            Kind.NAMESPACE: lambda name: self._change(self.world.namespaces, name, None),
        }

    def take_changes(self) -> Changes:
        """What became different since this was last called."""
        if self._changes.services:
            self._update_node_ports()
        taken = self._changes
        self._changes = Changes()
        return taken

    def _update_node_ports(self) -> None:
        """Mark the groups with closed NodePorts as changed if other ports have to be closed."""
        usage = NodePortUsage.of(self.world.services.values())
        if usage != self.world.node_ports:
            self.world.node_ports = usage
            groups = self.world.groups.values()
            self._changes.groups |= {group.name for group in groups if has_closed_node_ports(group)}

    def only_reports(self) -> bool:
        """Whether nothing changed but what nodes see."""
        changes = self._changes
        return bool(changes.reports or changes.statuses) and not (
            changes.groups or changes.nodes or changes.written or changes.services
        )

    def users_changed(self) -> bool:
        """Whether groups, Services or pools changed."""
        return bool(self._changes.groups or self._changes.services)

    def give_back(self, changes: Changes) -> None:
        """What could not be acted upon: it comes again with the next changes."""
        self._changes.add(changes)

    def put_answer(self, kind: Kind, sent: Body, answer: Body) -> None:
        """An object as the API server stored it when the operator sent ``sent``.

        An old CustomResourceDefinition drops the fields that it does not know. We note them, or the planner would write them forever.
        """
        name = sent["metadata"]["name"]
        if kind is Kind.CARP_NODE:
            self._note_altered_entries(name, sent, answer)
        elif kind is Kind.GROUP:
            self._note_altered_status(name, sent, answer)
        self.put(kind, answer)

    def _note_altered_entries(self, node: str, sent: Body, answer: Body) -> None:
        stored_spec = answer.get("spec") or {}
        stored = {entry["name"]: entry for entry in stored_spec.get("groups") or ()}
        altered: dict[str, AlteredWrite] = {}
        for entry in sent["spec"]["groups"]:
            if difference := compare(entry, stored.get(entry["name"])):
                altered[entry["name"]] = difference
        altered_before = self.world.altered_entries.get(node, {})
        # The status of a group shows that its entry is altered, so it changes when that begins or ends.
        self._changes.reports |= altered.keys() ^ altered_before.keys()
        self.world.altered_entries[node] = altered
        self._log_altered("CarpNode", altered.values())

    def _note_altered_status(self, group: str, sent: Body, answer: Body) -> None:
        self.world.altered_statuses.pop(group, None)
        if difference := compare(sent["status"], answer.get("status")):
            self.world.altered_statuses[group] = difference
            self._log_altered("CarpGroup", [difference])

    def _log_altered(self, kind: str, altered: Iterable[AlteredWrite]) -> None:
        """Every field once."""
        fields = {f"{field} of {kind}" for one in altered if one.stored for field in one.fields}
        for field in sorted(fields - self._logged):
            _log.error(
                "the API server does not store the field %s as it was sent; "
                "apply the CustomResourceDefinitions of this release",
                field,
            )
        self._logged |= fields

    def _store(self, kind: Kind, name: str, body: Body) -> None:
        try:
            self._put[kind](name, body)
        except BadObject as error:
            _log.error("%s %s stays as it is: %s", kind, name, error)

    def _remove(self, kind: Kind, name: str) -> None:
        self._drop[kind](name)

    def replace_all(self, kind: Kind, bodies: Iterable[Body], version: int) -> None:
        if kind is Kind.CARP_NODE:
            self._send_again()
        super().replace_all(kind, bodies, version)

    def _send_again(self) -> None:
        """What was not stored as it was sent: the definitions may have been brought up to date."""
        for node, altered in self.world.altered_entries.items():
            if altered:
                self.world.altered_entries[node] = {
                    group: replace(one, again=True) for group, one in altered.items()
                }
                self._changes.written.add(node)
        for group, one in self.world.altered_statuses.items():
            self.world.altered_statuses[group] = replace(one, again=True)
            self._changes.statuses.add(group)

    # ---- services --------------------------------------------------------------------------------

    def _put_pool(self, name: str, body: Body) -> None:
        self._change(self.world.pools, name, read_pool(body))

    def _put_service(self, name: str, body: Body) -> None:
        self._change(self.world.services, name, read_service(body))
        self._change(self.world.unserved, name, read_unserved(body))

    def _drop_service(self, name: str) -> None:
        self._change(self.world.services, name, None)
        self._change(self.world.unserved, name, None)

    def _put_namespace(self, name: str, body: Body) -> None:
        self._change(self.world.namespaces, name, (body.get("metadata") or {}).get("labels") or {})

    def _change(self, objects: dict[str, _T], name: str, now: _T | None) -> None:
        """``now``: None if there is no such object, or none that matters."""
        if objects.get(name) != now:
            self._changes.services = True
        if now is None:
            objects.pop(name, None)
        else:
            objects[name] = now

    # ---- groups ----------------------------------------------------------------------------------

    def _put_group(self, name: str, body: Body) -> None:
        if (body.get("metadata") or {}).get("deletionTimestamp"):
            self._drop_group(name)
            self.world.terminating.add(name)
            return
        self.world.terminating.discard(name)
        try:
            group = read_group(body)
        except BadObject as error:
            group = unreadable_group(body, str(error))
        known = self.world.groups.get(name)
        self.world.groups[name] = group
        if known is None or _user_input(group) != _user_input(known):
            self._changes.groups.add(name)
        elif group.status != known.status:
            self._changes.statuses.add(name)

    def _drop_group(self, name: str) -> None:
        self.world.terminating.discard(name)
        self.world.altered_statuses.pop(name, None)
        if self.world.groups.pop(name, None) is not None:
            self._changes.groups.add(name)

    # ---- nodes -----------------------------------------------------------------------------------

    def _put_node(self, name: str, body: Body) -> None:
        node = read_node(body)
        known = self.world.nodes.get(name)
        self.world.nodes[name] = node
        if known is None or _eligibility(node) != _eligibility(known):
            self._changes.nodes.add(name)
        if known is None or (node.ready, node.detected) != (known.ready, known.detected):
            self._report_all(name)
        if known and node.ready_since_ms > known.ready_since_ms:
            self._changes.written.add(name)  # Its CarpNode needs a roll call.
            self._report_all(name)

    def _drop_node(self, name: str) -> None:
        if self.world.nodes.pop(name, None) is not None:
            self._changes.nodes.add(name)
            self._report_all(name)
        if (Kind.CARP_NODE, name) not in self._uids:
            self.world.carp_nodes.pop(name, None)

    def _put_carp_node(self, name: str, body: Body) -> None:
        known = self.world.carp_nodes.get(name)
        try:
            now = read_carp_node(body, known)
        except BadObject:
            self.world.unreadable_nodes.add(name)
            raise
        self.world.unreadable_nodes.discard(name)
        self.world.carp_nodes[name] = now
        if known is None:
            self._changes.nodes.add(name)
            self._changes.written.add(name)
            self._report_all(name)
        else:
            self._note_differences(name, known, now)

    def _note_differences(self, name: str, known: CarpNode, now: CarpNode) -> None:
        """Agents report often, so each difference marks only what depends on it."""
        if _networks(now) != _networks(known):
            self._changes.nodes.add(name)
        elif _vhids_in_use(now) != _vhids_in_use(known):
            # A group keeps the VHID that it has, so only those that still wait for one care.
            self._changes.groups |= {
                group.name for group in self.world.groups.values() if group.status.vhid is None
            }

        has_services = bool(self.world.services or self.world.pools)
        if has_services and _seen_by_services(now) != _seen_by_services(known):
            self._changes.services = True

        if (now.host_ports, now.legacy_host_ports) != (known.host_ports, known.legacy_host_ports):
            self._report_all(name)

        if _written(now) != _written(known):
            self._changes.written.add(name)

        # The answer to a roll call changes no report, but it proves that all reports of the node are current.
        if known.answered_roll_call is None and now.answered_roll_call is not None:
            self._changes.written.add(name)  # This agent can get its first roll call.
        if now.answered_roll_call is None:
            has_new_generation = now.observed_generation != known.observed_generation
            answers_roll_call = now.roll_call > 0 and has_new_generation
        else:
            answers_roll_call = now.answered_roll_call != known.answered_roll_call
        health_differs = (
            now.sidecar_running != known.sidecar_running or now.problems != known.problems
        )
        if answers_roll_call or health_differs:
            self._report_all(name)
        for group in now.groups.keys() | known.groups.keys():
            if now.groups.get(group) != known.groups.get(group):
                self._changes.reports.add(group)

    def _drop_carp_node(self, name: str) -> None:
        self._report_all(name)
        self.world.unreadable_nodes.discard(name)
        self.world.altered_entries.pop(name, None)
        known = self.world.carp_nodes.pop(name, None)
        if known is None:
            return
        self._changes.nodes.add(name)
        if name in self.world.nodes and self.world.nodes[name].uid == known.owner_uid:
            # The node still runs these groups, so the CarpNode is made again with them. It is written because it has no owner.
            self.world.carp_nodes[name] = CarpNode(
                name=name,
                spec_groups=known.spec_groups,
                public_key=known.public_key,
                has_first_agent=known.has_first_agent,
            )

    def _report_all(self, node: str) -> None:
        """Something about the whole node changed, so every group of it needs a new status. An address may wait for the node too."""
        self._changes.services |= bool(self.world.services or self.world.pools)
        carp_node = self.world.carp_nodes.get(node)
        if carp_node is not None:
            self._changes.reports |= carp_node.groups.keys() | carp_node.spec_groups.keys()

    # ---- secrets ---------------------------------------------------------------------------------

    def _put_secret(self, name: str, body: Body) -> None:
        if (found := read_ring(body)) is not None:
            self._put_ring(*found, str(body["metadata"].get("resourceVersion", "")))
            return
        ours = body.get("type") == KEY_RING_TYPE
        entries = (
            {}
            if ours
            else {field: value for field, value in read_secret(body).items() if field in KEY_FIELDS}
        )
        if self.world.secrets.get(name) != entries:
            self.world.secrets[name] = entries
            self._touch_users(name)

    def _put_ring(self, name: str, ring: KeyRing, version: str) -> None:
        self.ring_versions[name] = version
        if self.world.secrets.pop(key_ring_name(name), None) is not None:
            self._touch_users(key_ring_name(name))
        known = self.world.rings.get(name)
        self.world.rings[name] = ring
        if known != ring:
            self._touch_ring(name, ring.is_usable and (known is None or known.is_usable))

    def _drop_secret(self, name: str) -> None:
        if self.world.secrets.pop(name, None) is not None:
            self._touch_users(name)
        for group in [one for one in self.world.rings if key_ring_name(one) == name]:
            self._touch_ring(group, self.world.rings.pop(group).is_usable)
        for group in [one for one in self.ring_versions if key_ring_name(one) == name]:
            del self.ring_versions[group]

    def _touch_ring(self, group: str, usable: bool) -> None:
        """A ring that cannot be used, or could not, decides whether the group is accepted; any other is a step of its rotation."""
        (self._changes.reports if usable else self._changes.groups).add(group)

    def _touch_users(self, secret: str) -> None:
        self._changes.groups |= {
            name
            for name, group in self.world.groups.items()
            if secret in (group.secret, key_ring_name(name))
        }


def _number(version: object) -> int:
    return int(str(version)) if str(version).isdigit() else 0


def _name_of(kind: Kind, metadata: Mapping[str, Any]) -> str:
    """What an object is known by: its name, of Services with the namespace."""
    name = str(metadata.get("name", ""))
    return f"{metadata['namespace']}/{name}" if kind is Kind.SERVICE else name


def _user_input(group: CarpGroup) -> tuple[object, ...]:
    """What a user can change about a group. A new definition can reveal stored fields without a new generation."""
    return (
        group.uid,
        group.generation,
        group.rotate_key,
        group.handover,
        group.unreadable,
        group.notices,
        group.is_ours,
        group.spread,
    )


def _networks(node: CarpNode) -> tuple[object, ...]:
    """What decides which groups a node can be a member of."""
    return node.reported, node.interfaces, node.gateways


def _vhids_in_use(node: CarpNode) -> list[object]:
    """Two interfaces are equal even if they differ in this."""
    return [interface.vhids_in_use for interface in node.interfaces]


def _seen_by_services(node: CarpNode) -> tuple[object, ...]:
    """The addresses and conditions of Services depend on these fields, although no group's status shows them."""
    return (
        node.links_down,
        node.detour.reported,
        node.detour.reason,
        node.detour.problems,
        node.detour.spread,
        node.kube_proxy_port,
        node.answered_roll_call is None,
    )


def _written(node: CarpNode) -> tuple[object, ...]:
    """What decides whether the operator has to write the CarpNode."""
    return (
        node.spec_groups,
        node.owner_uid,
        node.roll_call,
        node.keys,
        node.public_key,
        node.has_first_agent,
    )


def _eligibility(node: Node) -> tuple[object, ...]:
    """What makes a node another kind of candidate; its being ready does not: that is for its members to show."""
    return node.uid, node.labels, node.cordoned, node.maintenance, node.addresses
