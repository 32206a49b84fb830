"""What outlives the status of a Service. Tools such as Velero restore objects one by one, with new uids and without statuses.

A Service names its own addresses in an annotation, so it gets them again in whichever order the objects come. A CarpGroup names the
Services of its addresses in another one, so it can keep them for Services that come later, or that are installed again. That annotation has
the uid of the group, so a group with another uid comes from a backup.
"""

__all__ = ["AddressRecord", "AddressRecords", "record_text"]

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.group import CarpGroup, format_time, parse_time, read_addresses
from carp_operator.api.names import SERVICES_ANNOTATION
from carp_operator.api.service import Service

Address = IPv4Address | IPv6Address

_KEPT_S = 3600.0
"""A restored group keeps an address this long for a Service that is not there."""
_PATIENCE_S = 120.0
"""A restored Service waits this long for the rest of the backup before it takes an address that it did not have."""


@dataclass(frozen=True, slots=True)
class AddressRecord:
    """A Service has an address."""

    address: Address
    service: str
    share: str = ""
    """The text for sharing that the Service had then. Another one means that a user has edited it."""
    kept_until: float = 0.0
    """Only in a record from a backup, until the Service has the address again. Seconds since 1970."""


class AddressRecords:
    """Those of all groups, for one plan."""

    def __init__(
        self,
        groups: Iterable[CarpGroup] = (),
        services: Mapping[str, Service] | None = None,
        now: float = 0.0,
    ) -> None:
        self._now = now
        self._records: dict[str, dict[Address, AddressRecord]] = {}
        self.kept: list[AddressRecord] = []
        """Records from a backup whose Services do not have their addresses again."""
        services = services or {}
        for group in groups:
            for record in _read(group):
                self._add(record, services.get(record.service))
        deadlines = {
            key: (parse_time(one.created) or 0.0) + _PATIENCE_S
            for key, one in services.items()
            if one.is_restored
        }
        self.patient = {key: deadline for key, deadline in deadlines.items() if now < deadline}
        """Restored Services that still wait for the rest of the backup, and until when."""

    def _add(self, record: AddressRecord, service: Service | None) -> None:
        if record.kept_until and self._is_awaited(record, service):
            self.kept.append(record)
        else:
            record = replace(
                record, kept_until=0.0
            )  # The restore is over for this Service, so it is an ordinary record from now on.
        self._records.setdefault(record.service, {})[record.address] = record

    def _is_awaited(self, record: AddressRecord, service: Service | None) -> bool:
        if service is None:
            return self._now < record.kept_until
        version = record.address.version
        is_missing = version in service.versions and all(
            one.version != version for one in service.addresses
        )
        return service.is_load_balancer and is_missing

    def of(self, service: Service) -> Mapping[Address, AddressRecord]:
        return self._records.get(service.key, {})

    def has_new_share(self, service: Service) -> bool:
        """Whether its text for sharing was edited after it got its address."""
        records = self.of(service)
        return any(
            records[address].share != service.share
            for address in service.addresses
            if address in records
        )

    def still_kept(self) -> list[AddressRecord]:
        """Those whose time has not run out."""
        return [record for record in self.kept if self._now < record.kept_until]

    def deadlines(self) -> list[float]:
        """When a plan can differ although no object has changed."""
        return [*self.patient.values(), *(record.kept_until for record in self.still_kept())]

    def after(
        self, given: Iterable[tuple[Service, Iterable[Address]]]
    ) -> dict[Address, list[AddressRecord]]:
        """The records to store when the Services are ``given`` these addresses."""
        records = {(record.address, record.service): record for record in self.still_kept()}
        for service, addresses in given:
            before = self.of(service)
            # The record of an address that the Service leaves stays as it is, because it may be the reason for the move.
            records |= {
                (address, service.key): before[address]
                for address in service.addresses
                if address in before
            }
            for address in addresses:
                kept_until = before[address].kept_until if address in before else 0.0
                records[address, service.key] = AddressRecord(
                    address, service.key, service.share, kept_until
                )
        by_address: dict[Address, list[AddressRecord]] = {}
        for record in sorted(records.values(), key=lambda record: record.service):
            by_address.setdefault(record.address, []).append(record)
        return by_address


def record_text(records: Iterable[AddressRecord], uid: str) -> str:
    """The annotation of a group. ``uid``: empty for a group that is yet to be created."""
    entries = []
    for record in records:
        entry = {"address": str(record.address), "service": record.service}
        if record.share:
            entry["share"] = record.share
        if record.kept_until:
            entry["keptUntil"] = format_time(record.kept_until)
        entries.append(entry)
    return json.dumps({"uid": uid, "services": entries}, separators=(",", ":"))


def _read(group: CarpGroup) -> Iterator[AddressRecord]:
    """Groups of earlier releases have no records. What cannot be read is left out, and written again from the statuses."""
    assert group.made is not None
    try:
        stored = json.loads(group.made.annotations.get(SERVICES_ANNOTATION, ""))
        is_restored = stored["uid"] not in ("", group.uid)
        for entry in stored["services"]:
            (address,) = read_addresses([entry["address"]])
            kept_until = (
                (parse_time(group.created) or 0.0) + _KEPT_S
                if is_restored
                else parse_time(entry.get("keptUntil", ""))
            )
            if address in group.addresses:
                yield AddressRecord(
                    address, str(entry["service"]), str(entry.get("share", "")), kept_until or 0.0
                )
    except (KeyError, TypeError, ValueError, AttributeError, RecursionError):
        return
