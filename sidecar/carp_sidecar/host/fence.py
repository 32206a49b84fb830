"""The fence of this host: it silences a master that hangs before its successor answers. ``kernel/nft`` explains how.

The tables are written when groups are configured. While groups run, takeovers and handovers included, this module only sends packets.

The fence fails open. Without nftables, only the lifetime of the addresses ends what a master that hangs left behind, and groups that
require a fence do not become master.
"""

__all__ = ["Fence"]

import asyncio
import contextlib
import errno
import logging
import os
import socket
import struct
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from ipaddress import ip_address

from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_common.logs import log_event
from carp_sidecar.kernel.nft import HANDOVER, OPEN, FencedGroup, Tables, errnos
from carp_sidecar.kernel.nft_portmap import Exemptions
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger("carp_sidecar.fence")

_CHECK_S = 2.0
"""How often we look whether another program has removed the tables. It takes 0.1 ms, and 3 ms with 255 groups."""
_RETRY_S = 10.0
"""Pause after the kernel refused the tables, unless the groups change."""
_PAUSE_PER_GROUP_S, _LONGEST_PAUSE_S = 0.002, 1.0
"""Between two writes. Each replaces all rules, and hundreds of groups that start one after the other would keep the kernel busy."""
_FEW_GROUPS = 16
"""Their tables are built without pauses, because a new group may become master after 50 ms."""
_ATTEMPTS = 20
"""How often we write the tables before we conclude that packets do not reach them. Another program may have removed them just then."""
_ARRIVAL_S = 0.1
"""A busy kernel may process a packet on the loopback interface some milliseconds after it was sent."""
_CLOSE_LIMIT_S = 3.0
_NO_GROUP = 1 << 31
"""From here on, numbers belong to no group."""
_SEND_BUFFER = 1 << 22  # bytes: 255 groups of 32 addresses
_READ_SIZE = 1 << 16

_NETLINK_NETFILTER, _SOL_NETLINK, _NETLINK_CAP_ACK = 12, 270, 10  # linux/netlink.h
_SO_MARK = 36  # asm-generic/socket.h
_ETH_P_IP = 0x0800


class Fence:
    """``guard`` registers the addresses of a group before they are needed. The other methods follow what the group does with them."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, owner: str, on_change: Callable[[], None]
    ) -> None:
        self.problem = "nftables has not answered yet"
        """Why there is no fence, a phrase. Empty if there is one."""
        self.rebuilt = 0
        """How often the tables were written again because another program had removed them."""
        self._loop = loop
        self._tables = Tables(owner)
        self._exemptions = Exemptions(self._tables.name)
        self._failed_exemptions = 0
        self._on_change = on_change
        self._groups: dict[str, FencedGroup] = {}
        self._masters: set[str] = set()
        self._parked: list[bytes] = []
        """The transactions for groups that stay when this process has ended."""
        self._lengths: set[int] = set()
        """Those of the leases that the tables in place know, in milliseconds."""
        self._written: frozenset[int] = frozenset()
        """The numbers of the groups in the tables."""
        self._tried: frozenset[str] = frozenset()
        """The groups of the last write, also if the kernel refused it."""
        self._edition = _NO_GROUP
        """The number of a lease that exists only in the tables that we wrote last."""
        self._changed = asyncio.Event()
        self._loopback: socket.socket | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._thread = ThreadPoolExecutor(1, "nftables")
        """Of its own, because names that do not resolve can keep all threads of the event loop busy."""

    @property
    def table(self) -> str:
        """The name of the tables in ``nft list tables``."""
        return self._tables.name

    @property
    def removal(self) -> bytes:
        """The nftables transaction that removes the tables, for the program that outlives this process."""
        return self._tables.remove

    def knows(self, address: str) -> bool:
        """Before ``start``: whether an earlier process with the same state directory left tables that fence this address."""
        return not _exchange([self._tables.find_address(ip_address(address).packed)])

    def start(self) -> None:
        """Write the tables in place of those that an earlier process left, and keep them."""
        try:
            self._loopback = socket.socket(
                socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0
            )
        except OSError as error:
            self._report(f"no packet socket can be opened ({error.strerror})")
        else:
            self._keeper = self._loop.create_task(self._keep_tables())
            self._keeper.add_done_callback(
                lambda task: task.cancelled() or task.result()
            )  # an exception would stay unnoticed

    async def close(self, *, keep_tables: bool = False) -> None:
        """Remove the tables, unless another program keeps the kernel from that for too long. Parked addresses still need theirs."""
        if self._keeper and self._loopback:
            self._loopback.close()
            self._loopback = None
            self._changed.set()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CLOSE_LIMIT_S):
                    await self._keeper
                    await self._remove_old_tables()
                    if keep_tables:
                        await self._write_parked()
                    else:
                        await self._exchange(self._tables.remove)
                        await self._exempt_from_host_ports(())
        self._thread.shutdown(wait=False)

    # ---- what groups do ---------------------------------------------------------------------------------------

    def guard(self, name: str, group: FencedGroup | None) -> None:
        """These are the addresses of a group from now on. None: no device can hold them."""
        if group != self._groups.get(name):
            self._groups.pop(name, None)
            if group:
                self._groups[name] = group
            self._changed.set()

    def is_writing(self, name: str) -> bool:
        """Whether the first rules of a group are still on their way to the kernel."""
        return self._is_open() and name in self._groups and name not in self._tried

    def renew(self, name: str) -> None:
        """The group is about to take its addresses, or has sent an advert as master."""
        if group := self._groups.get(name):
            self._masters.add(name)
            # Another program may delay the tables that know a new length. A master must not fall silent meanwhile.
            self._send(group.number, group.lease_ms if group.lease_ms in self._lengths else OPEN)

    def hand_over(self, name: str) -> None:
        """The group answers packets until its successor does. Only the successor answers ARP and neighbor discovery."""
        if group := self._groups.get(name):
            self._send(group.number, HANDOVER)

    def handover_packet(self, name: str) -> tuple[int, bytes] | None:
        """The mark and the packet of ``hand_over``, for the guardian. None without a fence."""
        group = None if self.problem else self._groups.get(name)
        return (group.number, self._tables.renewal(HANDOVER)) if group else None

    def release(self, name: str) -> None:
        """The kernel has removed the addresses of the group."""
        self._masters.discard(name)
        if group := self._groups.get(name):
            self._send(group.number, OPEN)

    def park(self, name: str, interface: str) -> None:
        """The addresses stay without a lease. After ``close``, the kernel hands them over when a host on ``interface`` announces one."""
        self.release(name)
        if group := self._groups.get(name):
            self._parked.append(self._tables.park(group, interface))

    def _send(self, number: int, length_ms: int) -> bool:
        """Whether the loopback interface took the packet."""
        if self._loopback:
            mark = (socket.SOL_SOCKET, _SO_MARK, struct.pack("=I", number))
            try:
                self._loopback.sendmsg(
                    [self._tables.renewal(length_ms)], [mark], 0, ("lo", _ETH_P_IP)
                )
                return True
            except OSError:
                if not self.problem:  # else it is known
                    self._changed.set()
        return False

    # ---- the tables -------------------------------------------------------------------------------------------

    async def _keep_tables(self) -> None:
        """Write the tables when groups have changed, or when another program has removed them."""
        while self._is_open():
            self._changed.clear()
            await self._remove_old_tables()
            names = frozenset(self._groups)
            refusal = await self._write()
            await self._exempt_from_host_ports(
                self._groups.values(), only_add=True
            )  # After a start, more groups may follow.
            self._tried = names
            in_place = await self._in_place()
            if self._is_open():  # else packets did not reach the tables any more
                self._report("" if in_place else refusal)
            await asyncio.sleep(min(len(self._groups) * _PAUSE_PER_GROUP_S, _LONGEST_PAUSE_S))
            while await self._is_unchanged(_RETRY_S if refusal else _CHECK_S):
                if refusal:
                    break
                if not (await self._in_place() or await self._in_place(_ARRIVAL_S)):
                    self._note_removal()
                    break
                await self._exempt_from_host_ports(
                    self._groups.values()
                )  # portmap makes its chains for the first pod with a hostPort.

    def _note_removal(self) -> None:
        self.rebuilt += 1
        log_event(
            _log,
            logging.WARNING,
            f"another program removed or replaced the nftables tables {self.table}; writing them again",
        )

    async def _exempt_from_host_ports(
        self, groups: Iterable[FencedGroup], *, only_add: bool = False
    ) -> None:
        """One failure may be a race with a program that removes the chain. Without nftables, ``problem`` has the cause."""
        closed = [address for group in groups if group.closed for address in group.addresses]
        try:
            await self._loop.run_in_executor(
                self._thread, partial(self._exemptions.keep, closed, only_add=only_add)
            )
            self._failed_exemptions = 0
        except OSError as error:
            self._failed_exemptions += 1
            if self._failed_exemptions == 2 and closed and not self.problem:
                remedy = "exclude them with conditionsV4 and conditionsV6 of the CNI plugin portmap"
                log_event(
                    _log,
                    logging.WARNING,
                    f"hostPorts of pods cannot be closed at the virtual addresses ({error}); {remedy}",
                )

    async def _write_parked(self) -> None:
        if self._parked and not self.problem and (refusal := await self._exchange(*self._parked)):
            log_event(
                _log,
                logging.WARNING,
                f"this host may answer beside the next master, because of nftables ({os.strerror(refusal)})",
            )

    async def _remove_old_tables(self) -> None:
        """The tables of a killed master of 211f64c drop the ARP replies for its addresses. Saved rules can bring them back."""
        if await self._exchange(self._tables.find_old):
            return
        if refusal := await self._exchange(self._tables.remove_old):
            remedy = f"it may drop ARP replies, so run `nft delete table arp {self.table}`"
            log_event(
                _log,
                logging.ERROR,
                f"a table of an earlier release cannot be removed ({os.strerror(refusal)}); {remedy}",
            )

    def _is_open(self) -> bool:
        return self._loopback is not None

    async def _is_unchanged(self, for_s: float) -> bool:
        try:
            async with asyncio.timeout(for_s):
                await self._changed.wait()
        except TimeoutError:
            return True
        return False

    async def _write(self, attempts: int = _ATTEMPTS) -> str:
        """Write both tables, and say what went wrong. Other programs may delay this for seconds. Until then the old tables work."""
        # These are copies, because groups come, go and take over while this waits.
        groups = dict(self._groups)
        masters = set(self._masters)
        numbers = {group.number for name, group in groups.items() if name in masters}
        build = partial(self._tables.build, [*groups.values()], numbers)
        if len(groups) > _FEW_GROUPS:
            build = partial(in_slices, self._loop, build)
        transaction = await self._loop.run_in_executor(self._thread, build)
        if refusal := await self._exchange(transaction):
            return f"the kernel refuses nftables rules ({os.strerror(refusal)})"
        self._lengths = {group.lease_ms for group in groups.values()}
        self._written = frozenset(group.number for group in groups.values())
        self._edition = _NO_GROUP | int.from_bytes(os.urandom(3))
        for name in (
            masters - self._masters
        ):  # the new tables do not know that these addresses were removed meanwhile
            self.release(name)
        for name in (
            self._masters - masters
        ):  # these took over meanwhile, and have a backup's endless lease
            self.renew(name)

        # A packet takes a lease with the new number. If that appears, these tables are in the kernel, and our packets reach them.
        sent = self._send(self._edition, OPEN)
        if await self._in_place() or await self._in_place(_ARRIVAL_S):
            return ""
        await self._exchange(self._tables.remove)  # or they would silence every master
        if sent and attempts > 1:  # Another program may have removed the tables just then.
            problem = await self._write(attempts - 1)
            if not problem:  # Packets do reach the tables, so that was the cause.
                self._note_removal()
            return problem
        return "packets on the loopback interface do not reach nftables rules"

    async def _in_place(self, after_s: float = 0.0) -> bool:
        """Whether the tables are there as they were written.

        An administrator may save all rules of the host and load them again. Such tables are older, or lack the leases of backups that
        were masters then. Those of masters are renewed with each advert.
        """
        await asyncio.sleep(after_s)
        masters = {group.number for name, group in self._groups.items() if name in self._masters}
        return not await self._exchange(
            *self._tables.find([self._edition, *self._written - masters])
        )

    async def _exchange(self, *requests: bytes) -> int:
        return await self._loop.run_in_executor(self._thread, _exchange, requests)

    def _report(self, problem: str) -> None:
        if problem != self.problem:
            self.problem = problem
            if problem:
                log_event(
                    _log,
                    logging.WARNING,
                    f"{problem}; a master that hangs keeps its addresses until their lifetime ends",
                )
            else:
                log_event(
                    _log,
                    logging.INFO,
                    f"nftables silences a master that hangs, with the tables {self.table}",
                )
            self._on_change()


def _exchange(requests: Sequence[bytes]) -> int:
    """Send transactions or requests to nftables and return the first errno, or 0. All answers are there when ``sendto`` returns.

    The socket does not outlive this call. The kernel closes it only between transactions of other programs, and a process that is
    killed would wait for that with its other files still open.
    """
    answers: list[int] = []
    try:
        with socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, _NETLINK_NETFILTER
        ) as kernel:
            kernel.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
            enlarge_buffers(kernel, send=_SEND_BUFFER, receive=_SEND_BUFFER)
            for request in requests:
                kernel.sendto(request, (0, 0))
            with contextlib.suppress(BlockingIOError):
                while True:
                    answers += errnos(kernel.recv(_READ_SIZE, socket.MSG_DONTWAIT))
    except OSError as error:
        return error.errno or errno.EIO
    return next((one for one in answers if one), 0 if answers else errno.EPROTO)
