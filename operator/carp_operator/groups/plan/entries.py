"""Builds the entries of a group: its configuration for each member.

The agent passes the entries to the sidecar, whose format ``carp_protocol.settings.config`` defines.

Each entry has a ``version``, which is a digest of its content. The node reports the version that it
runs, so the operator can tell when a change has arrived.
"""

import hashlib
import json
from collections.abc import Container, Mapping
from dataclasses import replace
from types import MappingProxyType

from carp_common.documents.group_entry import EntryAuthentication, EntryPeers, GroupEntry
from carp_common.documents.schema import write
from carp_common.objects.node import HandoverEntry
from carp_operator.api.group import CarpGroup, HandoverRequest, format_time, read_addresses
from carp_operator.api.names import (
    CORDON_DEMOTION,
    EXCLUDE_LABEL,
    EXCLUDED_DEMOTION,
    MAINTENANCE_DEMOTION,
    key_ring_name,
)
from carp_operator.api.node import Interface, Node
from carp_operator.api.reasons import Reason
from carp_operator.groups.node_ports import NodePortUsage
from carp_operator.groups.world import KeyRing, PlannedMember, Refusal
from carp_protocol.settings.config import Mode, PeerMode
from carp_protocol.settings.key_case import camel
from carp_protocol.settings.writer import group_to_document

_VERSION_LENGTH = 12
"""The number of hex digits in a version. It is enough to make collisions negligible."""
_PER_MEMBER_FIELDS = ("advskew", "demotion", "peers")
"""The fields in which the entries of one group differ."""
_DEFAULT_NODE_PORT_USAGE = NodePortUsage()


def refuse_invalid(group: CarpGroup) -> Refusal | None:
    """Refuse a group that cannot be parsed, or whose configuration a sidecar would reject.

    The schema has already caught most such errors.
    """
    if group.unreadable:
        return Refusal(
            Reason.UNREADABLE, f"{group.unreadable}; upgrade the operator, or change the group"
        )
    if group.problems:
        return Refusal(Reason.INVALID, "; ".join(group.problems))
    if group.suffixes and group.mode is Mode.COMPATIBLE:
        message = (
            f"{group.suffixes[0]} has no prefix, but in Compatible mode all members have to change "
            "their addresses at the same moment; write the whole address, or use the mode Strict"
        )
        return Refusal(Reason.INVALID, message)
    if group.suffixes and group.addresses == group.suffixes:
        return Refusal(Reason.NO_PREFIX, group.prefix.message)
    return None


def demotion_of(group: CarpGroup, node: Node | None) -> int:
    """Return a member's demotion for its Node's maintenance, cordon or exclusion label, or 0."""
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
    members: Mapping[str, PlannedMember],
    ring: KeyRing,
    nodes: Mapping[str, Node],
    before: Mapping[str, GroupEntry] = MappingProxyType({}),
    node_ports: NodePortUsage = _DEFAULT_NODE_PORT_USAGE,
) -> dict[str, GroupEntry]:
    """Build the entry of each member, by node. ``before`` holds the current entries."""
    authentication: EntryAuthentication = {
        "mode": group.mode.value,
        "secretName": key_ring_name(group.name),
        "owner": group.uid,
        "sign": ring.sign,
    }
    if group.mode is Mode.COMPATIBLE:
        authentication["dialect"] = group.config.authentication.dialect.value
    if ring.accept:
        authentication["accept"] = list(ring.accept)
    config = replace(node_ports.complete(group), vhid=vhid)
    document: GroupEntry = camel(group_to_document(config))
    document["authentication"] = authentication
    if group.made:
        # A pool's addresses belong to Services of all kinds, and kube-proxy would answer a backup's
        # query itself.
        for check in document.get("healthChecks", ()):
            if "dns" in check:
                check.setdefault("atVirtualIp", False)
    peers = _peers_of(group, members, nodes, before) if group.peer_mode is PeerMode.UNICAST else {}
    if peers and not any(peers.values()):
        # A unicast group with one member has no peers. Without this flag, the sidecar would treat
        # it as a multicast group, and choose the virtual MAC permanently.
        document["loneUnicast"] = True
    common = _common_digest(document)
    entries = {}
    for name, member in members.items():
        entry: GroupEntry = {**document, "advskew": member.advskew}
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
        entries[name] = _with_version(entry, digest)
    return entries


def _endpoint_host(group: CarpGroup, interface: Interface | None, node: Node | None) -> str | None:
    """Return the address at which a member asks kube-proxy whether it has a pod of a Service.

    The address goes into the group's health check. The result is None if the group does not check
    for local pods, or if the node has no address.

    kube-proxy answers only in the address families of the Service, and may listen only on the
    addresses in the Node object. The agent could substitute ``$(NODE_IP)`` itself, but it knows
    only the address that the node had when its container started.
    """
    if not group.follows_pods or node is None:
        return None
    versions = {address.version for address in group.addresses}
    usable = [
        str(internal_ip)
        for internal_ip in read_addresses(node.addresses)
        if internal_ip.version in versions and internal_ip not in group.addresses
    ]
    return usable[0] if usable else source_address(group, interface, node) or None


def _peers_of(
    group: CarpGroup,
    members: Mapping[str, PlannedMember],
    nodes: Mapping[str, Node],
    before: Mapping[str, GroupEntry],
) -> dict[str, list[str]]:
    """Return the unicast peers of each member, which are the addresses of all other members."""
    sources = {
        name: source_address(group, member.interface, nodes.get(name))
        for name, member in members.items()
    }
    all_peers = {source for source in sources.values() if source}
    if not all(sources.values()):
        # One of the nodes reports no address at the moment. We keep the previous peers, so that
        # this node stays in the list.
        for entry in before.values():
            all_peers.update((entry.get("peers") or {}).get("addresses") or ())
    return {name: sorted(all_peers - {source}) for name, source in sources.items()}


def source_address(group: CarpGroup, interface: Interface | None, node: Node | None) -> str:
    """Return the source address of a member's adverts, or "" if it is unknown.

    The source is an address of the member's interface, in the same family as the group's first
    address. If the interface is unknown, an InternalIP of the Node is used.
    """
    version = group.addresses[0].version
    on_interface = [
        str(address.ip)
        for address in (interface.addresses if interface else ())
        if address.version == version
    ]
    internal_ips = [
        address
        for address in (node.addresses if node else ())
        if (":" in address) == (version == 6) and address not in group.address_texts
    ]
    return next(iter([*on_interface, *internal_ips]), "")


def refresh_entry(entry: GroupEntry, demotion: int, owner: str, ring: KeyRing | None) -> GroupEntry:
    """Update an entry that keeps running because the group's newest version was refused.

    The configuration is unchanged, but a new demotion still applies, so that maintenance works.
    ``owner`` is the UID of the group, which an earlier release did not write. Keys that are no
    longer in ``ring`` are dropped.
    """
    authentication: EntryAuthentication = {**entry["authentication"], "owner": owner}
    if ring and not ring.keys.keys() >= set(authentication.get("accept", ())):
        authentication["accept"] = [name for name in authentication["accept"] if name in ring.keys]
    entry = entry | {"authentication": authentication}
    if entry.get("demotion", 0) == demotion:
        # We keep the stored version, because another release may have computed it differently.
        entry.pop("handover", None)
        return entry
    return _with_new_version(entry, demotion)


def with_addresses(entry: GroupEntry, addresses: Container[object]) -> GroupEntry | None:
    """Remove all but ``addresses`` from a running entry. Return None if no address is left."""
    remaining = [
        text
        for text in entry["addresses"]
        if any(address in addresses for address in read_addresses([text]))
    ]
    if remaining == entry["addresses"]:
        return entry
    return _with_new_version(entry | {"addresses": remaining}) if remaining else None


def with_rank(entry: GroupEntry, advskew: int) -> GroupEntry:
    """Return a copy of a member's entry with another advskew, and with a new version."""
    return _with_new_version(entry | {"advskew": advskew}, entry.get("demotion", 0))


def with_members(
    group: CarpGroup,
    held: Mapping[str, GroupEntry],
    members: Mapping[str, PlannedMember],
    nodes: Mapping[str, Node],
) -> dict[str, GroupEntry]:
    """Return the running entries ``held``, plus a copy for each new node in ``members``.

    In a unicast group, the peer lists of all entries are updated too.
    """
    template = held[min(held)]
    entries = {
        name: held.get(name) or _with_new_version(template | {"advskew": member.advskew})
        for name, member in members.items()
    }
    has_peers = bool((template.get("peers") or {}).get("addresses"))
    # The entry of a single member lists no peers, so only the spec shows that the group uses
    # unicast.
    if has_peers or (len(held) == 1 and group.peer_mode is PeerMode.UNICAST):
        for name, addresses in _peers_of(group, members, nodes, held).items():
            if addresses:
                peers = EntryPeers(mode=PeerMode.UNICAST.value, addresses=addresses)
                entries[name] = _with_new_version(entries[name] | {"peers": peers})
    return entries


def _with_new_version(entry: GroupEntry, demotion: int = 0) -> GroupEntry:
    """Copy a group's entry, set its demotion, drop any handover, and recompute its version."""
    content = entry.copy()
    content.pop("version", None)
    content.pop("demotion", None)
    content.pop("handover", None)
    demoted: GroupEntry = {"demotion": demotion} if demotion else {}
    return _with_version(content | demoted, _common_digest(content))


def _common_digest(entry: GroupEntry) -> str:
    """Return a digest of the fields that are the same for every member."""
    text = json.dumps(
        {key: value for key, value in entry.items() if key not in _PER_MEMBER_FIELDS},
        sort_keys=True,
        separators=(",", ":"),
    )
    return hashlib.sha256(text.encode()).hexdigest()


def _with_version(entry: GroupEntry, common_digest: str) -> GroupEntry:
    """Add the version, a digest of the common fields and of this member's own fields."""
    peers = (entry.get("peers") or {}).get("addresses")
    text = f"{common_digest} {entry.get('advskew')} {entry.get('demotion', 0)} {peers}"
    return entry | {"version": hashlib.sha256(text.encode()).hexdigest()[:_VERSION_LENGTH]}


def has_valid_version(entry: GroupEntry) -> bool:
    """Return whether the entry is unchanged since an operator of this release wrote it."""
    expected = _with_new_version(entry, entry.get("demotion", 0))
    return expected["version"] == entry.get("version")


def with_handover(entry: GroupEntry, request: HandoverRequest, to: str) -> GroupEntry:
    """Add a handover request to an entry. ``to`` is the successor's address, or "" for any.

    The version is unchanged, because the configuration is the same.
    """
    handover = HandoverEntry(request.id, to, request.force, requested_at=format_time(request.at))
    return entry | {"handover": write(handover)}
