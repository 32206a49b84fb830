"""The guardian: the main process of ``carp-sidecar run``, which supervises the daemon.

The guardian forks the daemon (the "sidecar") and sleeps while the sidecar is alive. If the sidecar
is killed, the guardian does the following for each CARP group of which this host was master:

1. It sends the group's bow-out, an advert that makes a backup take over at once. The sidecar has
   signed that advert in advance.
2. It keeps the virtual IPs until a successor has announced them, so that clients are served in the
   meantime.
3. It removes what the sidecar has left in the kernel.

Then it starts the sidecar again. It kills a sidecar that hangs, with the same consequences.

The guardian must use little memory. So it imports few modules, and it forks before the rest of the
program is imported.
"""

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
"""How long the addresses stay if no successor announces them.

A backup with a penalty (a demotion) needs up to 0.26 s to take over. This value equals
``timing.HANDOVER_LIMIT_S`` of carp_protocol, and ``LINGER_S`` equals ``ownership.YIELDING_S``. They
are repeated here so that the guardian need not import those modules.
"""
LINGER_S = 0.04
"""How long the addresses stay after a successor has announced the last of them.

Clients may still send packets here during that time.
"""
LINGER_UNFENCED_S = 0.002
"""Replaces ``LINGER_S`` if there is no fence (the nftables rules that can suppress ARP replies).

This host then answers ARP until the addresses are gone, and each reply draws clients and switches
back to it.
"""
STOP_LIMIT_S = 8
"""Seconds after SIGTERM at which a sidecar that is still running is killed.

The sidecar can extend this while it waits for a successor to prepare, or for its hooks (the user's
programs). Container runtimes kill everything after 10 s.
"""
HANG_LIMIT_S = 60.0
"""A sidecar whose event loop stands still for this long is killed, as by the pods' liveness probe.

The backups have taken over long before, so this only brings the member back.
"""
HANG_POLL_S = 5.0
FIRST_RESTART_DELAY_S = 0.1
"""The delay before the sidecar is restarted. It doubles with each further restart."""
MAX_RESTART_DELAY_S = 10.0
"""The longest restart delay. A sidecar that has run for this long resets the delay."""
BUFFER_SIZE = 16 << 20
"""The size in bytes of each buffer of ``CleanupStore``.

A group needs about 500 bytes, and pages that are never written cost no memory.
"""

_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_HANDLED_SIGNALS = (*_STOP_SIGNALS, signal.SIGHUP, signal.SIGCHLD, signal.SIGALRM)
_LENGTH = struct.Struct("=I")
_DEADLINE = struct.Struct("=d")
_HEARTBEAT_AT = 1 + 2 * BUFFER_SIZE
_LOG_TIMEOUT_MS = 100
_CARP = 112  # IP protocol
_SO_SNDBUFFORCE = 32  # asm-generic/socket.h
_SO_ATTACH_FILTER = 26
_SO_MARK = 36
_SEND_BUFFER = 1 << 20  # bytes: the requests of 255 groups go out as one message
_NETLINK_NETFILTER = 12  # linux/netlink.h
_ETH_P_ALL = 3
_ARP = 0x0806  # Ethernet type
_NEIGHBOR_ADVERT = 136  # ICMPv6 type
_ANNOUNCEMENT_FILTER = (  # classic BPF: ARP and neighbor advertisements pass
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
    """What the guardian has to do for one group if the sidecar is killed.

    This is a plain class, because importing ``dataclasses`` or ``typing`` would cost 1 MB.

    - ``interface`` is the index of the interface on which the addresses are announced. It is 0
      for the routes of connection draining, which have only ``drop``.
    - ``advert_interface`` is the index of the interface for adverts, which may be the same.
    - ``bow_outs`` are the last adverts, signed in advance. Each is either the address of a unicast
      peer with a CARP packet, or ``""`` with a complete Ethernet frame. If there are none, another
      host is already serving, and the addresses are removed at once.
    - ``handover`` is the packet mark and the frames that make the fence (our nftables rules)
      suppress this host's ARP replies, so that only the successor answers. It is None without a
      fence.
    - ``addresses`` are the group's virtual IPs as bytes. The guardian waits until a successor has
      announced all of them.
    - ``drop`` holds the netlink requests that remove the addresses.
    - ``rest`` holds the netlink requests that set devices down. They are slow, so they are sent
      after the addresses of all groups have been removed.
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
        handover: tuple[int, tuple[bytes, ...]] | None,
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
        """These fields as bytes.

        They are encoded only once, because the whole store is rewritten whenever any group changes.
        """


class CleanupStore:
    """Shared memory in which the sidecar tells the guardian what to clean up if it is killed.

    The store is double-buffered. The sidecar writes to the inactive buffer, and then switches
    buffers by changing the first byte. So the guardian finds a complete version no matter when the
    sidecar was killed, and it does not have to read anything while the sidecar is alive.
    """

    def __init__(self) -> None:
        self._memory = mmap.mmap(-1, _HEARTBEAT_AT + 1 + _DEADLINE.size)

    def write(self, cleanups: Iterable[Cleanup], tables: bytes, hooks: Iterable[int] = ()) -> bool:
        """Replace all instructions. Return False, and change nothing, if they do not fit.

        ``tables`` is the netfilter transaction that removes our nftables tables. ``hooks`` are the
        process group IDs of the running hooks.
        """
        data = marshal.dumps(([cleanup.encoded for cleanup in cleanups], tables, tuple(hooks)))
        if _LENGTH.size + len(data) > BUFFER_SIZE:
            return False
        buffer = 1 - self._memory[0]
        start = 1 + buffer * BUFFER_SIZE
        _LENGTH.pack_into(self._memory, start, len(data))
        self._memory[start + _LENGTH.size : start + _LENGTH.size + len(data)] = data
        self._memory[0] = buffer
        return True

    def beat(self) -> None:
        """Show the guardian that the sidecar's event loop runs."""
        self._memory[_HEARTBEAT_AT] = 1

    def take_heartbeat(self) -> bool:
        """Return whether ``beat`` was called since the last call of this method."""
        has_beaten = bool(self._memory[_HEARTBEAT_AT])
        self._memory[_HEARTBEAT_AT] = 0
        return has_beaten

    def allow_stop(self, until: float) -> None:
        """Make the guardian wait until the monotonic time ``until`` for the sidecar to stop.

        The sidecar asks for this while it waits for a successor or a hook.
        """
        self._memory[-_DEADLINE.size :] = _DEADLINE.pack(until)

    def stop_allowed_s(self) -> int:
        """Return for how many more seconds the guardian lets a stopping sidecar run, rounded up."""
        remaining_s = _DEADLINE.unpack(self._memory[-_DEADLINE.size :])[0] - time.monotonic()
        return int(remaining_s) + 1 if remaining_s > 0 else 0

    def read(self) -> tuple[list[Cleanup], bytes, Sequence[int]]:
        """Return the arguments of the last ``write``, or empty ones if the memory is corrupt."""
        start = 1 + (self._memory[0] & 1) * BUFFER_SIZE
        length = _LENGTH.unpack_from(self._memory, start)[0]
        try:
            data = self._memory[start + _LENGTH.size : start + _LENGTH.size + length]
            encoded, tables, hooks = marshal.loads(data)  # noqa: S302 - our own child wrote it
            cleanups = [Cleanup(*marshal.loads(entry)) for entry in encoded]  # noqa: S302
            return cleanups, tables, hooks
        except (EOFError, TypeError, ValueError):
            return [], b"", ()


class GuardianConnection:
    """The sidecar's end of the connection to the guardian.

    ``lifeline`` is a file descriptor that becomes readable when the guardian has died, and
    ``orders`` is the memory that both processes share.
    """

    __slots__ = ("lifeline", "orders")

    def __init__(self, lifeline: int, orders: CleanupStore) -> None:
        self.lifeline = lifeline
        self.orders = orders


def supervise() -> GuardianConnection:
    """Fork the sidecar, and restart it whenever it crashes.

    This returns only in the child. The guardian exits here, with the exit code of the sidecar.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED_SIGNALS)
    name = _process_name()
    store = CleanupStore()
    delay_s = 0.0
    while True:
        started = time.monotonic()
        store.write((), b"")  # The instructions of the previous sidecar have been carried out.
        guardian_end, sidecar_end = socket.socketpair()
        pid = os.fork()
        if not pid:
            guardian_end.close()
            _become_sidecar(name)
            return GuardianConnection(close_early(sidecar_end).detach(), store)
        sidecar_end.close()
        _process_name("carp-guardian")
        with guardian_end:
            sidecar = _Sidecar(pid, store)
            sidecar.wait(guardian_end)
        cleanups, tables, hooks = store.read()
        if sidecar.has_hung:
            # A successor has served for a minute. A bow-out would draw the virtual MAC back here.
            for cleanup in cleanups:
                cleanup.bow_outs = ()
                cleanup.handover = None
        released_groups = _clean_up(cleanups, tables, hooks)
        code = sidecar.exit_code()
        if sidecar.stopping:
            sys.exit(max(code, 0))  # After a request to stop, death by a signal is not a failure.
        was_killed = code < 0
        had_internal_error = code == os.EX_SOFTWARE
        failed_with_addresses = code > 0 and released_groups > 0
        if not (was_killed or had_internal_error or failed_with_addresses):
            sys.exit(code)  # systemd or the container runtime decides whether to restart.
        delay_s = _next_restart_delay_s(delay_s, lived_s=time.monotonic() - started)
        how = f"was killed by signal {-code}" if was_killed else f"failed with exit code {code}"
        if sidecar.has_hung:
            how = f"hung for {HANG_LIMIT_S:g} s and was killed"
        released = (
            f"; the addresses of {released_groups} group(s) were released"
            if released_groups
            else ""
        )
        _log(f"the sidecar {how}{released}; it starts again in {delay_s:g} s")
        # Sleep for the delay, unless a request to stop arrives.
        if signal.sigtimedwait(_STOP_SIGNALS, delay_s):
            sys.exit(0)


def _next_restart_delay_s(delay_s: float, *, lived_s: float) -> float:
    """Return the next restart delay. ``delay_s`` is the previous one, or 0 if there was none."""
    if not delay_s or lived_s >= MAX_RESTART_DELAY_S:
        return FIRST_RESTART_DELAY_S
    return min(2 * delay_s, MAX_RESTART_DELAY_S)


def _become_sidecar(name: str) -> None:
    """Restore the process name and the signal handling in the forked child.

    SIGHUP stays blocked until the sidecar has installed its handler for reloads.
    """
    _process_name(name)
    for signal_number in _HANDLED_SIGNALS:
        signal.signal(signal_number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {*_HANDLED_SIGNALS} - {signal.SIGHUP})


def close_early(opened: socket.socket) -> socket.socket:
    """Move a socket to a high descriptor, so that it closes early when this process is killed.

    The kernel closes the files of a dead process from the highest descriptor down, and each packet
    socket takes 10 ms. With a low descriptor, the guardian was measured to notice the death after
    40 ms instead of 4 ms.
    """
    lowest = min(os.sysconf("SC_OPEN_MAX"), 1024) - 16
    with opened:
        return socket.socket(fileno=fcntl.fcntl(opened, fcntl.F_DUPFD_CLOEXEC, lowest))


class _Sidecar:
    """The guardian's handle on its child process.

    The guardian's signals are blocked outside of ``wait``, so the handlers here run only there.
    """

    def __init__(self, pid: int, store: CleanupStore) -> None:
        self.stopping = False
        self.has_hung = False
        self._hung_s = 0.0
        self._processor_s = 0.0
        self._pid = pid
        self._store = store
        self._status: int | None = None

    def wait(self, lifeline: socket.socket) -> None:
        """Forward signals to the sidecar until it has died.

        This watches ``lifeline``, a socket whose other end the sidecar holds. That end was measured
        to close 4 ms after SIGKILL, whereas ``waitpid`` returns only after 50 ms.
        """
        for signal_number in _STOP_SIGNALS:
            signal.signal(signal_number, self._stop)
        signal.signal(signal.SIGHUP, lambda *_: self._send(signal.SIGHUP))
        signal.signal(signal.SIGALRM, self._kill)
        signal.signal(signal.SIGCHLD, self._reap)
        # Python runs signal handlers between bytecode instructions. A signal that arrives just
        # before poll() does not interrupt it, and would stay unhandled until the next signal. So
        # each signal also writes a byte that wakes poll() up.
        signals, wakeup = socket.socketpair()
        with signals, wakeup:
            # select() rejects descriptors above 1023, and we may have inherited that many.
            readable = select.poll()
            readable.register(lifeline, select.POLLIN)
            readable.register(signals, select.POLLIN)
            wakeup.setblocking(False)
            signal.set_wakeup_fd(wakeup.fileno(), warn_on_full_buffer=False)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _HANDLED_SIGNALS)
            while lifeline.fileno() not in (ready := dict(readable.poll(HANG_POLL_S * 1000))):
                if ready:
                    signals.recv(64)
                elif not self.stopping:
                    self._kill_if_hung()
            signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED_SIGNALS)
            signal.set_wakeup_fd(-1)
        signal.alarm(0)

    def _kill_if_hung(self) -> None:
        """Add up the time in which the sidecar could have run its event loop, and did not.

        We count polls instead of reading the clock, so a pause of the whole machine counts as one
        poll. A sidecar that waits for a processor, a disk or a debugger does not hang, and a new
        one would wait too. So only the processor time counts, unless it sleeps or is stopped.
        """
        state, processor_s = _process_state(self._pid)
        if self._store.take_heartbeat():
            self._hung_s = 0.0
        elif state in "ST":
            self._hung_s += HANG_POLL_S
        else:
            self._hung_s += processor_s - self._processor_s
        self._processor_s = processor_s
        if self._hung_s >= HANG_LIMIT_S:
            self.has_hung = True
            self._send(signal.SIGKILL)

    def exit_code(self) -> int:
        """Return the sidecar's exit code, or minus the number of the signal that killed it."""
        if self._status is None:
            self._status = os.waitpid(self._pid, 0)[1]
        return os.waitstatus_to_exitcode(self._status)

    def _stop(self, signal_number: int, _frame: object) -> None:
        """Begin a shutdown. The sidecar gets the same signal, because it tells the two apart."""
        self.stopping = True
        signal.alarm(STOP_LIMIT_S)
        self._send(signal.Signals(signal_number))

    def _kill(self, *_: object) -> None:
        if remaining_s := self._store.stop_allowed_s():
            signal.alarm(remaining_s)
            return
        _log("the sidecar did not end in time, so it is killed")
        self._send(signal.SIGKILL)

    def _send(self, signal_number: signal.Signals) -> None:
        if self._status is None:  # Once the child is reaped, its PID may be reused.
            os.kill(self._pid, signal_number)

    def _reap(self, *_: object) -> None:
        """Reap all dead children. As PID 1 of a container, we inherit the orphans of hooks."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._pid:
                    self._status = ended[1]


def _clean_up(cleanups: list[Cleanup], tables: bytes, hooks: Sequence[int]) -> int:
    """After the sidecar's death, hand its groups over, and remove its addresses and rules.

    Return the number of groups that had addresses.

    Hooks that are still running are killed. Otherwise such a hook could report an old state after a
    hook of the next sidecar has reported the new one.
    """
    try:
        if cleanups:
            with _open_packets() as packets, _open_netlink() as netlink:
                for cleanup in cleanups:
                    _stop_answering_arp(packets, cleanup)
                    _bow_out(packets, cleanup)
                _release(packets, netlink, cleanups)
        if tables:
            with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as netfilter:
                netfilter.send(tables)
    except OSError as error:
        _log(
            f"cannot clean up ({error.strerror}). "
            "The kernel removes the addresses when their lifetime ends"
        )
    for process_group in hooks:
        with contextlib.suppress(OSError):  # The hook has exited, or belongs to another user.
            os.killpg(process_group, signal.SIGKILL)
    return sum(bool(cleanup.interface) for cleanup in cleanups)


def _open_packets() -> socket.socket:
    """Open a packet socket that sends frames, and receives announcements on all interfaces."""
    packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
    program = array.array(
        "B", b"".join(struct.pack("=HBBI", *step) for step in _ANNOUNCEMENT_FILTER)
    )
    packets.setsockopt(
        socket.SOL_SOCKET,
        _SO_ATTACH_FILTER,
        struct.pack("@HP", len(_ANNOUNCEMENT_FILTER), program.buffer_info()[0]),
    )
    return packets


def _open_netlink() -> socket.socket:
    netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    try:
        netlink.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _SEND_BUFFER)
    except PermissionError:  # In a user namespace, we cannot exceed the host's limit.
        netlink.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER)
    return netlink


def _stop_answering_arp(packets: socket.socket, cleanup: Cleanup) -> None:
    """Make the fence drop ARP and neighbor discovery. Other packets are still answered."""
    if cleanup.handover:
        mark, frames = cleanup.handover
        with_mark = [(socket.SOL_SOCKET, _SO_MARK, struct.pack("=I", mark))]
        # This fails if the loopback interface is down, and then there is no fence anyway.
        with contextlib.suppress(OSError):
            for frame in frames:
                packets.sendmsg([frame], with_mark, 0, ("lo", int.from_bytes(frame[12:14])))


def _bow_out(packets: socket.socket, cleanup: Cleanup) -> None:
    for peer, packet in cleanup.bow_outs:
        with contextlib.suppress(OSError):  # The interface is down or gone.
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
    """Remove the addresses of each group once its successor has announced them, or at a deadline.

    The kernel processes netlink requests within ``send``, so we need not wait for replies.
    """
    began = time.monotonic()
    # A group without bow-outs has a successor that is already serving, so it does not wait.
    deadlines = {
        cleanup: began + SUCCESSOR_LIMIT_S if cleanup.bow_outs else began for cleanup in cleanups
    }
    awaited = {cleanup: {*cleanup.addresses} for cleanup in cleanups}
    while deadlines:
        now = time.monotonic()
        expired = [cleanup for cleanup, deadline in deadlines.items() if deadline <= now]
        if expired:
            _request(netlink, b"".join(cleanup.drop for cleanup in expired))
            for cleanup in expired:
                del deadlines[cleanup]
            continue
        packets.settimeout(min(deadlines.values()) - now)
        announcement = _next_announcement(packets)
        if announcement is None:
            continue
        index, address = announcement
        announced_at = time.monotonic()
        for cleanup, deadline in deadlines.items():
            if cleanup.interface != index or address not in awaited[cleanup]:
                continue
            awaited[cleanup].discard(address)
            if not awaited[cleanup]:
                # Clients may still send packets here, so the addresses stay a moment longer.
                linger_s = LINGER_S if cleanup.handover else LINGER_UNFENCED_S
                deadlines[cleanup] = min(deadline, announced_at + linger_s)
    # These requests are slow, so they wait until no group has addresses any more.
    for cleanup in cleanups:
        _request(netlink, cleanup.rest)


def _next_announcement(packets: socket.socket) -> tuple[int, bytes] | None:
    """Receive one announcement, and return its interface index and the announced address.

    Return None after a timeout, or if the frame is one that this host has sent.
    """
    try:
        frame, (interface, _, packet_type, *_) = packets.recvfrom(128)
        if packet_type == socket.PACKET_OUTGOING:
            return None
        return socket.if_nametoindex(interface), _announced_address(frame)
    except OSError:
        # Either a timeout, or the frame's interface (a pod's veth, for example) is gone.
        return None


def _request(netlink: socket.socket, requests: bytes) -> None:
    """Send netlink requests, if there are any. An empty message would fail with ENODATA."""
    if requests:
        netlink.send(requests)


def _announced_address(frame: bytes) -> bytes:
    """Return the sender address of an ARP packet, or the target of a neighbor advertisement."""
    return frame[28:32] if frame[12:14] == b"\x08\x06" else frame[62:78]


def _process_name(new: str = "") -> str:
    """Return the name of this process in ``ps`` and ``top``, and change it if ``new`` is given."""
    with contextlib.suppress(OSError), open("/proc/self/comm", "r+") as comm:
        old = comm.read().rstrip("\n")
        if new:
            comm.write(new)
        return old
    return ""


def _process_state(pid: int) -> tuple[str, float]:
    """Return the state of a process, as ``ps`` shows it, and its processor time so far."""
    try:
        with open(f"/proc/{pid}/stat") as stat:
            fields = stat.read().rpartition(")")[2].split()
        return fields[0], (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    except (OSError, IndexError):
        return "S", 0.0


def _log(message: str) -> None:
    """Write a line to standard error. It is dropped if the reader of the log hangs."""
    writable = select.poll()
    writable.register(2, select.POLLOUT)
    with contextlib.suppress(OSError):
        if writable.poll(_LOG_TIMEOUT_MS):
            os.write(2, f"carp-guardian: {message}\n".encode())
