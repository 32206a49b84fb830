"""Keeps a rebooted node from taking the addresses of Services before its detour has its rules.

Without those rules, a master resets every connection that lives on another node. The sidecar starts
first, and cannot know whether a detour will follow. So it records the addresses for which the
rules exist. If they are missing at the next start, their groups get the smallest demotion.
"""

import asyncio
import contextlib
import json
import time
from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path

from carp_common.atomic_files import replace_file
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_common.kernel.table_names import RING_TABLE
from carp_protocol.effects import State
from carp_sidecar.group.runner import GroupRunner

_DEMOTION_NAME = "detour"
_FILE = "detour.json"
_WAIT_S = 600.0
"""How long the demotion lasts at most, because the detour may have been switched off."""
_FIRST_POLL_S = 0.5
_LONGEST_POLL_S = 30.0
_MAX_FILE_BYTES = 1 << 20


class DetourWait:
    """Demotes groups until the rules are back, and then keeps the record up to date."""

    def __init__(self, state_dir: str, runners: Mapping[str, GroupRunner]) -> None:
        self._file = Path(state_dir, _FILE)
        self._runners = runners
        self._recorded = frozenset[bytes]()
        self._lacking = frozenset[bytes]()
        """The recorded addresses of each family that has no rules yet."""
        self._task: asyncio.Task[None] | None = None

    async def prepare(self) -> None:
        """Find out what this host lacks, before any group starts."""
        with contextlib.suppress(OSError, ValueError, TypeError, RecursionError):
            self._recorded = await asyncio.to_thread(self._read)
            self._lacking = _without_rules(self._recorded, await asyncio.to_thread(_find_covered))

    def start(self) -> None:
        """Demote the groups, which must not have begun their election yet, and begin to poll."""
        self._demote()
        self._task = asyncio.create_task(self._poll(), name="detour")

    def close(self) -> None:
        """Stop polling."""
        if self._task:
            self._task.cancel()

    async def _poll(self) -> None:
        deadline = time.monotonic() + _WAIT_S
        pause_s = _FIRST_POLL_S
        while True:
            await asyncio.sleep(pause_s)
            is_late = time.monotonic() > deadline
            covered = frozenset[bytes]()
            with contextlib.suppress(OSError):  # The next poll tries again.
                covered = await asyncio.to_thread(_find_covered)
            self._lacking = frozenset() if is_late else _without_rules(self._lacking, covered)
            self._demote()
            if not self._lacking:
                pause_s = min(2 * pause_s, _LONGEST_POLL_S)
                await self._record(covered)

    def _demote(self) -> None:
        """Set and lift the demotion. A master has none, because a further move resets clients."""
        for runner in self._runners.values():
            is_demoted = _DEMOTION_NAME in dict(runner.engine.demotions.items())
            lacks_rules = any(one.packed in self._lacking for one in runner.config.addresses)
            should_wait = lacks_rules and runner.engine.state is not State.MASTER
            if should_wait != is_demoted:
                runner.demote(_DEMOTION_NAME, int(should_wait))

    def _read(self) -> frozenset[bytes]:
        with self._file.open("rb") as file:
            texts = json.loads(file.read(_MAX_FILE_BYTES))
        return frozenset(ip_address(text).packed for text in texts)

    async def _record(self, addresses: frozenset[bytes]) -> None:
        if addresses == self._recorded:
            return
        content = json.dumps(sorted(str(ip_address(one)) for one in addresses)).encode()
        with contextlib.suppress(OSError):  # The state file reports a disk that cannot be written.
            await asyncio.to_thread(replace_file, self._file, content)
            self._recorded = addresses


def _find_covered() -> frozenset[bytes]:
    """Return the addresses for which the detour passes unknown packets on. Raises OSError."""
    covered = set[bytes]()
    with contextlib.closing(Netfilter()) as netfilter:
        for version in ip.VERSIONS.values():
            table = nft.Table(version.family, RING_TABLE)
            if read_elements(netfilter, table, "lease"):
                covered.update(read_elements(netfilter, table, "services"))
    return frozenset(covered)


def _without_rules(addresses: frozenset[bytes], covered: frozenset[bytes]) -> frozenset[bytes]:
    """Compare only the families, because a Service may have gone while this host was down."""
    lengths = set(map(len, covered))
    return frozenset(address for address in addresses if len(address) not in lengths)
