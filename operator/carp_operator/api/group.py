"""A CarpGroup as typed values. The API server has checked it against the schema; what slipped through raises BadObject."""

__all__ = [
    "HANDOVER_TTL_S",
    "CarpGroup",
    "GroupStatus",
    "HandoverRequest",
    "MasterRecord",
    "ServiceGroupInfo",
    "format_time",
    "parse_time",
    "read_addresses",
    "read_group",
    "unreadable_group",
]  # fmt: skip

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

from carp_common.times import read_time, write_time
from carp_protocol.config import GroupConfig, Mode, PeerMode

from .conditions import storable_text
from .errors import BadObject
from .names import (
    ENDPOINT_CHECK,
    FIELD_MANAGER,
    GROUP_LABEL,
    HANDOVER_ANNOTATION,
    HANDOVER_FORCE_ANNOTATION,
    HANDOVER_TO_ANNOTATION,
    MANAGED_BY,
    POOL_LABEL,
    ROTATE_KEY_ANNOTATION,
    SPREAD_ADDRESSES_ANNOTATION,
    SPREAD_LABEL,
    SPREAD_ON,
)
from .old_spellings import read_old_handover, upgrade_spec, without_prefix
from .selector import Selector
from .settings import read_config

HANDOVER_TTL_S = 120.0
"""A request to hand over is for now. After an outage of the API server it is void."""
_LONGEST_ID = 63
_LONGEST_NAME = 253
_OUR_MANAGERS = {FIELD_MANAGER, "OpenAPI-Generator"}
"""Release 09c477a created groups under the name of its client library."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MasterRecord:
    """Who has the addresses, as the status last said it."""

    node: str
    since: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupStatus:
    """What the operator wrote the last time, as far as it decides anything."""

    vhid: int | None = None
    addresses: frozenset[str] = frozenset()
    """Those of the last accepted version."""
    master: MasterRecord | None = None
    transitions: int = 0
    raw: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """The whole of it, to compare with what should be written."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HandoverRequest:
    """A handover that a user asked for by annotation."""

    id: str
    to: str
    """A node, or empty for the best."""
    at: float
    """Seconds since 1970."""
    was_new: bool = False
    """It was new when it was written, by the clock of the API server."""
    force: bool = False
    """It also goes to a member that cannot serve."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceGroupInfo:
    """What the operator knows of a group that it made for Services."""

    pool: str
    version: str
    """resourceVersion."""
    spec: Mapping[str, Any] = field(repr=False)
    annotations: Mapping[str, str] = field(default_factory=dict, repr=False)
    spread: frozenset[IPv4Address | IPv6Address] = frozenset()
    is_certain: bool = True
    """False: somebody else wrote the labels of release 09c477a, so it is either a copy or restored from a backup."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpGroup:
    """One group, as its user wrote it."""

    name: str
    uid: str
    generation: int
    created: str
    """RFC 3339: of two groups that want the same, the older one gets it."""
    addresses: tuple[IPv4Address | IPv6Address, ...]
    vhid: int | None = None
    config: GroupConfig
    """What all members run, apart from VHID, keys and peers."""
    problems: tuple[str, ...] = ()
    """Why a sidecar would refuse that."""
    notices: tuple[str, ...] = ()
    """Old spellings in the object, each with the new one."""
    node_selector: Selector = Selector()
    priorities: Mapping[str, int] = field(default_factory=dict)
    secret: str | None = None
    peer_mode: PeerMode = PeerMode.MULTICAST
    hand_over_on_cordon: bool = True
    rotate_key: str = ""
    handover: HandoverRequest | None = None
    status: GroupStatus = field(default_factory=GroupStatus)
    made: ServiceGroupInfo | None = None
    """For Services, by the operator; None: a user wrote it."""
    unreadable: str = ""
    """Why this version of the operator cannot read the spec. Only the name, the uid and the status are known then."""

    @property
    def mode(self) -> Mode:
        return self.config.authentication.mode

    @property
    def interface(self) -> str | None:
        return self.config.interface

    @property
    def interface_pattern(self) -> str | None:
        return self.config.interface_pattern

    @property
    def is_ours(self) -> bool:
        """Whether the operator has certainly made it."""
        return self.made is not None and self.made.is_certain

    @property
    def follows_pods(self) -> bool:
        """Whether it was made for a Service whose master has to be a node with a ready pod."""
        return self.made is not None and any(
            check.name == ENDPOINT_CHECK for check in self.config.health_checks
        )

    @property
    def spread(self) -> frozenset[IPv4Address | IPv6Address]:
        """The addresses that several nodes should serve. A user's copy has none, whatever its labels say."""
        return self.made.spread if self.made and self.is_ours else frozenset()

    @property
    def address_texts(self) -> frozenset[str]:
        return frozenset(map(str, self.addresses))


def read_group(body: Mapping[str, Any]) -> CarpGroup:
    """The group in an object of the API server; raises BadObject with a sentence."""
    metadata = body.get("metadata") or {}
    spec = body.get("spec") or {}
    annotations = metadata.get("annotations") or {}
    try:
        today, notices = upgrade_spec(spec, metadata)
        if read_old_handover(annotations.get(HANDOVER_ANNOTATION, "")):
            notices.append(
                f"JSON in {HANDOVER_ANNOTATION} is an old spelling (write the time there, and the node in {HANDOVER_TO_ANNOTATION})"
            )
        config, problems = read_config(metadata["name"], today)
        authentication = spec.get("authentication") or {}
        peers = spec.get("peers") or {}
        return CarpGroup(
            name=metadata["name"],
            uid=metadata.get("uid", ""),
            generation=int(metadata.get("generation", 0)),
            created=metadata.get("creationTimestamp") or "",
            addresses=tuple(ip_address(without_prefix(text)) for text in spec["addresses"]),
            vhid=spec.get("vhid"),
            config=config,
            problems=problems,
            notices=tuple(notices),
            node_selector=Selector.from_spec(spec.get("nodeSelector") or {}),
            priorities={
                str(entry["node"]): int(entry["priority"]) for entry in spec.get("priorities") or ()
            },
            secret=(authentication.get("secretRef") or {}).get("name"),
            peer_mode=PeerMode(peers.get("mode", "Multicast")),
            hand_over_on_cordon=spec.get("onCordon", "HandOver") == "HandOver",
            rotate_key=annotations.get(ROTATE_KEY_ANNOTATION, ""),
            handover=_read_handover(annotations, metadata.get("managedFields") or ()),
            status=_read_status(body.get("status") or {}),
            made=_read_made(metadata, spec),
        )
    except (KeyError, TypeError, ValueError, AttributeError, OverflowError) as error:
        # Any field may be missing or of another type. The caller gets one kind of error, so that one group stops no other.
        name = metadata.get("name", "without a name")
        raise BadObject(f"CarpGroup {name} cannot be read: {_reason(error)}") from error


def _read_made(metadata: Mapping[str, Any], spec: Mapping[str, Any]) -> ServiceGroupInfo | None:
    labels = metadata.get("labels") or {}
    if POOL_LABEL not in labels or not labels.items() >= MANAGED_BY.items():
        return None
    name = metadata["name"]
    if labels.get(GROUP_LABEL, name) != name or not name.rpartition("-")[2].isdigit():
        return None
    is_certain = GROUP_LABEL in labels or any(
        map(_has_labelled, metadata.get("managedFields") or ())
    )
    annotations = metadata.get("annotations") or {}
    spread = (
        annotations.get(SPREAD_ADDRESSES_ANNOTATION, "").split(",")
        if labels.get(SPREAD_LABEL) == SPREAD_ON
        else []
    )
    return ServiceGroupInfo(
        pool=labels[POOL_LABEL],
        version=str(metadata.get("resourceVersion", "")),
        spec=spec,
        annotations=annotations,
        spread=frozenset(read_addresses(spread)),
        is_certain=is_certain,
    )


def _has_labelled(manager: Mapping[str, Any]) -> bool:
    """Whether this entry of managedFields says that the operator wrote the label of the pool."""
    labels = ((manager.get("fieldsV1") or {}).get("f:metadata") or {}).get("f:labels") or {}
    return manager.get("manager") in _OUR_MANAGERS and f"f:{POOL_LABEL}" in labels


def _reason(error: Exception) -> str:
    """A ValueError has a sentence; of the others, the text alone says nothing."""
    return str(error) if isinstance(error, ValueError) else f"{type(error).__name__}: {error}"


def unreadable_group(body: Mapping[str, Any], why: str) -> CarpGroup:
    """A group of which ``read_group`` could not read the spec: enough to leave alone what runs, and to say why."""
    metadata, spec = body["metadata"], body.get("spec")
    return CarpGroup(
        name=metadata["name"],
        uid=metadata.get("uid", ""),
        generation=metadata.get("generation", 0),
        created=metadata.get("creationTimestamp") or "",
        addresses=(),
        config=GroupConfig(name=metadata["name"], vhid=1, addresses=()),
        hand_over_on_cordon=not isinstance(spec, Mapping)
        or spec.get("onCordon", "HandOver") == "HandOver",
        status=_read_status(body.get("status") or {}),
        unreadable=why,
    )


def read_addresses(texts: Iterable[Any]) -> tuple[IPv4Address | IPv6Address, ...]:
    """The addresses among these texts. Lists that the operator wrote itself may hold typing errors of people who edited them."""
    found = []
    for text in texts:
        with contextlib.suppress(ValueError):
            found.append(_read_address(without_prefix(text)))
    return tuple(found)


_read_address = lru_cache(maxsize=4096)(ip_address)
"""Each plan of Services reads the addresses of all groups again."""


def _read_handover(
    annotations: Mapping[str, str], managers: Iterable[Mapping[str, Any]]
) -> HandoverRequest | None:
    """A request without a time is none: annotations are free text, and anybody may write them."""
    text = annotations.get(HANDOVER_ANNOTATION, "")
    identity, to, time = read_old_handover(text) or (
        text,
        annotations.get(HANDOVER_TO_ANNOTATION) or "",
        text,
    )
    at = parse_time(time)
    if at is None or not identity or not identity.isprintable():
        return None
    written = _written_at(managers)
    is_new = written is not None and abs(written - at) < HANDOVER_TTL_S
    force = annotations.get(HANDOVER_FORCE_ANNOTATION) == text
    return HandoverRequest(
        id=identity[:_LONGEST_ID],
        to=storable_text(to, _LONGEST_NAME),
        at=at,
        was_new=is_new,
        force=force,
    )


def _written_at(managers: Iterable[Mapping[str, Any]]) -> float | None:
    """When the annotation was written, by the clock of the API server."""
    for manager in managers:
        annotations = ((manager.get("fieldsV1") or {}).get("f:metadata") or {}).get(
            "f:annotations"
        ) or {}
        if f"f:{HANDOVER_ANNOTATION}" in annotations:
            return parse_time(manager.get("time") or "")
    return None


def _read_status(status: Mapping[str, Any]) -> GroupStatus:
    """The operator writes the status again, so it leaves out what it cannot read."""
    master, vhid, transitions = status.get("master"), status.get("vhid"), status.get("transitions")
    return GroupStatus(
        vhid=vhid if isinstance(vhid, int) else None,
        addresses=frozenset(map(str, read_addresses(status.get("addresses") or ()))),
        master=MasterRecord(node=master["node"], since=master.get("since", ""))
        if isinstance(master, Mapping) and master.get("node")
        else None,
        transitions=transitions if isinstance(transitions, int) else 0,
        raw=status,
    )


def parse_time(text: str) -> float | None:
    """Seconds since 1970 of an RFC 3339 time; None for anything else."""
    return read_time(text)


def format_time(seconds: float, precision: str = "seconds") -> str:
    """RFC 3339 in UTC, as Kubernetes writes it."""
    return write_time(seconds, precision)
