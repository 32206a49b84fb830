"""The sidecar as a process: its limits, its signals, what it does with a bug, and its exit code."""

__all__ = ["run"]

import asyncio
import gc
import logging
import os
import resource
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

from carp_common.logs import log_event
from carp_common.output import printable
from carp_protocol.config import SidecarConfig
from carp_protocol.errors import CarpError, ConfigError
from carp_sidecar.console.control import ControlSocketError
from carp_sidecar.daemon.config_file import load, load_from_agent
from carp_sidecar.daemon.daemon import Daemon
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.guardian.supervisor import Connection
from carp_sidecar.host.state_file import StateDir, StateDirInUse
from carp_sidecar.runtime import logs
from carp_sidecar.runtime.permissions import CannotShare, share_folder
from carp_sidecar.runtime.timers import new_loop

_log = logging.getLogger("carp_sidecar.process")

_GIL_SWITCH_S = 0.0005
"""How long another thread may compute while the event loop waits. With Python's default of 5 ms, a takeover took 30 ms beside a busy
thread."""
_DESCRIPTORS = 32768
"""Enough for an interface in each of 4094 VLANs. systemd allows 1024 unless a program asks for more."""
_CONFIG_FOLDER_MODE = 0o2770
"""The agent replaces the configuration in this folder, and its files belong to the common group."""


def run(
    path: str,
    agent_group: int | None = None,
    guardian: Connection | None = None,
    *,
    allow_exec: bool = False,
) -> int:
    """Run the sidecar until SIGTERM or SIGINT. Returns the exit code: 2 for a configuration that cannot run.

    With ``agent_group`` an agent of that group writes the configuration: until one can run, none does. With ``allow_exec`` its health
    checks may run programs.
    """
    try:
        config, problems = (
            (load(path), [])
            if agent_group is None
            else _fed_config(path, agent_group, allow_exec=allow_exec)
        )
        state_dir = StateDir(config.state_dir)
    except ConfigError as error:
        for problem in error.problems:
            sys.stderr.write(f"carp-sidecar: {printable(problem)}\n")
        return 2
    except (StateDirInUse, CannotShare) as error:
        sys.stderr.write(f"carp-sidecar: {printable(error)}\n")
        return 2
    _take_descriptors()
    logs.configure(config.log_format, config.log_level)
    threading.excepthook = _end_with_thread
    if problems:
        log_event(
            _log,
            logging.WARNING,
            f"the sidecar cannot use all of {path} until the agent writes it again: {'; '.join(problems)}",
        )

    def make_daemon(link: GuardianLink) -> Daemon:
        return Daemon(
            path,
            config,
            state_dir,
            link,
            problems=problems,
            agent_group=agent_group,
            allow_exec=allow_exec,
        )

    return _end(asyncio.Runner(loop_factory=new_loop).run(_main(make_daemon, guardian)))


def _end(code: int) -> NoReturn:
    """End at once. Python would wait for its threads, of which one may hang on a disk or a resolver."""
    logging.shutdown()
    os._exit(code)


def _end_with_thread(failed: threading.ExceptHookArgs) -> None:
    """Without one of its threads the sidecar cannot do its work. It ends, and the guardian cleans up and starts it again."""
    name, error = failed.thread.name if failed.thread else "unknown", failed.exc_value
    exc_info = (failed.exc_type, error, failed.exc_traceback) if error else None
    _log.error(
        "the thread %s failed, so the sidecar ends and starts again; please report it",
        name,
        exc_info=exc_info,
    )
    _end(os.EX_SOFTWARE)


def _fed_config(
    path: str, agent_group: int, *, allow_exec: bool
) -> tuple[SidecarConfig, list[str]]:
    """The configuration that an agent has written, and its problems. Without a readable file, no group runs until the agent writes it."""
    share_folder(Path(path).parent, agent_group, _CONFIG_FOLDER_MODE)
    try:
        reading = load_from_agent(path, allow_exec=allow_exec)
    except ConfigError as error:
        return SidecarConfig(), [str(problem) for problem in error.problems]
    return reading.config, [str(problem) for problem in reading.problems]


def _take_descriptors() -> None:
    """Ask for as many file descriptors as may be needed, up to the limit of the system."""
    granted, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _DESCRIPTORS if most == resource.RLIM_INFINITY else min(_DESCRIPTORS, most)
    if granted != resource.RLIM_INFINITY and granted < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))


async def _main(make_daemon: Callable[[GuardianLink], Daemon], guardian: Connection | None) -> int:
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    failed = False

    def fail(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """A callback that raises leaves a group without its timer. Hand over what still works and end; the guardian starts us again."""
        nonlocal failed
        error = context.get("exception")
        _log.error("%s; please report it", context["message"], exc_info=error)
        if "handle" in context:
            failed = True
            ended.set()

    loop.set_exception_handler(fail)
    link = GuardianLink(loop, guardian)
    daemon = make_daemon(link)
    _keep_the_loop_prompt()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, ended.set)
    loop.add_signal_handler(signal.SIGHUP, daemon.reload)
    signal.pthread_sigmask(
        signal.SIG_UNBLOCK, {signal.SIGHUP}
    )  # the guardian's fork blocked it until there was a handler

    def orphaned() -> None:
        link.forget_guardian()
        log_event(
            _log,
            logging.ERROR,
            "the guardian was killed: handing over and ending, because no process would clean up after this one",
        )
        ended.set()

    link.start(orphaned)
    try:
        await daemon.start()
    except CarpError as error:
        log_event(_log, logging.ERROR, str(error))
        return 2 if isinstance(error, ControlSocketError) else 1
    await ended.wait()
    await daemon.stop()  # the guardian ends this process if it takes too long
    return os.EX_SOFTWARE if failed else 0


def _keep_the_loop_prompt() -> None:
    """Keep the garbage collector and other threads from delaying an election. Call it when everything is loaded."""
    gc.freeze()  # a collection then skips everything that was loaded so far, which would take it 10 ms (measured)
    gc.enable()  # see cli
    sys.setswitchinterval(_GIL_SWITCH_S)
