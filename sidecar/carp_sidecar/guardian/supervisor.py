"""The main process of ``carp-sidecar run``. It starts the sidecar proper and outlives it.

When the sidecar is killed, the guardian sends the bow-outs that were signed in advance, keeps the addresses until a successor announces
them, removes what is left in the kernel, and starts the sidecar again. It does nothing while the sidecar lives.

The guardian must stay small, so it imports little, and it forks the sidecar before anything else is imported.
"""

__all__ = ["Cleanup", "CleanupStore", "Connection", "close_early", "supervise"]

import array
import contextlib
import fcntl
import marshal
import mmap
import os
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Iterable, Sequence

SUCCESSOR_LIMIT_S = 0.4
"""The addresses stay this long if no successor announces them. A demoted backup takes over after up to 0.26 s.

``timing.HANDOVER_LIMIT_S`` and, below, ``ownership.YIELDING_S`` are the same. This small process does not import them.
"""
LINGER_S = 0.04
"""The addresses stay this long after a successor has announced the last of them, because clients may still send packets here."""
LINGER_UNFENCED_S = 0.002
"""Without a fence, this host answers ARP until they are gone, and each answer takes clients and switches back."""
STOP_LIMIT_S = 8
"""A sidecar that has not ended this long after SIGTERM is killed, unless it waits for a successor that prepares, or for
its hooks. Container runtimes kill everything after 10 s."""
FIRST_PAUSE_S, LAST_PAUSE_S = 0.1, 10.0
"""Before the sidecar is started again. The pause doubles each time, until a sidecar has lived for 10 s."""
ORDERS_SIZE = 16 << 20
"""Bytes. A group needs about 500. Memory that is not written to costs nothing."""

_STOPS = (signal.SIGTERM, signal.SIGINT)
_HANDLED = (*_STOPS, signal.SIGHUP, signal.SIGCHLD, signal.SIGALRM)
_LENGTH, _MOMENT = struct.Struct("=I"), struct.Struct("=d")
_CARP = 112  # IP protocol
_SO_SNDBUFFORCE, _SO_ATTACH_FILTER, _SO_MARK = 32, 26, 36  # asm-generic/socket.h
_SEND_BUFFER = 1 << 20  # bytes: the requests of 255 groups go out as one message
_NETLINK_NETFILTER = 12  # linux/netlink.h
_ETH_P_IP, _ETH_P_ALL = 0x0800, 3  # linux/if_ether.h
_ARP, _NEIGHBOR_ADVERT = 0x0806, 136
_ANNOUNCEMENTS = (  # classic BPF: ARP and neighbor advertisements pass
    (0x28, 0, 0, 12),  # load the Ethernet type
    (0x15, 5, 0, _ARP),
    (0x15, 0, 5, 0x86DD),
    (0x30, 0, 0, 20),  # load the next header of IPv6
    (0x15, 0, 3, socket.IPPROTO_ICMPV6),
    (0x30, 0, 0, 54),  # load the ICMPv6 type
    (0x15, 0, 1, _NEIGHBOR_ADVERT),
    (0x06, 0, 0, 128),  # pass 128 bytes
    (0x06, 0, 0, 0),  # drop
)


class Cleanup:
    """What the guardian does for one group if the sidecar is killed. Neither a dataclass nor a named tuple: their modules cost 1 MB.

    ``interface``: index of the interface on which the group announces its addresses.
    ``advert_interface``: index of the one where it sends its adverts, which may be the same.
    ``bow_outs``: the last adverts, signed in advance. With the address of a unicast peer, or as a whole Ethernet frame and "". Without
    any, another host serves already, and the addresses are removed at once.
    ``handover``: the mark and the IP packet that make the fence leave ARP to the successor. None without a fence.
    ``addresses``: the addresses of the group, as bytes. The guardian waits until a successor has announced all of them.
    ``drop``: netlink requests that remove the addresses.
    ``rest``: netlink requests that take longer. They set devices down, after the addresses of all groups have been removed.
    """

    __slots__ = (
        "addresses",
        "advert_interface",
        "bow_outs",
        "drop",
        "encoded",
        "handover",
        "interface",
        "rest",
    )

    def __init__(
        self,
        interface: int,
        advert_interface: int,
        bow_outs: Sequence[tuple[str, bytes]],
        handover: tuple[int, bytes] | None,
        addresses: Sequence[bytes],
        drop: bytes,
        rest: bytes,
    ) -> None:
        self.interface = interface
        self.advert_interface = advert_interface
        self.bow_outs = bow_outs
        self.handover = handover
        self.addresses = addresses
        self.drop = drop
        self.rest = rest
        self.encoded = marshal.dumps(
            (interface, advert_interface, tuple(bow_outs), handover, tuple(addresses), drop, rest)
        )
        """Made once, because the orders are written again whenever any group changes."""


class CleanupStore:
    """What the sidecar wants done after its death, in memory that it shares with the guardian.

    There are two places. The sidecar writes to the one that is not in use, then switches with one byte. So the guardian finds a whole
    version, whenever the sidecar was killed, and has nothing to read while it lives.
    """

    def __init__(self) -> None:
        self._memory = mmap.mmap(-1, 1 + 2 * ORDERS_SIZE + _MOMENT.size)

    def write(self, cleanups: Iterable[Cleanup], tables: bytes, hooks: Iterable[int] = ()) -> bool:
        """Replace everything. False: it is too long, and nothing changed.

        ``tables``: the netfilter transaction that removes the fence. ``hooks``: the process groups of those that are running.
        """
        data = marshal.dumps(([cleanup.encoded for cleanup in cleanups], tables, tuple(hooks)))
        if _LENGTH.size + len(data) > ORDERS_SIZE:
            return False
        place = 1 - self._memory[0]
        start = 1 + place * ORDERS_SIZE
        _LENGTH.pack_into(self._memory, start, len(data))
        self._memory[start + _LENGTH.size : start + _LENGTH.size + len(data)] = data
        self._memory[0] = place
        return True

    def allow_stop(self, until: float) -> None:
        """Give the sidecar until then to end (monotonic clock), because it waits for a successor or a hook."""
        self._memory[-_MOMENT.size :] = _MOMENT.pack(until)

    def stop_allowed_s(self) -> int:
        """For how many more seconds that lasts, rounded up."""
        left_s = _MOMENT.unpack(self._memory[-_MOMENT.size :])[0] - time.monotonic()
        return int(left_s) + 1 if left_s > 0 else 0

    def read(self) -> tuple[list[Cleanup], bytes, Sequence[int]]:
        """What was written last; nothing if a sidecar that crashed has overwritten it."""
        start = 1 + (self._memory[0] & 1) * ORDERS_SIZE
        length = _LENGTH.unpack_from(self._memory, start)[0]
        try:
            orders = self._memory[start + _LENGTH.size : start + _LENGTH.size + length]
            cleanups, tables, hooks = marshal.loads(orders)  # noqa: S302 - our own child wrote it
            return [Cleanup(*marshal.loads(encoded)) for encoded in cleanups], tables, hooks  # noqa: S302
        except (EOFError, TypeError, ValueError):
            return [], b"", ()


class Connection:
    """The sidecar's end. ``lifeline`` is a descriptor that becomes readable when the guardian has died."""

    __slots__ = ("lifeline", "orders")

    def __init__(self, lifeline: int, orders: CleanupStore) -> None:
        self.lifeline = lifeline
        self.orders = orders


def supervise() -> Connection:
    """Start the sidecar and supervise it. Returns in the sidecar only: the guardian ends here, with the sidecar's exit code."""
    signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED)
    name = _name()
    orders = CleanupStore()
    pause_s = 0.0
    while True:
        started = time.monotonic()
        orders.write((), b"")  # The orders of the former sidecar have been carried out.
        ours, theirs = socket.socketpair()
        pid = os.fork()
        if not pid:
            ours.close()
            _become_sidecar(name)
            return Connection(close_early(theirs).detach(), orders)
        theirs.close()
        _name("carp-guardian")
        with ours:
            sidecar = _Sidecar(pid, orders)
            sidecar.wait(ours)
        left = _clean_up(*orders.read())
        code = sidecar.exit_code()
        if sidecar.stopping:
            sys.exit(max(code, 0))  # After a request to stop, an end by a signal is no failure.
        was_killed = code < 0
        had_internal_error = code == os.EX_SOFTWARE
        failed_with_addresses = code > 0 and left > 0
        if not (was_killed or had_internal_error or failed_with_addresses):
            sys.exit(
                code
            )  # whether it starts again is for systemd or the container runtime to decide
        pause_s = _next_pause_s(pause_s, lived_s=time.monotonic() - started)
        how = f"was killed by signal {-code}" if was_killed else f"failed with exit code {code}"
        released = f"; the addresses of {left} group(s) were released" if left else ""
        _say(f"the sidecar {how}{released}; it starts again in {pause_s:g} s")
        if signal.sigtimedwait(_STOPS, pause_s):  # This is the pause, which a request to stop ends.
            sys.exit(0)


def _next_pause_s(pause_s: float, *, lived_s: float) -> float:
    """``pause_s``: the last one, or 0 if there was none."""
    if not pause_s or lived_s >= LAST_PAUSE_S:
        return FIRST_PAUSE_S
    return min(2 * pause_s, LAST_PAUSE_S)


def _become_sidecar(name: str) -> None:
    """Undo in the new process what belongs to the guardian. SIGHUP waits until the sidecar can reload."""
    _name(name)
    for number in _HANDLED:
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {*_HANDLED} - {signal.SIGHUP})


def close_early(opened: socket.socket) -> socket.socket:
    """Give a socket a high number, so that it is among the first that the kernel closes when this process is killed.

    The kernel closes files from the last to the first, and a packet socket takes it 10 ms. With a low number, the guardian noticed the
    death after 40 ms instead of 4 ms (measured).
    """
    lowest = min(os.sysconf("SC_OPEN_MAX"), 1024) - 16
    with opened:
        return socket.socket(fileno=fcntl.fcntl(opened, fcntl.F_DUPFD_CLOEXEC, lowest))


class _Sidecar:
    """The child process. Its signals are blocked except in ``wait``."""

    def __init__(self, pid: int, orders: CleanupStore) -> None:
        self.stopping = False
        self._pid = pid
        self._orders = orders
        self._status: int | None = None

    def wait(self, lifeline: socket.socket) -> None:
        """Until it is dead. Its end of the lifeline closes 4 ms after SIGKILL, and ``waitpid`` returns after 50 ms (measured)."""
        for number in _STOPS:
            signal.signal(number, self._stop)
        signal.signal(signal.SIGHUP, lambda *_: self._send(signal.SIGHUP))
        signal.signal(signal.SIGALRM, self._kill)
        signal.signal(signal.SIGCHLD, self._reap)
        # Python runs handlers between its instructions. A signal that comes just before the wait does not interrupt it, and would stay
        # unhandled until the next one. So each signal also writes a byte that ends the wait.
        signals, wakeup = socket.socketpair()
        with signals, wakeup:
            readable = (
                select.poll()
            )  # select() refuses descriptors from 1024 on, and we may have inherited that many
            readable.register(lifeline, select.POLLIN)
            readable.register(signals, select.POLLIN)
            wakeup.setblocking(False)
            signal.set_wakeup_fd(wakeup.fileno(), warn_on_full_buffer=False)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _HANDLED)
            while lifeline.fileno() not in dict(
                readable.poll()
            ):  # no timeout: the guardian exists for this event
                signals.recv(64)
            signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED)
            signal.set_wakeup_fd(-1)
        signal.alarm(0)

    def exit_code(self) -> int:
        """As Python counts them: negative for the signal that killed it."""
        if self._status is None:
            self._status = os.waitpid(self._pid, 0)[1]
        return os.waitstatus_to_exitcode(self._status)

    def _stop(self, *_: object) -> None:
        """SIGTERM for SIGINT, too: a terminal sends that one to the sidecar itself."""
        self.stopping = True
        signal.alarm(STOP_LIMIT_S)
        self._send(signal.SIGTERM)

    def _kill(self, *_: object) -> None:
        if left_s := self._orders.stop_allowed_s():
            signal.alarm(left_s)
            return
        _say("the sidecar did not end in time, so it is killed")
        self._send(signal.SIGKILL)

    def _send(self, number: signal.Signals) -> None:
        if self._status is None:  # else its number may be another's
            os.kill(self._pid, number)

    def _reap(self, *_: object) -> None:
        """The first process of a container inherits the orphans of hooks and checks."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._pid:
                    self._status = ended[1]


def _clean_up(cleanups: list[Cleanup], tables: bytes, hooks: Sequence[int]) -> int:
    """Do what the sidecar left to be done. Returns the number of groups that had addresses.

    Hooks that still run are killed, because they could report an old state after the next hook has reported the new one.
    """
    try:
        if cleanups:
            with _open_packets() as packets, _open_netlink() as netlink:
                for one in cleanups:
                    _mute(packets, one)
                    _bow_out(packets, one)
                _release(packets, netlink, cleanups)
        if tables:
            with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as netfilter:
                netfilter.send(tables)
    except OSError as error:
        _say(
            f"cannot clean up ({error.strerror}). The kernel removes the addresses when their lifetime ends"
        )
    for group in hooks:
        with contextlib.suppress(OSError):  # it has ended, or belongs to another user
            os.killpg(group, signal.SIGKILL)
    return len(cleanups)


def _open_packets() -> socket.socket:
    """Sends frames, and receives what successors announce on all interfaces."""
    packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
    program = array.array("B", b"".join(struct.pack("=HBBI", *step) for step in _ANNOUNCEMENTS))
    packets.setsockopt(
        socket.SOL_SOCKET,
        _SO_ATTACH_FILTER,
        struct.pack("@HP", len(_ANNOUNCEMENTS), program.buffer_info()[0]),
    )
    return packets


def _open_netlink() -> socket.socket:
    netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    try:
        netlink.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _SEND_BUFFER)
    except PermissionError:  # in a user namespace: the host's limit has to do
        netlink.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER)
    return netlink


def _mute(packets: socket.socket, cleanup: Cleanup) -> None:
    """Answer packets to the addresses, but not ARP and neighbor discovery."""
    if cleanup.handover:
        mark, packet = cleanup.handover
        with contextlib.suppress(
            OSError
        ):  # the loopback interface is down, and so the fence is open
            frame = bytes(12) + struct.pack("!H", _ETH_P_IP) + packet
            packets.sendmsg(
                [frame], [(socket.SOL_SOCKET, _SO_MARK, struct.pack("=I", mark))], 0, ("lo", 0)
            )


def _bow_out(packets: socket.socket, cleanup: Cleanup) -> None:
    for peer, packet in cleanup.bow_outs:
        with contextlib.suppress(OSError):  # the interface is down or gone
            if not peer:
                packets.sendto(packet, (socket.if_indextoname(cleanup.advert_interface), 0))
                continue
            family = socket.AF_INET6 if ":" in peer else socket.AF_INET
            with socket.socket(family, socket.SOCK_RAW, _CARP) as raw:
                raw.setsockopt(
                    socket.SOL_SOCKET,
                    socket.SO_BINDTODEVICE,
                    socket.if_indextoname(cleanup.advert_interface).encode(),
                )
                raw.sendto(packet, (peer, 0))


def _release(packets: socket.socket, netlink: socket.socket, cleanups: list[Cleanup]) -> None:
    """Remove the addresses of each group when its successor has announced them. The kernel acts within ``send``."""
    began = time.monotonic()
    # A group without bow-outs has a successor that serves already, so it waits for nothing.
    due = {one: began + SUCCESSOR_LIMIT_S if one.bow_outs else began for one in cleanups}
    awaited = {one: {*one.addresses} for one in cleanups}
    while due:
        now = time.monotonic()
        ripe = [one for one, moment in due.items() if moment <= now]
        if ripe:
            _request(netlink, b"".join(one.drop for one in ripe))
            for one in ripe:
                del due[one]
            continue
        packets.settimeout(min(due.values()) - now)
        announcement = _next_announcement(packets)
        if announcement is None:
            continue
        index, address = announcement
        announced_at = time.monotonic()
        for one, moment in due.items():
            if one.interface != index or address not in awaited[one]:
                continue
            awaited[one].discard(address)
            if not awaited[
                one
            ]:  # Clients may still send packets here, so the addresses stay a moment longer.
                linger_s = LINGER_S if one.handover else LINGER_UNFENCED_S
                due[one] = min(moment, announced_at + linger_s)
    for (
        one
    ) in cleanups:  # These requests are slow, so they wait until no group has addresses any more.
        _request(netlink, one.rest)


def _next_announcement(packets: socket.socket) -> tuple[int, bytes] | None:
    """The index of an interface, and the address that another host has announced there. None: no such frame has come."""
    try:
        frame, (interface, _, kind, *_) = packets.recvfrom(128)
        if kind == socket.PACKET_OUTGOING:
            return None
        return socket.if_nametoindex(interface), _announced(frame)
    except (
        OSError
    ):  # The time is up, or the interface of the frame, such as that of a pod, is gone.
        return None


def _request(netlink: socket.socket, requests: bytes) -> None:
    """The kernel refuses an empty message (ENODATA), such as that of a group without a device of its own."""
    if requests:
        netlink.send(requests)


def _announced(frame: bytes) -> bytes:
    """The sender's address of an ARP packet, or the target of a neighbor advertisement."""
    return frame[28:32] if frame[12:14] == b"\x08\x06" else frame[62:78]


def _name(new: str = "") -> str:
    """The name of this process in ``ps`` and ``top``."""
    with contextlib.suppress(OSError), open("/proc/self/comm", "r+") as comm:
        old = comm.read().rstrip("\n")
        if new:
            comm.write(new)
        return old
    return ""


def _say(sentence: str) -> None:
    with contextlib.suppress(OSError):
        os.write(2, f"carp-guardian: {sentence}\n".encode())
