"""Records which Service has which address, in a form that survives backup and restore.

Tools such as Velero restore objects one by one, with new UIDs and without their status. So the
assignment is also stored in two annotations.

The annotation of a Service lists its addresses, so it gets them back in whichever order the objects
are restored. The annotation of a CarpGroup lists the Services that use its addresses, so the
addresses can be reserved for Services that are restored or reinstalled later. This module handles
the group's annotation. That annotation includes the UID of the group, so a group with a different
UID must come from a backup.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address

import msgspec

from carp_common.objects.group import ServiceRecord, ServiceRecords
from carp_operator.api.group import CarpGroup, format_time, parse_time, read_addresses
from carp_operator.api.service import Service

Address = IPv4Address | IPv6Address

_LONGEST_RECORDED_KEY = 512
"""In bytes of JSON. It is above any real key. A longer key is recorded as its digest."""
_GUEST = "Guest"
_RESERVATION_S = 3600.0
"""How long a restored group reserves an address for a Service that does not exist."""
_RESTORE_TIMEOUT_S = 120.0
"""How long a restored Service waits for the rest of the backup before it takes a new address."""


@dataclass(frozen=True, slots=True)
class AddressRecord:
    """A record that a Service, given as namespace/name, has an address."""

    address: Address
    service: str
    share: str = ""
    """The Service's sharing key when it got the address, or the digest of a long one. If the key
    differs now, a user has edited it."""
    kept_until: float = 0.0
    """The Unix time until which the address is reserved. It is nonzero only in a record from a
    backup, until the Service has the address again."""
    ports: frozenset[str] = frozenset()
    """The Service's ports, such as ``53/UDP``, if a Service of another namespace has the address
    too. They show which of the two has asked for a port of the other."""
    is_guest: bool = False
    """Whether a Service of another namespace had the address first."""
    is_probed: bool = False
    """Whether the Service got the address only after the nodes had found it free. It is false for
    an address from another load balancer."""


class AddressRecords:
    """The records of all groups, as they are read for one plan."""

    def __init__(
        self,
        groups: Iterable[CarpGroup] = (),
        services: Mapping[str, Service] | None = None,
        now: float = 0.0,
    ) -> None:
        self._now = now
        self._records: dict[str, dict[Address, AddressRecord]] = {}
        self.kept: list[AddressRecord] = []
        """The records from a backup whose Services do not have their addresses back yet."""
        services = services or {}
        for group in groups:
            for record in _read_records(group):
                self._add(record, services.get(record.service))
        deadlines = {
            key: (parse_time(service.created) or 0.0) + _RESTORE_TIMEOUT_S
            for key, service in services.items()
            if service.is_restored
        }
        self.patient = {key: deadline for key, deadline in deadlines.items() if now < deadline}
        """The deadline of each restored Service that still waits for the rest of the backup."""

    def _add(self, record: AddressRecord, service: Service | None) -> None:
        if record.kept_until and self._is_awaited(record, service):
            self.kept.append(record)
        else:
            # The restore is complete for this Service, so its record becomes an ordinary one.
            record = replace(record, kept_until=0.0)
        self._records.setdefault(record.service, {})[record.address] = record

    def _is_awaited(self, record: AddressRecord, service: Service | None) -> bool:
        """Return whether the Service of a restored record has yet to get its address back."""
        if service is None:
            return self._now < record.kept_until
        version = record.address.version
        is_missing = version in service.versions and all(
            address.version != version for address in service.addresses
        )
        return service.is_load_balancer and is_missing

    def of(self, service: Service) -> Mapping[Address, AddressRecord]:
        """Return the records of one Service by address."""
        return self._records.get(service.key, {})

    def has_new_share(self, service: Service) -> bool:
        """Return whether the Service's sharing key was edited after it got its address."""
        records = self.of(service)
        return any(
            records[address].share != _short_key(service.share)
            for address in service.addresses
            if address in records
        )

    def has_changed_terms(self, service: Service) -> bool:
        """Return whether a Service that shares across namespaces has a new port, or no key."""
        agreed = [record.ports for record in self.of(service).values() if record.ports]
        return any(not service.share or _port_names(service) - ports for ports in agreed)

    def owner_of(self, address: Address, users: Sequence[Service]) -> str:
        """Return the namespace that had this address first, of those of its ``users``.

        Where the records name none, as after an upgrade, it is that of the oldest Service.
        """

        def claim(service: Service) -> tuple[bool, bool, str, str]:
            record = self.of(service).get(address)
            return record is None, bool(record and record.is_guest), service.created, service.uid

        return min(users, key=claim).namespace

    def still_kept(self) -> list[AddressRecord]:
        """Return the records from a backup whose reservation has not expired."""
        return [record for record in self.kept if self._now < record.kept_until]

    def deadlines(self) -> list[float]:
        """Return the times at which a plan can change although no object has changed."""
        return [*self.patient.values(), *(record.kept_until for record in self.still_kept())]

    def after(
        self, given: Iterable[tuple[Service, Iterable[Address]]]
    ) -> dict[Address, list[AddressRecord]]:
        """Return the records to store, by address, for the assignments in ``given``."""
        records = {(record.address, record.service): record for record in self.still_kept()}
        assigned = [(service, list(addresses)) for service, addresses in given]
        owners = {
            address: self.owner_of(address, users)
            for address, users in _shared_across_namespaces(assigned).items()
        }
        for service, addresses in assigned:
            before = self.of(service)
            # The record of an address that the Service is leaving stays unchanged, because its old
            # sharing key may be the reason for the move.
            records |= {
                (address, service.key): before[address]
                for address in service.addresses
                if address in before
            }
            for address in addresses:
                kept_until = before[address].kept_until if address in before else 0.0
                ports = _port_names(service) if address in owners else frozenset()
                is_guest = owners.get(address, service.namespace) != service.namespace
                is_probed = address not in service.addresses or (
                    address in before and before[address].is_probed
                )
                share = _short_key(service.share)
                records[address, service.key] = AddressRecord(
                    address, service.key, share, kept_until, ports, is_guest, is_probed
                )
        by_address: dict[Address, list[AddressRecord]] = {}
        for record in sorted(records.values(), key=lambda record: record.service):
            by_address.setdefault(record.address, []).append(record)
        return by_address


def _shared_across_namespaces(
    given: Iterable[tuple[Service, list[Address]]],
) -> dict[Address, list[Service]]:
    users: dict[Address, list[Service]] = {}
    for service, addresses in given:
        for address in addresses:
            users.setdefault(address, []).append(service)
    return {
        address: services
        for address, services in users.items()
        if len({service.namespace for service in services}) > 1
    }


def _short_key(key: str) -> str:
    """Return a sharing key, or the digest of a long one.

    The annotations of a group hold 256 kB, so one long key could keep all other Services out of it.
    """
    if len(json.dumps(key)) <= _LONGEST_RECORDED_KEY:
        return key
    return f"sha256:{hashlib.sha256(key.encode(errors='surrogatepass')).hexdigest()}"


def _port_names(service: Service) -> frozenset[str]:
    return frozenset(f"{number}/{protocol}" for protocol, number in service.ports)


def record_text(records: Iterable[AddressRecord], uid: str) -> str:
    """Serialize records as a group's annotation.

    ``uid`` is empty if the group does not exist yet.
    """
    entries = tuple(
        ServiceRecord(
            address=str(record.address),
            service=record.service,
            share=record.share,
            kept_until=format_time(record.kept_until) if record.kept_until else "",
            ports=" ".join(sorted(record.ports)),
            role=_GUEST if record.is_guest else "",
            probed=record.is_probed,
        )
        for record in records
    )
    return json.dumps(msgspec.to_builtins(ServiceRecords(uid, entries)), separators=(",", ":"))


def _read_records(group: CarpGroup) -> Iterator[AddressRecord]:
    """Parse the annotation of a group. Groups of earlier releases have none.

    Anything unreadable is skipped, and is later written again from the statuses of the Services.
    """
    assert group.made is not None
    if (stored := group.made.records) is None:
        return
    for entry in stored.services:
        kept_until = parse_time(entry.kept_until) or 0.0
        if stored.uid not in ("", group.uid):  # The group was restored from a backup.
            kept_until = (parse_time(group.created) or 0.0) + _RESERVATION_S
        for address in set(read_addresses([entry.address])).intersection(group.addresses):
            ports = frozenset(entry.ports.split())
            share = _short_key(entry.share)
            yield AddressRecord(
                address, entry.service, share, kept_until, ports, entry.role == _GUEST, entry.probed
            )
