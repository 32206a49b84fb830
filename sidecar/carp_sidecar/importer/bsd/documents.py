"""Renders imported CARP groups as a TOML configuration, or as Kubernetes manifests.

A ``ImportedGroup`` holds the settings of one imported group.
"""

import base64
import json
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Any

from carp_sidecar.importer.bsd.host import UNKNOWN_VALUE, BsdHost, System
from carp_sidecar.importer.bsd.translation import NO_PASSWORD, ImportedGroup
from carp_sidecar.importer.toml import Group, write_groups

_SECRETS_FILE = "carp-passwords.yaml"
_NAMESPACE = "kubecarp-system"
_IMPORTED_HOST = "imported-host"
_MANIFEST_HEADER = (
    f"# {_IMPORTED_HOST} stands for that host and is no node. "
    "The operator ranks all nodes below it, so none ties with it.\n"
    "# When that host is gone, you may write the name of a node there.\n"
)


@dataclass
class Documents:
    """The text of the new configuration, and the content of each password file by its name."""

    text: str
    secrets: dict[str, bytes] = field(repr=False)


def for_host(
    members: list[ImportedGroup], host: BsdHost, *, joins: bool, folder: PurePath
) -> Documents:
    """Render the configuration of a plain Linux host.

    With ``joins``, the new host becomes a backup of the imported host instead of replacing it.
    ``folder`` is where the configuration expects the password files.
    """
    groups = []
    secrets = {}
    for member in members:
        file = f"{member.name}.password"
        key_file = member.source.password_file or str(folder / file)
        if member.password == NO_PASSWORD:
            message = (
                "There is none, so any host can take the addresses. "
                "The new file has a zero byte, which gives the same signature"
            )
            host.leave(member.source.line, "pass", message)
        if member.password:
            secrets[file] = member.password + b"\n"
        elif not member.source.password_file:
            _report_missing_password(member, host, f"Write it into {key_file}, with mode 600")
        groups.append(_group(member, host, key_file, joins=joins))
    return Documents(write_groups(groups), secrets)


def _group(member: ImportedGroup, host: BsdHost, key_file: str, *, joins: bool) -> Group:
    comments = [
        f"The interface is the one with an address in the subnet of {member.addresses[0].ip}."
    ]
    if joins:
        comments.append(
            f"That host has advskew {member.advskew}. "
            f"Check that no other member has {member.backup_advskew}."
        )
        _report_tie(member, host)
    document: dict[str, Any] = {
        "name": member.name,
        "vhid": member.vhid,
        "addresses": [
            str(address if address.network.num_addresses > 1 else address.ip)
            for address in member.addresses
        ],
        "advskew": member.backup_advskew if joins else member.advskew,
        "advertisement_interval": f"{member.advbase}s",
        "preemption": {"enabled": member.preempts},
        "mac_address": _mac_address(member, is_unicast=bool(member.peers)),
        "authentication": member.authentication | {"key_file": key_file},
    }
    if member.peers:
        document["peers"] = {"mode": "Unicast", "addresses": _peers(member, host, joins=joins)}
    if member.sync_group:
        document["sync_group"] = member.sync_group
    return Group(document, comments)


def _mac_address(member: ImportedGroup, *, is_unicast: bool) -> str:
    """Choose between the virtual MAC and the MAC of the interface, to match the imported host.

    ucarp has no virtual MAC. FreeBSD does not send unicast adverts from the virtual MAC, so a
    switch would not notice when that MAC moves to the FreeBSD host.
    """
    system = member.source.system
    if system is System.UCARP or (system is System.FREEBSD and is_unicast):
        return "Interface"
    return "Virtual"


def _peers(member: ImportedGroup, host: BsdHost, *, joins: bool) -> list[str]:
    """Return the unicast peers, and tell the user what to change on the other members.

    A new host that replaces the imported host gets the same peers. With ``joins``, it becomes a
    backup, and also needs the imported host as a peer.
    """
    line = member.source.lines["peer"]
    peers = member.peers
    if len(peers) < len({address.version for address in member.addresses}):
        host.leave(
            line,
            "peer",
            "One IP version uses multicast, but a group has one mode. "
            "Set a peer for both versions on all members",
        )
    if not joins:
        host.leave(
            line,
            "peer",
            f"{peers[0]} sends its adverts to that host alone. "
            "Give the new host its address, or change the peer there",
        )
        return [str(peer) for peer in peers]
    candidates = host.own_addresses.get(member.source.interface, [])
    in_peer_subnets = [
        address.ip for peer in peers for address in candidates if peer in address.network
    ]
    own = in_peer_subnets[: len(peers)]
    message = (
        f"That host sends its adverts to {peers[0]} alone, "
        "so the new host would become a second master. Make the new host its peer"
    )
    host.leave(
        line, "peer", message if own else f"{message}, and add the address of that host to `peers`"
    )
    return [str(peer) for peer in dict.fromkeys([*own, *peers])]


def _report_tie(member: ImportedGroup, host: BsdHost) -> None:
    if member.backup_advskew <= member.sent_advskew:
        message = (
            "No advskew is left for a backup, so both would have the same. Lower it on that host"
        )
        host.leave(member.source.lines["advskew"], "advskew", message)


def _report_missing_password(member: ImportedGroup, host: BsdHost, remedy: str) -> None:
    cause = (
        "is in a file that is not read"
        if member.source.password_file
        else f"{UNKNOWN_VALUE}, or has a line break"
    )
    host.leave(member.source.lines["pass"], "pass", f"It {cause}. {remedy}")


def for_kubernetes(members: list[ImportedGroup], host: BsdHost) -> Documents:
    """Render a CarpGroup for each member, and a Secret for each password.

    The nodes are backups as long as the imported host runs, so there is no difference between
    joining and replacing it.
    """
    groups = []
    secrets = []
    for member in members:
        name = f"{member.name}-password"
        groups.append(
            _manifest(
                "kubecarp.io/v1alpha1", "CarpGroup", {"name": member.name}, spec=_spec(member, name)
            )
        )
        remedy = f"Create the Secret {name} in {_NAMESPACE}, with the entry `password`"
        # On a node, the password reaches the daemon as text, which cannot contain a zero byte.
        if member.password == NO_PASSWORD:
            host.leave(
                member.source.line,
                "pass",
                f"There is none, but a CarpGroup needs one. Set one on all members. {remedy}",
            )
        elif member.password:
            data = {"password": base64.b64encode(member.password).decode()}
            secrets.append(
                _manifest("v1", "Secret", {"name": name, "namespace": _NAMESPACE}, data=data)
            )
        else:
            _report_missing_password(member, host, remedy)
        if member.peers:
            message = (
                "A CarpGroup sends unicast only to nodes, so it uses multicast. "
                "Remove the peer on all members before you apply it"
            )
            host.leave(member.source.lines["peer"], "peer", message)
        _report_tie(member, host)
    return Documents(
        _MANIFEST_HEADER + "---\n".join(groups),
        {_SECRETS_FILE: "---\n".join(secrets).encode()} if secrets else {},
    )


def _spec(member: ImportedGroup, secret: str) -> dict[str, Any]:
    spec = {
        "vhid": member.vhid,
        "addresses": [str(address.ip) for address in member.addresses],
        "advertisementInterval": f"{member.advbase}s",
        "preemption": {"enabled": member.preempts},
        "macAddress": _mac_address(member, is_unicast=False),
        "authentication": member.authentication | {"secretRef": {"name": secret}},
        "priorities": [{"node": _IMPORTED_HOST, "priority": 255 - member.sent_advskew}],
    }
    return spec | ({"syncGroup": member.sync_group} if member.sync_group else {})


def _manifest(version: str, kind: str, metadata: dict[str, str], **sections: dict[str, Any]) -> str:
    """Render one manifest. We need no YAML library, because every JSON value is valid YAML."""
    lines = [f"apiVersion: {version}", f"kind: {kind}"]
    for name, section in {"metadata": metadata, **sections}.items():
        lines += [f"{name}:", *(f"  {key}: {json.dumps(value)}" for key, value in section.items())]
    return "".join(f"{line}\n" for line in lines)
