"""Declares the entry of a group in ``spec.groups`` of a CarpNode.

The operator writes the entry, and the agent converts it to the sidecar's configuration. Most fields
are settings that both programs pass on without looking at them, and that
``carp_protocol.settings.table`` defines. The types here have the fields that they use by name.
Nothing checks the types at run time, so the agent validates what it reads.
"""

from typing import Any, TypedDict


class EntryAuthentication(TypedDict, total=False):
    """The authentication mode of a group, Strict or Compatible, and the names of its keys."""

    mode: str
    dialect: str
    secretName: str
    owner: str
    sign: str
    accept: list[str]


class EntryPeers(TypedDict, total=False):
    """The destinations of a member's adverts."""

    mode: str
    addresses: list[str]


class EntryNetwork(TypedDict, total=False):
    """The subnets of a group's virtual IPs, for nodes that have no address of their own there."""

    subnets: list[str]


class EntryCheck(TypedDict, total=False):
    """One health check in a group's entry in a CarpNode."""

    name: str
    demotion: int | str
    period: str
    restartGrace: str
    httpGet: dict[str, Any]
    link: dict[str, str]
    dns: dict[str, Any]
    atVirtualIp: bool


class GroupEntry(TypedDict, total=False):
    """The configuration of one group for one node."""

    name: str
    version: str
    vhid: int
    addresses: list[str]
    interface: str
    interfacePattern: str
    network: EntryNetwork
    advertisementInterval: str
    syncGroup: str
    advskew: int
    demotion: int
    peers: EntryPeers
    loneUnicast: bool
    authentication: EntryAuthentication
    healthChecks: list[EntryCheck]
    handover: dict[str, Any]
    """A ``HandoverEntry`` of ``carp_common.objects.node``."""
