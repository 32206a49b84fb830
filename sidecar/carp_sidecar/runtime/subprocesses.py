"""Runs an external program, such as a hook or a health check, and waits until it exits.

The program runs in its own session and with a timeout. Only the end of its output is kept, and it
leaves no zombie process behind.
"""

import asyncio
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from carp_sidecar.runtime.lateness import timeout_while_running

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

    def close(self) -> str:
        """Close the pipe and return the last line of output.

        This reads only once more, because a background child of the program may write forever.
        """
        self._read()
        self._loop.remove_reader(self._fd)
        os.close(self._fd)
        lines = self._buffer.decode("utf-8", "replace").split("\n")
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
) -> Outcome:
    """Run ``argv`` and return how it ended. The arguments get no shell expansion.

    After ``timeout_s``, or if the caller is cancelled, the whole process group is killed. Output is
    read only until the program itself exits, so a process that it leaves in the background must
    redirect its own output. ``on_start`` is called with the process ID.
    """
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
            process = await asyncio.create_subprocess_exec(
                *_LAUNCHER,
                *argv,
                stdin=subprocess.DEVNULL,
                stdout=tail.write_end,
                stderr=tail.write_end,
                cwd="/",
                env=_environment(environment or {}),
                start_new_session=True,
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


def _not_started(argv: Sequence[str], error: Exception) -> Outcome:
    cause = getattr(error, "strerror", None) or error
    return Outcome(None, "", f"{argv[0]} cannot be started by {_LAUNCHER[0]}: {cause}")


def _kill_group(pid: int) -> None:
    try:
        os.killpg(pid, signal.SIGKILL)
    except (ProcessLookupError, PermissionError):  # It has exited, or runs as another user now.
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
