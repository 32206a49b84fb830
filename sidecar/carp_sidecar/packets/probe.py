"""Asks the host of a late master whether it is alive, by ARP or neighbor solicitation, and its sidecar by a datagram. Answers others.

The datagram is not signed, because a forged answer can only make a backup wait for the dead time, as CARP does anyway.
"""

__all__ = ["Prober", "Responder"]

import asyncio
import contextlib
import errno
import logging
import secrets
import socket
import struct
from collections.abc import Callable, Iterator, Sequence

from carp_common.frames import arp_request, neighbor_solicitation
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_common.logs import log_event
from carp_protocol.failure_detector import ProbeAnswer
from carp_sidecar.guardian.supervisor import close_early
from carp_sidecar.packets.sockets import PacketSockets

_log = logging.getLogger(__name__)

_DATAGRAM = struct.Struct("!4sB3x8s")
"""Magic, 0 for a question or 1 for an answer, and the asker's random bytes."""
_MAGIC = b"carp"
_QUESTION, _ANSWER = 0, 1
_MIN_GAP_S = 0.0015
"""All groups with the same master ask at the same time. One question is enough for them."""
_DRAIN_LIMIT = 64
_PAUSE_S = 0.002
"""This many questions are answered at once. Any host may ask, and this limits what a flood of questions costs to a third of a core."""
_MAX_TARGETS = 64
"""How many masters can be late at the same time. The one that was asked first is forgotten."""
_RECEIVE_BUFFER = (
    1 << 20
)  # bytes: a host with hundreds of interfaces looks for members on all of them at once
_REOPEN_S = 10.0
"""Between attempts at a port that another program has."""
_RETIRED_S = 600.0
"""In which the other members get the new port, too."""
_V4_ANY_ADDRESS = struct.Struct("=i4s4s")

_CONSEQUENCE = "other members will wait for the dead time when this sidecar dies"

OnAnswer = Callable[[ProbeAnswer, str], None]


class _Target:
    """One host that is asked."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        source: str,
        port: int,
        index: int,
        on_answer: OnAnswer,
    ) -> None:
        self._loop = loop
        self._source = source
        self._on_probe_answer = on_answer
        self._token = secrets.token_bytes(8)
        self.mac: str | None = None
        self.asked_at = 0.0
        family = socket.AF_INET6 if ":" in source else socket.AF_INET
        self._socket = socket.socket(
            family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        )
        address = (source, port, 0, index) if family == socket.AF_INET6 else (source, port)
        with contextlib.suppress(
            OSError
        ):  # without a route it never answers, and its silence does not count
            self._socket.connect(address)
        loop.add_reader(self._socket, self._read)

    def ask(self) -> None:
        with contextlib.suppress(OSError):  # ``_read`` gets ECONNREFUSED
            self._socket.send(_DATAGRAM.pack(_MAGIC, _QUESTION, self._token))

    def _read(self) -> None:
        for _ in range(_DRAIN_LIMIT):
            try:
                data = self._socket.recv(64)
            except BlockingIOError:
                return
            except ConnectionRefusedError:
                self._on_probe_answer(ProbeAnswer.PORT_UNREACHABLE, self._source)
                continue
            except OSError:
                return  # the host or its network is unreachable, which is the same as no answer
            if data == _DATAGRAM.pack(_MAGIC, _ANSWER, self._token):
                self._on_probe_answer(ProbeAnswer.PROCESS_ANSWERED, self._source)

    def close(self) -> None:
        self._loop.remove_reader(self._socket)
        self._socket.close()


class Prober:
    """Questions that leave through one interface; every answer goes to ``on_answer(answer, source)``."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        sockets: PacketSockets,
        port: int,
        on_answer: OnAnswer,
    ) -> None:
        self._loop = loop
        self._sockets = sockets
        self.port = port
        self._on_probe_answer = on_answer
        self._targets: dict[str, _Target] = {}

    def ask_host(self, source: str, own: str) -> None:
        """Ask the host at ``source``, from our own address on this interface."""
        try:
            target = self._targets.get(source) or self._new_target(source)
        except OSError as error:  # without IPv6, the dead time decides
            _log.debug("%s cannot be asked whether it lives: %s", source, error.strerror)
            return
        now = self._loop.time()
        if now - target.asked_at < _MIN_GAP_S:
            return
        target.asked_at = now
        self._ask_address(source, own, target.mac)
        if self.port:
            target.ask()

    def ask_address(self, address: str) -> None:
        """Ask whether a host has ``address``, without claiming it (RFC 5227)."""
        self._ask_address(address, "::" if ":" in address else "0.0.0.0", None)

    def _ask_address(self, address: str, own: str, mac: str | None) -> None:
        if ":" in address:
            self._sockets.send(neighbor_solicitation(self._sockets.mac, own, address, mac))
        elif mac:
            self._sockets.send(arp_request(self._sockets.mac, own, address, mac))
        else:
            self._sockets.send(arp_request(self._sockets.mac, own, address))

    def answered(self, address: str, mac: str) -> None:
        """An ARP reply or neighbor advertisement has arrived. If we asked that host, it is alive, and we ask its MAC from now on."""
        target = self._targets.get(address)
        if target:
            target.mac = mac
            self._on_probe_answer(ProbeAnswer.HOST_ANSWERED, address)

    def _new_target(self, source: str) -> _Target:
        if len(self._targets) >= _MAX_TARGETS:
            self._targets.pop(
                min(self._targets, key=lambda known: self._targets[known].asked_at)
            ).close()
        self._targets[source] = _Target(
            self._loop, source, self.port, self._sockets.index, self._on_probe_answer
        )
        return self._targets[source]

    def close(self) -> None:
        for target in self._targets.values():
            target.close()
        self._targets.clear()


class Responder:
    """Answers the questions of other hosts' probers, each from the address that was asked. Also finds the other sidecars of a segment."""

    def __init__(self, loop: asyncio.AbstractEventLoop, port: int) -> None:
        self._loop = loop
        self.port = port
        self._finders: dict[bytes, Callable[[str], None]] = {}
        """What to call with the address of each sidecar that answers to these random bytes."""
        self._sockets: list[socket.socket] = []
        self._reopen: asyncio.TimerHandle | None = None
        if port:
            self._open((socket.AF_INET, socket.AF_INET6), again=False)

    @contextlib.contextmanager
    def finder(
        self, index: int, own: str, on_found: Callable[[str], None]
    ) -> Iterator[Callable[[], None]]:
        """Gives a function that asks all sidecars on the interface ``index``, from its address ``own``.

        ``on_found`` gets the address of each that answers. Question and answer go from port to port, so that firewalls let them pass.
        """
        token = secrets.token_bytes(8)

        def ask() -> None:
            place = (
                socket.IPPROTO_IP,
                _IP_PKTINFO,
                _V4_ANY_ADDRESS.pack(index, socket.inet_aton(own), bytes(4)),
            )
            for opened in self._sockets:
                if opened.family == socket.AF_INET:
                    with contextlib.suppress(OSError):  # the interface may have no carrier yet
                        opened.sendmsg(
                            [_DATAGRAM.pack(_MAGIC, _QUESTION, token)],
                            [place],
                            0,
                            ("255.255.255.255", self.port),
                        )

        self._finders[token] = lambda source: None if source == own else on_found(source)
        try:
            yield ask
        finally:
            del self._finders[token]

    def _open(self, families: Sequence[socket.AddressFamily], *, again: bool) -> None:
        taken = []
        for family in families:
            try:
                opened = close_early(
                    _open(family, self.port)
                )  # "port unreachable" tells backups that this process is dead
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    taken.append(family)
                else:
                    sentence = (
                        f"UDP port {self.port} cannot be opened: {error.strerror}; {_CONSEQUENCE}"
                    )
                    log_event(
                        _log,
                        logging.WARNING if family == socket.AF_INET else logging.INFO,
                        sentence,
                    )
                continue
            self._sockets.append(opened)
            self._loop.add_reader(opened, self._read, opened)
        if taken and not again:
            remedy = "give each sidecar of this host its own probe_port, the same on every host"
            log_event(
                _log,
                logging.WARNING,
                f"UDP port {self.port} is used by another program: {remedy}. Until then {_CONSEQUENCE}",
            )
        elif again and not taken:
            log_event(_log, logging.INFO, f"UDP port {self.port} is open now")
        self._reopen = (
            self._loop.call_later(_REOPEN_S, lambda: self._open(taken, again=True))
            if taken
            else None
        )

    def _read(self, opened: socket.socket) -> None:
        for _ in range(_DRAIN_LIMIT):
            try:
                data, ancillary, _, sender = opened.recvmsg(64, 128)
            except OSError:  # nothing more to read, or an ICMP error of an earlier answer
                return
            if len(data) != _DATAGRAM.size:
                continue
            magic, kind, token = _DATAGRAM.unpack(data)
            if token in self._finders:  # our own question came back, or another sidecar answers it
                if kind == _ANSWER and opened.family == socket.AF_INET:
                    self._finders[token](sender[0])
            elif magic == _MAGIC and kind == _QUESTION:
                with contextlib.suppress(OSError):
                    opened.sendmsg(
                        [_DATAGRAM.pack(_MAGIC, _ANSWER, token)],
                        _from_same_address(ancillary),
                        0,
                        sender,
                    )
        self._loop.remove_reader(opened)
        self._loop.call_later(_PAUSE_S, self._resume, opened)

    def _resume(self, opened: socket.socket) -> None:
        if opened in self._sockets:
            self._loop.add_reader(opened, self._read, opened)

    def retire(self) -> None:
        """Another responder answers for this process now. This one answers a little longer, for members whose configuration is older."""
        if self._reopen:
            self._reopen.cancel()
        self._reopen = self._loop.call_later(_RETIRED_S, self.close)

    def close(self) -> None:
        if self._reopen:
            self._reopen.cancel()
        closing, self._sockets = self._sockets, []
        for opened in closing:
            self._loop.remove_reader(opened)
            opened.close()


def _open(family: socket.AddressFamily, port: int) -> socket.socket:
    opened = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        if family == socket.AF_INET:
            opened.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            enlarge_buffers(opened, receive=_RECEIVE_BUFFER)
        else:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        opened.bind(("", port))
    except OSError:
        opened.close()
        raise
    return opened


_IP_PKTINFO = 8  # linux/in.h


def _from_same_address(ancillary: list[tuple[int, int, bytes]]) -> list[tuple[int, int, bytes]]:
    """Ancillary data that sends an answer from the address the question came to."""
    for level, kind, data in ancillary:
        if (level, kind) == (socket.IPPROTO_IP, _IP_PKTINFO):
            _, local, _ = _V4_ANY_ADDRESS.unpack(data)
            return [(level, kind, _V4_ANY_ADDRESS.pack(0, local, bytes(4)))]
        if (level, kind) == (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO):
            return [(level, kind, data)]
    return []
