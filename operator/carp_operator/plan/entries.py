"""From a group and its members to the entries of their CarpNodes, and to what a sidecar reads. One contract: ``carp_protocol.config``."""

__all__ = [
    "Entry",
    "demotion_of",
    "entries_for",
    "entries_for_agent",
    "has_valid_version",
    "refresh_entry",
    "refuse_invalid",
    "source_address",
    "with_addresses",
    "with_handover",
    "with_members",
]

import hashlib
import json
from collections.abc import Container, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Any

from carp_operator.api.group import CarpGroup, HandoverRequest, format_time, read_addresses
from carp_operator.api.names import (
    CORDON_DEMOTION,
    EXCLUDE_LABEL,
    EXCLUDED_DEMOTION,
    MAINTENANCE_DEMOTION,
    key_ring_name,
)
from carp_operator.api.node import CarpNode, Interface, Node
from carp_operator.api.old_spellings import entry_for_first_agent, upgrade_entry
from carp_operator.api.reasons import Reason
from carp_protocol.config import Mode, PeerMode
from carp_protocol.config_writer import camel, group_to_document

from .node_ports import NodePortUsage
from .world import KeyRing, Member, Refusal

_VERSION_LENGTH = 12
"""Hexadecimal digits: enough that two versions of one entry never look alike."""
_OWN = ("advskew", "demotion", "peers")
"""What differs from member to member."""
_DEFAULT_NODE_PORT_USAGE = NodePortUsage()

Entry = dict[str, Any]


def refuse_invalid(group: CarpGroup) -> Refusal | None:
    """What a sidecar would say against the group; None if it would run it. The schema has said most of it before."""
    if group.unreadable:
        return Refusal(
            Reason.UNREADABLE, f"{group.unreadable}; upgrade the operator, or change the group"
        )
    if group.problems:
        return Refusal(Reason.INVALID, "; ".join(group.problems))
    return None


def demotion_of(group: CarpGroup, node: Node | None) -> int:
    """The standing demotion of a member: maintenance, or a cordoned node."""
    if node is None:
        return 0
    if node.maintenance:
        return MAINTENANCE_DEMOTION
    if node.cordoned and group.hand_over_on_cordon:
        return CORDON_DEMOTION
    return EXCLUDED_DEMOTION if group.made and EXCLUDE_LABEL in node.labels else 0


def entries_for(
    group: CarpGroup,
    vhid: int,
    members: Mapping[str, Member],
    ring: KeyRing,
    nodes: Mapping[str, Node],
    before: Mapping[str, Mapping[str, Any]] = MappingProxyType({}),
    node_ports: NodePortUsage = _DEFAULT_NODE_PORT_USAGE,
) -> dict[str, Entry]:
    """The entry of each member's CarpNode; ``before``: what stands there now."""
    authentication: Entry = {
        "mode": group.mode.value,
        "secretName": key_ring_name(group.name),
        "owner": group.uid,
        "sign": ring.sign,
    }
    if group.mode is Mode.COMPATIBLE:
        authentication["dialect"] = group.config.authentication.dialect.value
    if ring.accept:
        authentication["accept"] = list(ring.accept)
    config = node_ports.complete(replace(group.config, vhid=vhid))
    document = camel(group_to_document(config))
    document["authentication"] = authentication
    common = _common_digest(document)
    peers = _peers_of(group, members, nodes, before) if group.peer_mode is PeerMode.UNICAST else {}
    entries = {}
    for name, member in members.items():
        entry = document | {"advskew": member.advskew}
        if member.demotion:
            entry["demotion"] = member.demotion
        if peers.get(name):
            entry["peers"] = {"mode": PeerMode.UNICAST.value, "addresses": peers[name]}
        digest = common
        if host := _endpoint_host(group, member.interface, nodes.get(name)):
            entry["healthChecks"] = json.loads(
                json.dumps(entry["healthChecks"]).replace("$(NODE_IP)", host)
            )
            digest = _common_digest(entry)
        entries[name] = _stamp(entry, digest)
    return entries


def _endpoint_host(group: CarpGroup, interface: Interface | None, node: Node | None) -> str:
    """Where a member asks kube-proxy for the pods of a Service; empty if the group has no such check, or the node no address.

    kube-proxy answers only in the IP versions of the Service, and may do so only at the addresses in the Node. The agent could fill in
    ``$(NODE_IP)`` itself, but it knows only the address that the node had when its container started.
    """
    if not group.follows_pods or node is None:
        return ""
    versions = {address.version for address in group.addresses}
    fitting = [
        str(own)
        for own in read_addresses(node.addresses)
        if own.version in versions and own not in group.addresses
    ]
    return fitting[0] if fitting else source_address(group, interface, node)


def _peers_of(
    group: CarpGroup,
    members: Mapping[str, Member],
    nodes: Mapping[str, Node],
    before: Mapping[str, Mapping[str, Any]],
) -> dict[str, list[str]]:
    """The addresses of the other members, by member. A peer stays on the list while its node reports no address."""
    sources = {
        name: source_address(group, member.interface, nodes.get(name))
        for name, member in members.items()
    }
    known = {
        address
        for entry in before.values()
        for address in (entry.get("peers") or {}).get("addresses") or ()
    }
    everybody = {source for source in sources.values() if source} | (
        set() if all(sources.values()) else known
    )
    return {name: sorted(everybody - {source}) for name, source in sources.items()}


def source_address(group: CarpGroup, interface: Interface | None, node: Node | None) -> str:
    """The address from which a member's adverts come: its interface's own, of the family of the group's first address; empty if unknown."""
    version = group.addresses[0].version
    own = [
        str(address.ip)
        for address in (interface.addresses if interface else ())
        if address.version == version
    ]
    family = [
        address
        for address in (node.addresses if node else ())
        if (":" in address) == (version == 6) and address not in group.address_texts
    ]
    return next(iter([*own, *family]), "")


def refresh_entry(
    entry: Mapping[str, Any], demotion: int, owner: str, ring: KeyRing | None
) -> Entry:
    """An entry that runs on although its group's change was refused: only maintenance still reaches it.

    ``owner``: UID of the group, which the previous version did not write. ``ring``: the keys that there are.
    """
    authentication = entry["authentication"] | {"owner": owner}
    if ring and not ring.keys.keys() >= set(authentication.get("accept", ())):
        authentication["accept"] = [name for name in authentication["accept"] if name in ring.keys]
    entry = upgrade_entry(entry) | {"authentication": authentication}
    if entry.get("demotion", 0) == demotion:
        return {
            key: value for key, value in entry.items() if key != "handover"
        }  # another version may count versions otherwise
    return _stamp_again(entry, demotion)


def with_addresses(
    entry: Mapping[str, Any], addresses: Container[object]
) -> Mapping[str, Any] | None:
    """An entry that runs on with no other addresses than these; None if it has none of them."""
    left = [
        text
        for text in entry["addresses"]
        if any(address in addresses for address in read_addresses([text]))
    ]
    if left == entry["addresses"]:
        return entry
    return _stamp_again(upgrade_entry(entry) | {"addresses": left}) if left else None


def with_members(
    group: CarpGroup,
    held: Mapping[str, Mapping[str, Any]],
    members: Mapping[str, Member],
    nodes: Mapping[str, Node],
) -> dict[str, Mapping[str, Any]]:
    """The entries that run on, and copies of them for further members."""
    model = upgrade_entry(held[min(held)])
    entries = {
        name: held.get(name) or _stamp_again(model | {"advskew": member.advskew})
        for name, member in members.items()
    }
    if (model.get("peers") or {}).get("addresses") or (
        len(held) == 1 and group.peer_mode is PeerMode.UNICAST
    ):
        for name, addresses in _peers_of(group, members, nodes, held).items():
            if addresses:
                peers = {"mode": PeerMode.UNICAST.value, "addresses": addresses}
                entries[name] = _stamp_again(upgrade_entry(entries[name]) | {"peers": peers})
    return entries


def _stamp_again(entry: Mapping[str, Any], demotion: int = 0) -> Entry:
    kept = {
        key: value for key, value in entry.items() if key not in {"version", "demotion", "handover"}
    }
    return _stamp(kept | ({"demotion": demotion} if demotion else {}), _common_digest(kept))


def _common_digest(entry: Mapping[str, Any]) -> str:
    """A digest of what is the same for every member."""
    text = json.dumps(
        {key: value for key, value in entry.items() if key not in _OWN},
        sort_keys=True,
        separators=(",", ":"),
    )
    return hashlib.sha256(text.encode()).hexdigest()


def _stamp(entry: Entry, common: str) -> Entry:
    """The entry with its version, which differs from that of every other entry."""
    own = f"{entry.get('advskew')} {entry.get('demotion', 0)} {(entry.get('peers') or {}).get('addresses')}"
    return entry | {
        "version": hashlib.sha256(f"{common} {own}".encode()).hexdigest()[:_VERSION_LENGTH]
    }


def has_valid_version(entry: Mapping[str, Any]) -> bool:
    """Whether an operator of this version has written the entry as it stands."""
    entry = upgrade_entry(entry)
    kept = {
        key: value for key, value in entry.items() if key not in {"version", "demotion", "handover"}
    }
    demotion = {"demotion": entry["demotion"]} if "demotion" in entry else {}
    return bool(_stamp(kept | demotion, _common_digest(kept))["version"] == entry.get("version"))


def with_handover(entry: Entry, request: HandoverRequest, to: str) -> Entry:
    """The entry with a one-shot; its version stays, because what should run is the same."""
    options = {name: value for name, value in (("to", to), ("force", request.force)) if value}
    return entry | {
        "handover": {"id": request.id, "requestedAt": format_time(request.at), **options}
    }


def entries_for_agent(node: CarpNode | None, entries: Mapping[str, Entry]) -> Mapping[str, Entry]:
    """The entries as the node's agent reads them. A group that needs a later agent stays as it is there until the node has one."""
    if node is None or not node.has_first_agent:
        return entries
    spelled = {
        name: entry_for_first_agent(entry) or node.spec_groups.get(name)
        for name, entry in entries.items()
    }
    return {name: dict(entry) for name, entry in spelled.items() if entry}
