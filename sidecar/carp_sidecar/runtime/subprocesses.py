"""Runs an external program, such as a hook or a health check, and waits until it exits.

The program runs in its own session and with a timeout. Only the end of its output is kept, and it
leaves no zombie process behind.
"""

import asyncio
import contextlib
import os
import select
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from carp_sidecar.runtime.lateness import timeout_while_running
from carp_sidecar.runtime.users import Account, UnusableUser, usable_account

_TAIL_BYTES = 4096
"""How much of the end of the output is kept. Only the last line is shown."""
_READ_BYTES = 65_536
"""The size of a Linux pipe, so that one read empties it."""
_MESSAGE_LENGTH = 200
"""How many characters of the last line of output are shown in the log or the status."""
_KILL_TIMEOUT_S = 1.0
"""How long we wait for a killed program to exit.

A program never exits if it hangs in the kernel, for example on a disk or a file server that is
gone.
"""
_NOT_INHERITED = frozenset(
    {"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_FDS", "LISTEN_PID", "LISTEN_FDNAMES"}
)
"""The environment variables that a child does not inherit.

With them, systemd would mistake the child for the daemon.
"""
_LAUNCHER = ("/bin/sh", "-c", 'exec "$@"', "sh")
"""The shell through which every program is started.

Python blocks until the kernel has loaded the executable, which takes forever if the executable is
on a file server that is gone. So we start a shell, which then executes the program. That way only
the child blocks.
"""
_DISCARD_INPUT = ("/bin/sh", "-c", "exec 3<&0; cat <&3 &")
"""Leaves a process that reads its input to the end. A shell gives a background job no stdin."""

_stuck_processes: dict[tuple[str, ...], asyncio.subprocess.Process] = {}
"""Processes that were killed but have not exited, by their command."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """How a program ended."""

    exit_code: int | None
    """None if the program could not be started or timed out. Negative if a signal ended it."""
    last_line: str
    """The last line of output, truncated and without control characters."""
    problem: str
    """A message that says why the program failed. It is empty after exit code 0."""
    timed_out: bool = False

    @property
    def failure(self) -> str:
        """``problem`` with the last line of output. It is empty after exit code 0."""
        if self.problem and self.last_line:
            return f"{self.problem}: {self.last_line}"
        return self.problem


class _OutputTail:
    """A pipe for the program's output that keeps only the last bytes."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._fd, self.write_end = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        os.set_blocking(self.write_end, True)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._fd, self._read)

    def _read(self) -> bool:
        try:
            data = os.read(self._fd, _READ_BYTES)
        except BlockingIOError:
            return False
        if not data:
            self._loop.remove_reader(self._fd)
            return False
        self._buffer += data
        del self._buffer[:-_TAIL_BYTES]
        return True

    async def finish(self) -> None:
        """Read the last output of the program, and discard what its background work writes later.

        That work would die of SIGPIPE without a reader. The reader is a process of its own, so that
        endless output costs the daemon no time, and the work survives a crash of the daemon.
        """
        self._read()
        self._loop.remove_reader(self._fd)
        hangup = select.poll()
        hangup.register(self._fd, select.POLLHUP)
        if hangup.poll(0):
            return
        os.set_blocking(self._fd, True)
        with contextlib.suppress(OSError):  # No process can be started.
            shell = await asyncio.create_subprocess_exec(
                *_DISCARD_INPUT,
                stdin=self._fd,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                cwd="/",
                start_new_session=True,
            )
            await _exits_in_time(shell)

    def close(self) -> str:
        """Close the pipe and return the last line of output."""
        self._loop.remove_reader(self._fd)
        os.close(self._fd)
        return last_line_of(bytes(self._buffer))


def last_line_of(output: bytes) -> str:
    """Return the last line of a program's output, truncated and without control characters."""
    lines = output.decode("utf-8", "replace").split("\n")
    last = next((line.strip() for line in reversed(lines) if line.strip()), "")
    return "".join(
        character if character.isprintable() else " " for character in last[:_MESSAGE_LENGTH]
    )


def _environment(extra: Mapping[str, str]) -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if name not in _NOT_INHERITED}
    return inherited | dict(extra)


async def run_program(
    argv: Sequence[str],
    *,
    timeout_s: float,
    environment: Mapping[str, str] | None = None,
    on_start: Callable[[int], object] = lambda _: None,
    user: str = "",
) -> Outcome:
    """Run ``argv`` and return how it ended. The arguments get no shell expansion.

    After ``timeout_s``, or if the caller is cancelled, the whole process group is killed. What a
    program leaves running when it exits continues, and its output is discarded.
    ``on_start`` is called with the process ID. With ``user``, the program runs as that user.
    """
    account = None
    if user:
        try:
            async with timeout_while_running(timeout_s):
                account = await usable_account(user)
        except UnusableUser as error:
            return Outcome(None, "", str(error))
        except TimeoutError:
            problem = f"the lookup of the user {user} took more than {timeout_s:g} s"
            return Outcome(None, "", problem, timed_out=True)
        environment = {**account.environment, **(environment or {})}
    command = tuple(argv)
    stuck = _stuck_processes.pop(command, None)
    # Another run would hang at the same place, and the processes would pile up.
    if stuck and stuck.returncode is None:
        _stuck_processes[command] = stuck
        return Outcome(
            None,
            "",
            "not started again, because it was killed and has not ended; "
            "something that it uses hangs",
        )
    try:
        tail = _OutputTail()
    except OSError as error:
        return _not_started(argv, error)
    try:
        try:
            if account:  # Otherwise only root could open the pipe again, as /dev/stderr.
                os.fchmod(tail.write_end, 0o622)
            process = await asyncio.create_subprocess_exec(
                *_LAUNCHER,
                *argv,
                stdin=subprocess.DEVNULL,
                stdout=tail.write_end,
                stderr=tail.write_end,
                cwd="/",
                env=_environment(environment or {}),
                start_new_session=True,
                **_credentials(account),
            )
        finally:
            os.close(tail.write_end)  # The program has its own copy.
    except (OSError, ValueError) as error:
        tail.close()
        return _not_started(argv, error)

    timed_out = False
    try:
        on_start(process.pid)
        async with timeout_while_running(timeout_s):
            await process.wait()
        await tail.finish()
    except TimeoutError:
        timed_out = True
    finally:
        if process.returncode is None:  # The time is up, or this task was cancelled.
            _kill_group(process.pid)
            if not await _exits_in_time(process):
                _stuck_processes[command] = process
        last_line = tail.close()
    if timed_out:
        return Outcome(None, last_line, f"killed after {timeout_s:g} s", timed_out=True)
    code = process.returncode
    return Outcome(code, last_line, _describe_exit(code) if code else "")


def _credentials(account: Account | None) -> dict[str, Any]:
    """Return the arguments of ``Popen`` for an account.

    The kernel clears all capabilities of a process that gives up the user ID of root.
    """
    if account is None or account.uid == os.geteuid():
        return {}
    return {"user": account.uid, "group": account.gid, "extra_groups": account.groups}


def _not_started(argv: Sequence[str], error: Exception) -> Outcome:
    cause = getattr(error, "strerror", None) or error
    return Outcome(None, "", f"{argv[0]} cannot be started by {_LAUNCHER[0]}: {cause}")


def _kill_group(pid: int) -> None:
    try:
        os.killpg(pid, signal.SIGKILL)
    except (ProcessLookupError, PermissionError):  # It has exited, or has changed its user itself.
        return


async def _exits_in_time(process: asyncio.subprocess.Process) -> bool:
    try:
        async with asyncio.timeout(_KILL_TIMEOUT_S):
            await process.wait()
    except TimeoutError:
        return False
    return True


def _describe_exit(code: int) -> str:
    if code > 0:
        return f"exit code {code}"
    try:
        return f"ended by {signal.Signals(-code).name}"
    except ValueError:
        return f"ended by signal {-code}"
