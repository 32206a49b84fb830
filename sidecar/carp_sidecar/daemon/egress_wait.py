"""Keeps a host from harming the egress of other nodes until its detour has written the rules.

The master of an address with egress passes the replies to the pods' nodes (``carp_detour.egress``).
Without those rules, as after a reboot, it would answer each reply with a reset. So a host that
lacks them is demoted by the smallest amount, and takes the address from no equal host that has
them. If it becomes master nevertheless, it drops those resets, and the connections only pause.
"""

import asyncio
import contextlib
import hashlib
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path

from carp_common import egress_file
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_protocol.effects import State
from carp_sidecar.group.runner import GroupRunner

_DEMOTION_NAME = "egress"
_POLL_S = 5.0
_WAITING_POLL_S = 0.5
_SILENCE_MS = 600_000
"""How long resets are dropped. The rules may never come, and this daemon may be killed."""
_MAX_FILE_BYTES = 1 << 20
_FIRST_PORT = (1024).to_bytes(2)
"""No block has a lower port."""
_PORT_UNREACHABLE = {4: 3, 16: 4}
_QUOTED_PORT_AT = {4: 8 + 20 + ip.DESTINATION_PORT_AT, 16: 8 + 40 + ip.DESTINATION_PORT_AT}


class EgressWait:
    """Polls whether the rules exist. ``owner`` tells the daemons of a host apart."""

    def __init__(self, config_path: str, owner: str, runners: Mapping[str, GroupRunner]) -> None:
        self._file = Path(config_path).with_name(egress_file.EGRESS_FILE)
        digest = hashlib.sha256(owner.encode()).hexdigest()[:8]
        self._table = nft.Table(nft.INET, f"kubecarp-silence-{digest}")
        self._runners = runners
        self._lacking = frozenset[bytes]()
        """The addresses for which this host cannot pass replies."""
        self._task: asyncio.Task[None] | None = None

    async def prepare(self) -> None:
        """Find out what this host lacks, before any group starts."""
        with contextlib.suppress(OSError):  # Without nftables, no rules will come either.
            if self._file.exists():
                await self._silence(await asyncio.to_thread(self._find_lacking))

    def start(self, *, has_agent: bool) -> None:
        """Demote the groups, which must not have begun their election yet, and begin to poll."""
        self._demote()
        if has_agent or self._lacking:
            self._task = asyncio.create_task(self._poll(), name="egress")

    async def close(self) -> None:
        """Stop polling, and remove the table."""
        if self._task:
            self._task.cancel()
        if self._lacking:
            with contextlib.suppress(OSError):
                await self._silence(frozenset())

    async def _poll(self) -> None:
        before = self._lacking
        while True:
            await asyncio.sleep(_WAITING_POLL_S if self._lacking else _POLL_S)
            with contextlib.suppress(OSError):  # The next poll tries again.
                found = await asyncio.to_thread(self._find_lacking)
                # The detour gets until the next poll to write the rules for a new address.
                if (lacking := found & before) != self._lacking:
                    await self._silence(lacking)
                before = found
            self._demote()

    def _demote(self) -> None:
        """Set and lift the demotion. A master gets no new one, because a move resets clients."""
        for runner in self._runners.values():
            is_demoted = _DEMOTION_NAME in dict(runner.engine.demotions.items())
            lacks_rules = any(one.packed in self._lacking for one in runner.config.addresses)
            if is_demoted and not lacks_rules:
                runner.demote(_DEMOTION_NAME, 0)
            elif lacks_rules and not is_demoted and runner.engine.state is not State.MASTER:
                runner.demote(_DEMOTION_NAME, 1)

    def _find_lacking(self) -> frozenset[bytes]:
        try:
            with self._file.open("rb") as file:
                lacking = egress_file.decode_untrusted(file.read(_MAX_FILE_BYTES))
        except FileNotFoundError:
            return frozenset()
        with contextlib.closing(Netfilter()) as netfilter:
            for size in set(map(len, lacking)):
                table = nft.Table(ip.VERSIONS[size].family, egress_file.EGRESS_TABLE)
                if read_elements(netfilter, table, "lease"):
                    lacking = lacking.difference(read_elements(netfilter, table, "addresses"))
        return lacking

    async def _silence(self, addresses: frozenset[bytes]) -> None:
        def commit() -> None:
            with contextlib.closing(Netfilter()) as netfilter:
                if addresses:
                    netfilter.commit([*self._table.remove(), *_rules(self._table, addresses)])
                elif netfilter.finds(self._table.find()):
                    netfilter.commit(self._table.remove())

        await asyncio.to_thread(commit)
        self._lacking = addresses


def _rules(table: nft.Table, addresses: frozenset[bytes]) -> Iterator[bytes]:
    """Drop what this host answers to a reply that it does not know.

    The reset that refuses a new connection has the flag ACK, and still passes.
    """
    yield table.create()
    yield table.base_chain("sent", nft.LOCAL_OUT, priorities.EGRESS_SILENCE)
    for size, version in ip.VERSIONS.items():
        name = f"addresses{version.number}"
        elements = [nft.element(one, lasts_ms=_SILENCE_MS) for one in version.select(addresses)]
        yield table.set(name, version.address, flags=nft.TIMEOUT)
        yield from table.elements(name, elements)
        is_from_address = version.matches() + version.source() + nft.lookup(name)
        is_bare_reset = (
            ip.is_protocol(socket.IPPROTO_TCP)
            + ip.has_tcp_flags(ip.RST)
            + ip.has_tcp_flags(ip.ACK, any_of_them=False)
        )
        # nft: ip saddr @addresses4 tcp flags rst tcp flags ! ack tcp sport >= 1024 drop
        yield table.rule(
            "sent", is_from_address, is_bare_reset, _is_in_a_block(ip.SOURCE_PORT_AT), ip.DROP
        )
        is_unreachable = version.is_icmp(version.errors[0]) + _has_code(_PORT_UNREACHABLE[size])
        # nft: ip saddr @addresses4 icmp type destination-unreachable icmp code 3
        #      @th,240,16 >= 1024 drop
        yield table.rule(
            "sent", is_from_address, is_unreachable, _is_in_a_block(_QUOTED_PORT_AT[size]), ip.DROP
        )


def _is_in_a_block(port_at: int) -> bytes:
    return nft.match(ip.load_port(port_at), _FIRST_PORT, ip.AT_LEAST)


def _has_code(code: int) -> bytes:
    return nft.match(nft.payload(nft.TRANSPORT_HEADER, 1, 1), bytes([code]))
