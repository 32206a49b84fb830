"""Temporary network namespaces, in which the demo and the tests run commands and open sockets.

They need root, or a user namespace (``unshare -Urn``).

A namespace is kept alive by a "holder", a process inside it that just reads from a pipe. Nothing is
registered under /run/netns, so nothing can be left behind. However our process dies, the kernel
closes the pipe, the holder exits, and the namespace disappears.
"""

import contextlib
import ctypes
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

COMMAND_TIMEOUT_S = 20.0
"""The timeout of a command. It is generous, because a busy machine may need seconds."""
CLONE_NEWUSER = 0x10000000
CLONE_NEWNET = 0x40000000
_HOLDER_SCRIPT = 'hostname "$0"; ip link set lo up; echo ready; exec cat > /dev/null'
_libc = ctypes.CDLL(None, use_errno=True)


class NamespaceError(Exception):
    """A command failed, or a wait timed out. The message includes the command and its output."""


def leave_network() -> None:
    """Move this process into an empty network namespace, with the right to create more.

    Call this while the process has only one thread. Raises OSError.
    """
    try:
        _unshare(CLONE_NEWNET)
    except PermissionError:
        enter_user_namespace()
        _unshare(CLONE_NEWNET)
    # Some containers allow a new namespace but no changes to its sysctls, so test that now.
    Path("/proc/sys/net/ipv4/ip_default_ttl").write_text("64")


def _unshare(kind: int) -> None:
    if _libc.unshare(kind) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def enter_user_namespace() -> None:
    """Become root of a new user namespace. Raises OSError."""
    uid = os.geteuid()
    gid = os.getegid()
    _unshare(CLONE_NEWUSER)
    for name, content in (
        ("setgroups", "deny"),
        ("uid_map", f"0 {uid} 1"),
        ("gid_map", f"0 {gid} 1"),
    ):
        Path(f"/proc/self/{name}").write_text(content)


def wait_until(probe: Callable[[], T], timeout_s: float, what: str, every_s: float = 0.01) -> T:
    """Poll ``probe`` until it returns a true value, and return that value.

    Raises NamespaceError after ``timeout_s``, with ``what`` in the message.
    """
    deadline = time.monotonic() + timeout_s
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise NamespaceError(f"{what}: not within {timeout_s:g} s")
        time.sleep(every_s)
    return result


class Namespace:
    """A network and UTS namespace.

    Call ``start()`` only from the main thread, because a program is killed when the thread that
    started it ends.
    """

    def __init__(
        self,
        name: str,
        holder: Sequence[str] = ("unshare", "--net", "--uts", "sh", "-c", _HOLDER_SCRIPT),
    ) -> None:
        self.name = name
        self._holder = subprocess.Popen(
            [*holder, name],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        assert self._holder.stdout is not None
        assert self._holder.stderr is not None
        if self._holder.stdout.readline() != b"ready\n":
            stderr = self._holder.stderr.read().decode().strip()
            raise NamespaceError(
                f"no namespace for {name}: {stderr}; be root, or start under `unshare -Urn`"
            )
        self._started: list[subprocess.Popen[str]] = []
        self.pid = self._holder.pid
        self._inode = os.stat(f"/proc/{self.pid}/ns/net").st_ino

    def close(self) -> None:
        """Kill all processes in the namespace, and remove it."""
        self.kill_all()
        self._holder.kill()
        self._holder.wait(COMMAND_TIMEOUT_S)
        for process in self._started:
            # A process that was just started may not have entered the namespace yet.
            process.kill()
            process.wait(COMMAND_TIMEOUT_S)
        for pipe in (self._holder.stdin, self._holder.stdout, self._holder.stderr):
            if pipe is not None:
                pipe.close()

    def command(self, argv: Sequence[str]) -> list[str]:
        """Return the command line that runs ``argv`` in the namespace."""
        return [
            "nsenter",
            f"--net=/proc/{self.pid}/ns/net",
            f"--uts=/proc/{self.pid}/ns/uts",
            "--",
            *argv,
        ]

    def run(
        self, *argv: str, stdin: str = "", check: bool = True, timeout_s: float = COMMAND_TIMEOUT_S
    ) -> str:
        """Run a command, and return its output. Raises NamespaceError if it fails."""
        result = subprocess.run(
            self.command(argv),
            check=False,
            input=stdin,
            text=True,
            capture_output=True,
            timeout=timeout_s,
        )
        if check and result.returncode != 0:
            output = result.stderr.strip() or result.stdout.strip()
            raise NamespaceError(
                f"{self.name}: {' '.join(argv)}: exit {result.returncode}: {output}"
            )
        return result.stdout

    def ip(self, *lines: str) -> None:
        """Run several commands of ip(8) as one batch."""
        self.run("ip", "-batch", "-", stdin="\n".join(lines) + "\n")

    def ip_json(self, *argv: str) -> list[dict[str, Any]]:
        """Run ip(8), and return its parsed JSON output."""
        entries = json.loads(self.run("ip", "-json", "-details", *argv) or "[]")
        return [entry for entry in entries if entry]

    def start(
        self,
        argv: Sequence[str],
        log: Path,
        env: Mapping[str, str] | None = None,
        *,
        pipe: bool = False,
    ) -> "subprocess.Popen[str]":
        """Start a program in the namespace.

        The program is killed when our process dies.

        The returned process is the program itself, not a wrapper. Its output goes to ``log``. With
        ``pipe``, its standard output goes to a pipe instead.
        """
        with log.open("a") as log_file:
            process = subprocess.Popen(
                self.command(["setpriv", "--pdeathsig", "KILL", *argv]),
                env=None if env is None else {**os.environ, **env},
                start_new_session=True,
                text=True,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE if pipe else log_file,
                stderr=log_file,
            )
        self._started.append(process)
        return process

    def call(self, function: Callable[..., T], *args: Any) -> T:
        """Call ``function`` in a thread inside the network namespace.

        Any socket that it opens stays in that namespace.
        """
        with ThreadPoolExecutor(1, thread_name_prefix=f"in-{self.name}") as thread:
            return thread.submit(self._enter_and_call, function, *args).result()

    def _enter_and_call(self, function: Callable[..., T], *args: Any) -> T:
        with open(f"/proc/{self.pid}/ns/net") as namespace:
            if _libc.setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise NamespaceError(f"cannot enter {self.name}: {os.strerror(ctypes.get_errno())}")
        return function(*args)

    def socket(self, family: int, kind: int, protocol: int = 0) -> socket.socket:
        """Open a socket in the namespace, which the calling thread can use."""
        return self.call(socket.socket, family, kind, protocol)

    def processes(self) -> list[int]:
        """Return the PIDs of all processes in the namespace, except the holder."""
        return [pid for pid in _pids() if pid != self.pid and _namespace_inode(pid) == self._inode]

    def kill_all(self) -> None:
        """Kill all processes in the namespace at once, as a power failure would.

        All of them get SIGSTOP first. Otherwise a CARP daemon could see its supervisor die, and
        still hand its addresses over before it is killed itself.
        """
        stopped: set[int] = set()
        # Repeat, because a process may have forked during the scan.
        while running := set(self.processes()) - stopped:
            _signal_each(running, signal.SIGSTOP)
            stopped |= running
        _signal_each(stopped, signal.SIGKILL)

    def sysctl(self, name: str, value: str | int) -> None:
        """Set a sysctl in the namespace. ``name`` is written with dots."""
        self.run(
            "sh",
            "-c",
            'printf %s "$1" > "$2"',
            "sysctl",
            str(value),
            f"/proc/sys/{name.replace('.', '/')}",
        )


def _signal_each(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _pids() -> list[int]:
    return [int(entry) for entry in os.listdir("/proc") if entry.isdigit()]


def _namespace_inode(pid: int) -> int | None:
    try:
        return os.stat(f"/proc/{pid}/ns/net").st_ino
    except OSError:
        return None
