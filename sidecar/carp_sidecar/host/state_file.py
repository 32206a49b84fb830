"""What has to survive a restart: the identity of this member, its epoch, demotions, MACs, subnets and metrics port.

It is one small file. A thread writes it, so that no election waits for a disk. If it cannot be read or written, the sidecar logs that
and goes on.

Format 1 (211f64c) has the field ``members``, which served a packet filter that is gone. Format 2 (09c477a) lacks it. Format 3 adds
``virtual_macs``, ``old_metrics_port`` and ``calico``. Format 4 adds ``subnets`` and ``parked``. Each release ignores fields that it does
not know, so a rollback can read the file.
"""

__all__ = ["State", "StateDir", "StateDirInUse", "StateStore"]

import asyncio
import errno
import fcntl
import json
import logging
import os
import secrets
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any

from carp_common.atomic_files import replace_file, sync_folder
from carp_common.logs import log_event
from carp_protocol.config import MacAddress, SidecarConfig
from carp_protocol.counter import Identity
from carp_protocol.errors import CarpError
from carp_sidecar.host.route_record import RouteRecord

_log = logging.getLogger("carp_sidecar.state_file")

_MAX_BYTES = 1_048_576
"""255 groups with demotions are below 64 KiB."""
_EPOCH_LIMIT = 2**32 - 1
_MAX_DEMOTION = 254
"""The most that ``demote`` takes."""
_KEEP_S = 3.0
"""How long ``demote`` waits for the disk. Its client waits 5 s for an answer."""
_DISK_TROUBLE = (errno.EROFS, errno.ENOSPC, errno.EDQUOT)
_ANY_INTERFACE = ""
"""Format 1 does not say on which interface a group ran."""


class StateDirInUse(CarpError):
    """The state directory cannot be used; the text says why and what to do."""


@dataclass(slots=True)
class State:
    """The content of the file."""

    sender_id: int
    epoch: int
    demotions: dict[str, int | None] = field(default_factory=dict)
    """By group: what ``carp-sidecar demote`` has set; None: out of the election."""
    virtual_macs: dict[str, str] = field(default_factory=dict)
    """By group whose ``mac_address`` is Auto: the interface on which it has used the virtual MAC."""
    old_metrics_port: bool = False
    """Whether this host began with the default port of 211f64c."""
    calico: bool = False
    """Whether Calico runs on this host."""
    subnets: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """By group: its interface, and the subnets that the host last had there."""
    parked: tuple[str, ...] = ()
    """The groups whose addresses the sidecar has left in the kernel when it ended."""

    @property
    def identity(self) -> Identity:
        return Identity(self.sender_id, self.epoch)

    def begin_epoch(self) -> None:
        """Counters that start again need a new epoch. Otherwise an old packet of this member looks like one of a cloned machine."""
        self.epoch = min(self.epoch + 1, _EPOCH_LIMIT)


class StateDir:
    """The directory of one sidecar, locked for as long as the process lives. Raises StateDirInUse."""

    def __init__(self, path: str) -> None:
        self.path = Path(path)
        self._file, self._draft = self.path / "state.json", self.path / "state.json.new"
        try:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._lock = self._open_lock()
        except OSError as error:
            raise StateDirInUse(
                f"state_dir {path} cannot be used: {error.strerror}; make it writable, or name another"
            ) from error
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._lock)
            sentence = f"state_dir {path} is used by another carp-sidecar that runs now; stop it, or give this one its own state_dir"
            raise StateDirInUse(sentence) from error

    def _open_lock(self) -> int:
        """A disk that is full or has become read-only must not keep a host from serving. A lock needs no right to write."""
        lock = self.path / "lock"
        try:
            return os.open(lock, os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
        except OSError as error:
            if error.errno not in _DISK_TROUBLE:
                raise
        return os.open(lock if lock.exists() else self.path, os.O_RDONLY | os.O_CLOEXEC)

    def load(self, config: SidecarConfig | None = None) -> State:
        """The state of the run before, one epoch further; a new one if there is none that can be read.

        ``config`` shows which defaults a sidecar has used that wrote format 1.
        """
        state = self._read(config or SidecarConfig())
        if state is None:
            return State(sender_id=secrets.randbits(64) or 1, epoch=int(time.time()) & 0x7FFF_FFFF)
        state.begin_epoch()
        return state

    def save(self, state: State) -> str | None:
        """Replace the file in one step, so that a power cut leaves the old or the new one; None, or a sentence why it was not.

        Blocks; call it in a worker thread.
        """
        try:
            replace_file(self._file, json.dumps(asdict(state)).encode(), own_draft=self._draft)
            sync_folder(self.path)
        except OSError as error:
            sentence = f"{self._file} was not written: {error.strerror}; make room or correct the permissions; elections go on"
            log_event(_log, logging.ERROR, sentence)
            return sentence
        return None

    def close(self) -> None:
        os.close(self._lock)

    def _read(self, config: SidecarConfig) -> State | None:
        place = self._file
        try:
            with open(place, "rb") as file:
                return _decode(_migrate(json.loads(file.read(_MAX_BYTES)), config))
        except FileNotFoundError:
            return None
        except OSError as error:
            log_event(
                _log,
                logging.ERROR,
                f"{place} cannot be read: {error.strerror}; this member starts with a new identity",
            )
            return None
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
            kept = place.with_suffix(".corrupt")
            log_event(
                _log,
                logging.ERROR,
                f"{place} is corrupt and kept as {kept}; this member starts with a new identity",
            )
            try:
                place.replace(kept)
            except OSError as error:
                log_event(_log, logging.WARNING, f"{place} cannot be renamed: {error.strerror}")
            return None


def _migrate(document: dict[str, Any], config: SidecarConfig) -> dict[str, Any]:
    """A document of any format in format 4. The defaults of 211f64c were the virtual MAC and another metrics port."""
    document = {"subnets": {}, "parked": ()} | document
    if "members" not in document:
        return {"virtual_macs": {}, "old_metrics_port": False} | document
    virtual_macs = {
        group.name: _ANY_INTERFACE for group in config.groups if "mac_address" not in group.written
    }
    return document | {
        "virtual_macs": virtual_macs,
        "old_metrics_port": "metrics_address" not in config.written,
    }


def _decode(document: dict[str, Any]) -> State:
    """Raises ValueError, TypeError, KeyError or AttributeError for anything that ``save`` has not written."""
    sender_id = document["sender_id"]
    epoch = document["epoch"]
    if not (_is_number(sender_id, 1, 2**64 - 1) and _is_number(epoch, 0, _EPOCH_LIMIT)):
        raise ValueError("identity")

    demotions: dict[str, int | None] = dict(
        document["demotions"].items()
    )  # ``items`` fails for a list, which ``dict`` might accept.
    if not all(
        amount is None or _is_number(amount, 1, _MAX_DEMOTION) for amount in demotions.values()
    ):
        raise ValueError("demotions")

    virtual_macs = document["virtual_macs"]
    old_metrics_port = document["old_metrics_port"]
    if type(old_metrics_port) is not bool or not all(
        type(interface) is str for interface in virtual_macs.values()
    ):
        raise ValueError("defaults")

    subnets: dict[str, tuple[str, ...]] = {}
    for group, (interface, *kept) in document["subnets"].items():
        networks = [
            str(ip_network(network)) for network in kept
        ]  # A bad one fails here, and not when its group starts.
        subnets[group] = str(interface), *networks
    calico = (
        document.get("calico") is True
    )  # Older formats lack it, and ``_migrate`` does not add it.
    parked = tuple(map(str, document["parked"]))
    return State(
        sender_id,
        epoch,
        demotions,
        virtual_macs,
        old_metrics_port,
        calico=calico,
        subnets=subnets,
        parked=parked,
    )


def _is_number(value: object, least: int, most: int) -> bool:
    """``isinstance`` would take true and false for numbers."""
    return type(value) is int and least <= value <= most


class StateStore:
    """The state of the running sidecar. Loads it when made; ``close`` it last."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, state_dir: StateDir, config: SidecarConfig
    ) -> None:
        self._loop = loop
        self._state_dir = state_dir
        self._thread = ThreadPoolExecutor(1, "state file")
        self._saved: asyncio.Future[str | None] = loop.create_future()
        self._has_unsaved_changes = False
        self.state = state_dir.load(config)
        self.routes = RouteRecord(loop, state_dir.path / "routes", self._thread)

    def save(self) -> None:
        """Save the state as it is now. Calls are carried out in order, so the last one wins."""
        self._has_unsaved_changes = False
        state = self.state
        state = replace(
            state,
            demotions=dict(state.demotions),
            virtual_macs=dict(state.virtual_macs),
            subnets=dict(state.subnets),
        )
        self._saved = self._loop.run_in_executor(self._thread, self._state_dir.save, state)

    async def keep(self) -> str | None:
        """Save it, and wait for the disk, but at most for some seconds. Gives a sentence if a restart may forget the state."""
        self.save()
        try:
            async with asyncio.timeout(_KEEP_S):
                problem = await asyncio.shield(self._saved)
        except TimeoutError:
            problem = f"{self._state_dir.path} was not written within {_KEEP_S:g} s; check whether its disk hangs"
        return f"this is in force, but a restart may forget it: {problem}" if problem else None

    def learn_identity(self, epoch: int, *, twin: bool) -> None:
        """Other members remember a later ``epoch`` of this one, or a ``twin`` has its id, so it takes another."""
        if twin:
            self.state.sender_id = int.from_bytes(os.urandom(8), "big") or 1
        self.state.epoch = max(self.state.epoch, epoch)
        self.save()

    def has_used_virtual_mac(self, group: str, interface: str) -> bool:
        return self.state.virtual_macs.get(group) in (interface, _ANY_INTERFACE)

    def keep_virtual_mac(self, group: str, interface: str) -> None:
        if self.state.virtual_macs.get(group) != interface:
            self.state.virtual_macs[group] = interface
            self._save_soon()

    def last_subnets(self, group: str) -> tuple[str, tuple[IPv4Network | IPv6Network, ...]]:
        """The interface and the subnets of the last ``keep_subnets``."""
        interface, *subnets = self.state.subnets.get(group, ("",))
        return interface, tuple(map(ip_network, subnets))

    def keep_subnets(
        self, group: str, interface: str, subnets: Iterable[IPv4Network | IPv6Network]
    ) -> None:
        kept = interface, *map(str, subnets)
        if self.state.subnets.get(group) != kept:
            self.state.subnets[group] = kept
            self._save_soon()

    def forget_other_subnets(self, config: SidecarConfig) -> None:
        """Forget the subnets of groups that ``config`` does not have. ``save`` follows."""
        names = {group.name for group in config.groups}
        self.state.subnets = {
            name: kept for name, kept in self.state.subnets.items() if name in names
        }

    def forget_named_macs(self, config: SidecarConfig) -> None:
        """A group that names its MAC tests the network again if it returns to Auto. ``save`` follows."""
        for group in config.groups:
            if group.mac_address is not MacAddress.AUTO:
                self.state.virtual_macs.pop(group.name, None)

    def _save_soon(self) -> None:
        """255 groups may start together. Those that come while the disk is busy share the next write."""
        self._has_unsaved_changes = True
        self._saved.add_done_callback(self._save_changes)

    def _save_changes(self, _earlier_write: object) -> None:
        if self._has_unsaved_changes:
            self.save()

    async def close(self) -> None:
        """Save the state for the last time."""
        await self.keep()
        self._thread.shutdown(wait=False)
