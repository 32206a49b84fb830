"""Keeps a node from taking addresses for which its detour has not written the rules yet.

The detour is the program on each node that passes packets on to other nodes. Without its nftables
rules, as after a reboot, a master would reset the connections that live on other nodes. So a backup
that lacks the rules gets a demotion of 1, and does not preempt an otherwise equal host that has
them.

``RuleWait`` does that for one table of the detour. The subclasses of ``AwaitedRules`` know which
addresses need rules in their table.
"""

import asyncio
import contextlib
import json
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path

from carp_common.documents import egress_file
from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_common.kernel.table_names import RING_TABLE
from carp_common.runtime.atomic_files import replace_file
from carp_protocol.effects import State
from carp_sidecar.daemon import egress_silence
from carp_sidecar.group.runner import GroupRunner

_LIMIT_S = 600.0
"""How long we wait for the detour's rules. They may never come, if the detour was switched off."""
_WAITING_POLL_S = 0.5
_EGRESS_POLL_S = 5.0
_LONGEST_RING_POLL_S = 30.0
_RING_FILE = "detour.json"
_MAX_FILE_BYTES = 1 << 20


class AwaitedRules(ABC):
    """Polls one nftables table of the detour, and finds the addresses that lack rules there."""

    demotion_name: str
    spares_master: bool
    """Whether the demotion for missing rules is lifted if the member becomes master anyway."""
    idle_poll_s: float
    """The poll interval while no address lacks its rules."""
    lacking = frozenset[bytes]()
    """The addresses that need rules, and have none."""

    @abstractmethod
    async def prepare(self) -> None:
        """At the start, store in ``lacking`` the addresses for which the detour has no rules."""

    @abstractmethod
    async def refresh(self) -> None:
        """Poll the detour's rules again, and update ``lacking``."""

    async def record(self) -> None:  # noqa: B027 - optional
        """Save on disk which rules the next start of the daemon has to wait for."""

    async def close(self) -> None:  # noqa: B027 - optional
        """Undo all changes to the kernel."""


class RuleWait:
    """Demotes the groups whose addresses lack the detour's nftables rules, until those exist."""

    def __init__(self, rules: AwaitedRules, runners: Mapping[str, GroupRunner]) -> None:
        self._rules = rules
        self._runners = runners
        self._task: asyncio.Task[None] | None = None

    async def prepare(self) -> None:
        """Find the addresses that lack the detour's rules. Call this before any group starts."""
        await self._rules.prepare()

    def start(self, *, has_agent: bool = True) -> None:
        """Demote the groups that lack rules, and start polling. Call this before their election."""
        self._demote()
        if has_agent or self._rules.lacking:
            self._task = asyncio.create_task(self._poll(), name=self._rules.demotion_name)

    def stop(self) -> None:
        """Stop polling."""
        if self._task:
            self._task.cancel()

    async def close(self) -> None:
        """Stop polling, and undo all changes to the kernel."""
        self.stop()
        await self._rules.close()

    async def _poll(self) -> None:
        rules = self._rules
        while True:
            await asyncio.sleep(_WAITING_POLL_S if rules.lacking else rules.idle_poll_s)
            await rules.refresh()
            self._demote()
            await rules.record()

    def _demote(self) -> None:
        """Demote the groups that lack rules, and lift the demotion of the others.

        A master gets no new demotion, because a failover would reset its clients.
        """
        rules = self._rules
        for runner in self._runners.values():
            is_demoted = rules.demotion_name in dict(runner.engine.demotions.items())
            lacks_rules = any(one.packed in rules.lacking for one in runner.config.addresses)
            keeps_it = is_demoted and not rules.spares_master
            should_wait = lacks_rules and (keeps_it or runner.engine.state is not State.MASTER)
            if should_wait != is_demoted:
                runner.demote(rules.demotion_name, int(should_wait))


class RingRules(AwaitedRules):
    """Watches the detour's rules that forward unknown connections (``carp_detour.forward``).

    The sidecar starts first, and cannot know whether a detour will follow. So it records the
    addresses for which the rules exist, and awaits those for a limited time after its next start.
    """

    demotion_name = "detour"
    spares_master = True

    def __init__(self, state_dir: str) -> None:
        self.idle_poll_s = _WAITING_POLL_S
        self._file = Path(state_dir, _RING_FILE)
        self._recorded = frozenset[bytes]()
        self._covered = frozenset[bytes]()
        self._gives_up_at = time.monotonic() + _LIMIT_S

    async def prepare(self) -> None:
        with contextlib.suppress(OSError, ValueError, TypeError, RecursionError):
            self._recorded = await asyncio.to_thread(self._read)
            self._covered = await asyncio.to_thread(_in_ring)
            self.lacking = _of_other_families(self._recorded, self._covered)

    async def refresh(self) -> None:
        is_late = time.monotonic() > self._gives_up_at
        try:
            self._covered = await asyncio.to_thread(_in_ring)
        except InterruptedError:
            pass  # The last result stays until the next poll.
        except OSError:
            self._covered = frozenset()
        self.lacking = frozenset() if is_late else _of_other_families(self.lacking, self._covered)

    async def record(self) -> None:
        if self.lacking:
            return
        self.idle_poll_s = min(2 * self.idle_poll_s, _LONGEST_RING_POLL_S)
        if self._covered == self._recorded:
            return
        content = json.dumps(sorted(str(ip_address(one)) for one in self._covered)).encode()
        with contextlib.suppress(OSError):  # The state file reports a disk that cannot be written.
            await asyncio.to_thread(replace_file, self._file, content)
            self._recorded = self._covered

    def _read(self) -> frozenset[bytes]:
        with self._file.open("rb") as file:
            texts = json.loads(file.read(_MAX_FILE_BYTES))
        return frozenset(ip_address(text).packed for text in texts)


class EgressRules(AwaitedRules):
    """Watches the detour's rules that return egress replies to pods (``carp_detour.egress``).

    The agent lists the addresses in a file beside ``config_path``. While they lack rules, this host
    also drops its resets (``egress_silence.py``). ``owner`` distinguishes the daemons of a host.
    """

    demotion_name = "egress"
    spares_master = False
    idle_poll_s = _EGRESS_POLL_S

    def __init__(self, config_path: str, owner: str) -> None:
        self._file = Path(config_path).with_name(egress_file.EGRESS_FILE)
        self._table = egress_silence.table_of(owner)
        self._found_before = frozenset[bytes]()

    async def prepare(self) -> None:
        with contextlib.suppress(OSError):  # Without nftables, no rules will come either.
            if self._file.exists():
                await self._silence(await asyncio.to_thread(self._find_lacking))
        self._found_before = self.lacking

    async def refresh(self) -> None:
        with contextlib.suppress(OSError):  # The next poll tries again.
            found = await asyncio.to_thread(self._find_lacking)
            # The detour gets until the next poll to write the rules for a new address.
            if (lacking := found & self._found_before) != self.lacking:
                await self._silence(lacking)
            self._found_before = found

    async def close(self) -> None:
        if self.lacking:
            with contextlib.suppress(OSError):
                await self._silence(frozenset())

    def _find_lacking(self) -> frozenset[bytes]:
        try:
            with self._file.open("rb") as file:
                needed = egress_file.decode_untrusted(file.read(_MAX_FILE_BYTES))
        except FileNotFoundError:
            return frozenset()
        return needed - _covered(egress_file.EGRESS_TABLE, "addresses", set(map(Family.of, needed)))

    async def _silence(self, addresses: frozenset[bytes]) -> None:
        def commit() -> None:
            table = self._table
            with contextlib.closing(Netfilter()) as netfilter:
                if addresses:
                    rules = egress_silence.rules(table, addresses, _LIMIT_S)
                    netfilter.commit([*table.remove(), *rules])
                elif netfilter.finds(table.find()):
                    netfilter.commit(table.remove())

        await asyncio.to_thread(commit)
        self.lacking = addresses


def _covered(table_name: str, set_name: str, families: set[Family]) -> frozenset[bytes]:
    """Return the addresses in an nftables set of the detour, or none if its lease has expired.

    Raises OSError. That is an InterruptedError if a concurrent transaction may have hidden some
    addresses.
    """
    covered = set[bytes]()
    with contextlib.closing(Netfilter()) as netfilter:
        for length in families:
            table = nft.Table(ip.VERSIONS[length].nft_family, table_name)
            if read_elements(netfilter, table, "lease"):
                generation = netfilter.generation()
                covered.update(read_elements(netfilter, table, set_name))
                if netfilter.generation() != generation:
                    raise InterruptedError
    return frozenset(covered)


def _in_ring() -> frozenset[bytes]:
    return _covered(RING_TABLE, "services", set(ip.VERSIONS))


def _of_other_families(addresses: frozenset[bytes], covered: frozenset[bytes]) -> frozenset[bytes]:
    """Return the packed ``addresses`` of the IP versions for which the detour has no rules.

    ``covered`` contains the addresses that have rules. Only the versions are compared, because a
    Service may have been deleted while this host was down.
    """
    families = set(map(Family.of, covered))
    return frozenset(address for address in addresses if Family.of(address) not in families)
